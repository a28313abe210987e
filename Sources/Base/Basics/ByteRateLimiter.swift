// Spaces out background transfers, such as compaction steps and uploads, so that they respect a byte rate.

package struct ByteRateLimiter {
    /// When the next transfer may start.
    package private(set) var nextStart = Instant(nanoseconds: .min)
    /// Changing the rate discards the accumulated delay, which a very low limit may have made huge.
    package var bytesPerSecond = Double.infinity {
        didSet { if bytesPerSecond != oldValue { nextStart = Instant(nanoseconds: .min) } }
    }

    package init() {}

    /// Records a transfer and returns the delay before the next one.
    @discardableResult
    package mutating func spend(_ bytes: Int, at now: Instant) -> Duration {
        let nanoseconds = Double(bytes) / max(bytesPerSecond, 1) * 1e9
        guard nanoseconds >= 1 else { return .zero }
        nextStart = max(nextStart, now) + .nanoseconds(Int64(min(nanoseconds, 1e15)))
        return nextStart - now
    }
}
