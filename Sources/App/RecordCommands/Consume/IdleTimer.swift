// Ends `martlet consume` and `martlet work` when no record has arrived for some time, like `--timeout-ms` of Kafka's
// console consumer.

import Basics
import Environment
import Reactor

/// Measures the time since the last record. Owner: the main thread.
final class IdleTimer {
    private let limit: Duration
    private let loop: any EventLoop
    private let check: @Sendable () -> Void
    private let clock = SystemClock()
    private var last: Instant

    /// Calls `check` on the event loop when the time may have passed. The owner then calls `hasExpired`.
    init(_ limit: Duration, on loop: any EventLoop, check: @escaping @Sendable () -> Void) {
        self.limit = limit
        self.loop = loop
        self.check = check
        last = clock.now
        schedule()
    }

    func recordArrived() { last = clock.now }

    /// Returns whether no record has arrived for the whole time. If false, `check` is scheduled again.
    func hasExpired() -> Bool {
        if clock.now - last >= limit { return true }
        schedule()
        return false
    }

    private func schedule() {
        let loop = loop
        let check = check
        let rest = limit - (clock.now - last)
        loop.post { _ = loop.schedule(at: loop.now + rest, action: check) }
    }
}
