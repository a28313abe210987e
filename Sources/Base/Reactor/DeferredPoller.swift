// An event loop's secondary poller, for latency-tolerant connections. The loop polls it on the first event and then
// once per `pollInterval` until it is empty. Thousands of mostly idle clients thus cause one wakeup per interval
// instead of one each.
//
// Used only on the loop's thread.

import Basics
import CLinux
import Environment

final class DeferredPoller: EventSource {
    /// The longest delay of an event.
    static let pollInterval: Duration = .milliseconds(50)

    var poller: Poller
    /// Whether the loop must poll in the current iteration.
    private(set) var isDue = false
    /// The loop's own poller reports when this one has events.
    private(set) var isArmed = true
    private var token: Poller.Token = 0

    /// Makes `main` report when this poller has events.
    init(in main: inout Poller) throws(NetworkError) {
        poller = try Poller()
        token = try main.watch(poller.descriptor, for: .reading, source: self)
    }

    func ready(_ readiness: Readiness) { isDue = true }
    func loopDidStop() {}

    /// Records the number of events of a read. Returns true if the loop must read again after the pause; until then its
    /// own poller does not report.
    func eventsPolled(_ count: Int, main: borrowing Poller) -> Bool {
        // There may be more events than one call returns.
        isDue = count == Int(MARTLET_READY_MAX)
        let isQuiet = count == 0
        if isArmed != isQuiet {
            isArmed = isQuiet
            main.change(poller.descriptor, to: isQuiet ? .reading : [], token: token)
        }
        return !isQuiet && !isDue
    }
}
