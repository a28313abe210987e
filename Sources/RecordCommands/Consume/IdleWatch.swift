// Ends `martlet consume` and `martlet work` when no record has arrived for some time, like `--timeout-ms` of Kafka's console
// consumer.

import Basics
import Environment
import Reactor

/// Measures the time since the last record. Owner: the main thread.
final class IdleWatch {
    private let limit: Duration
    private let loop: any EventLoop
    private let check: @Sendable () -> Void
    private let clock = SystemClock()
    private var last: Instant

    /// Calls `check` on the event loop when the time may have passed. The owner then calls `isOver`.
    init(_ limit: Duration, on loop: any EventLoop, _ check: @escaping @Sendable () -> Void) {
        (self.limit, self.loop, self.check) = (limit, loop, check)
        last = clock.now
        schedule()
    }

    func recordArrived() { last = clock.now }

    /// Returns whether no record has arrived for the whole time. If false, `check` is scheduled again.
    func isOver() -> Bool {
        if clock.now - last >= limit { return true }
        schedule()
        return false
    }

    private func schedule() {
        let (loop, check, rest) = (loop, check, limit - (clock.now - last))
        loop.post { _ = loop.schedule(at: loop.now + rest, check) }
    }
}
