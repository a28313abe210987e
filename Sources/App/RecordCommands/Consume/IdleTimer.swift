// The idle timeout of `martlet consume` and `martlet work`, equivalent to `--timeout-ms` in Kafka's console consumer.

import Basics
import Environment
import Reactor

/// Measures the time since the last record. Owner: the main thread.
final class IdleTimer {
    private let timeout: Duration
    private let loop: any EventLoop
    private let check: @Sendable () -> Void
    private let clock = SystemClock()
    private var lastRecordTime: Instant

    /// Calls `check` on the event loop when the timeout may have expired. The owner must then call `hasExpired`.
    init(_ timeout: Duration, on loop: any EventLoop, check: @escaping @Sendable () -> Void) {
        self.timeout = timeout
        self.loop = loop
        self.check = check
        lastRecordTime = clock.now
        schedule()
    }

    func recordArrived() { lastRecordTime = clock.now }

    /// Returns whether the timeout has elapsed since the last record. If not, schedules `check` again.
    func hasExpired() -> Bool {
        if clock.now - lastRecordTime >= timeout { return true }
        schedule()
        return false
    }

    private func schedule() {
        let loop = loop
        let check = check
        let remaining = timeout - (clock.now - lastRecordTime)
        loop.post { _ = loop.schedule(at: loop.now + remaining, action: check) }
    }
}
