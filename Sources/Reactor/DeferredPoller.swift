// A second poller of an event loop, for connections whose events may wait. The loop reads it when it has the first event, and then
// once per `pause` until it has none. So it reads the requests of thousands of mostly idle clients together: it wakes once per
// pause, not once per client.
//
// Used only on the loop's thread.

import Basics
import CLinux
import Environment

final class DeferredPoller: EventSource {
    /// The longest delay of an event.
    static let pause: Duration = .milliseconds(50)

    var poller: Poller
    /// The loop must read this poller in the current turn.
    private(set) var isDue = false
    /// The loop's own poller reports when this one has events.
    private(set) var isArmed = true
    private var token: Poller.Token = 0

    /// Makes `main` report when this poller has events.
    init(in main: inout Poller) throws(NetworkError) {
        poller = try Poller()
        token = try main.watch(poller.descriptor, for: .reading, self)
    }

    func ready(_ readiness: Readiness) { isDue = true }
    func loopEnds() {}

    /// Records the number of events of a read. Returns true if the loop must read again after the pause; until then its own poller
    /// does not report.
    func eventsPolled(_ count: Int, _ main: borrowing Poller) -> Bool {
        // There may be more events than one call returns.
        isDue = count == Int(MARTLET_READY_MAX)
        let isQuiet = count == 0
        if isArmed != isQuiet {
            isArmed = isQuiet
            main.change(poller.descriptor, to: isQuiet ? .reading : [], token)
        }
        return !isQuiet && !isDue
    }
}
