// An event loop's secondary poller, for latency-tolerant connections. The loop polls it on the first event and then
// once per `pollInterval` until it is empty. Thousands of mostly idle clients thus cause one wakeup per interval
// instead of one each.
//
// Used only on the loop's thread.

import Basics
import CLinux
import Environment

final class DeferredPoller: EventSource {
    /// The maximum delay added to an event.
    static let pollInterval: Duration = .milliseconds(50)

    var poller: Poller
    /// Whether the loop must poll in the current iteration.
    private(set) var isDue = false
    /// Whether the main poller is watching this poller for events.
    private(set) var isArmed = true
    private var token: Poller.Token = 0

    /// Registers this poller with `main`.
    init(in main: inout Poller) throws(NetworkError) {
        poller = try Poller()
        token = try main.watch(poller.descriptor, for: .reading, source: self)
    }

    func ready(_ readiness: Readiness) { isDue = true }
    func loopDidStop() {}

    /// Records how many events a poll returned. Returns true if the loop must poll again after `pollInterval`; until
    /// then, the main poller ignores this one.
    func eventsPolled(_ count: Int, main: borrowing Poller) -> Bool {
        // There may be more events than one call returns.
        isDue = count == Int(MARTLET_READY_MAX)
        let isIdle = count == 0
        if isArmed != isIdle {
            isArmed = isIdle
            main.change(poller.descriptor, to: isIdle ? .reading : [], token: token)
        }
        return !isIdle && !isDue
    }
}
