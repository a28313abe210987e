// Two kinds of time: monotonic instants for deadlines and timers, wall-clock milliseconds for record timestamps and
// retention. The types keep them apart.

/// A point on the process's monotonic clock. Only the difference between two instants is meaningful.
@frozen
public struct Instant: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var nanoseconds: Int64

    @inlinable public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    public static let distantFuture = Instant(nanoseconds: .max)

    @inlinable public static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

    /// The instant `duration` later; saturates at the distant future.
    @inlinable public static func + (left: Instant, right: Duration) -> Instant {
        let (sum, overflow) = left.nanoseconds.addingReportingOverflow(right.wholeNanoseconds)
        return overflow ? .distantFuture : Instant(nanoseconds: sum)
    }

    @inlinable public static func - (left: Instant, right: Instant) -> Duration {
        Duration(attoseconds: Int128(left.nanoseconds - right.nanoseconds) * 1_000_000_000)
    }

    public var description: String { "\(nanoseconds)ns" }
}

extension Duration {
    /// The duration in nanoseconds, saturated to 64 bits (292 years).
    @inlinable public var wholeNanoseconds: Int64 {
        let attoseconds = attoseconds
        // Fast path: most durations are below 18 seconds and need only a 64-bit division.
        if attoseconds >= 0, attoseconds <= Int128(UInt64.max) {
            return Int64(UInt64(truncatingIfNeeded: attoseconds) / 1_000_000_000)
        }
        return Int64(clamping: attoseconds / 1_000_000_000)
    }

    /// The duration in milliseconds, rounded towards zero.
    @inlinable public var wholeMilliseconds: Int64 { wholeNanoseconds / 1_000_000 }
}

/// A wall-clock time in milliseconds since 1970-01-01T00:00:00Z, as in records; -1 is "none".
@frozen
public struct Timestamp: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var milliseconds: Int64

    @inlinable public init(milliseconds: Int64) { self.milliseconds = milliseconds }

    public static let none = Timestamp(milliseconds: -1)

    @inlinable public static func < (left: Timestamp, right: Timestamp) -> Bool {
        left.milliseconds < right.milliseconds
    }

    public var description: String { String(milliseconds) }
}
