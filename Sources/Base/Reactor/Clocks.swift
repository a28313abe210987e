// The production clock and random number source.

package import Basics
import Environment
import Glibc

/// CLOCK_MONOTONIC and CLOCK_REALTIME, which the vDSO reads without a system call.
package struct SystemClock: Clock {
    package init() {}

    package var now: Instant { Instant(nanoseconds: SystemClock.read(CLOCK_MONOTONIC, unitsPerSecond: 1_000_000_000)) }

    package var wallClock: Timestamp {
        Timestamp(milliseconds: SystemClock.read(CLOCK_REALTIME, unitsPerSecond: 1000))
    }

    /// Total CPU time used by the process.
    static var cpuTime: Duration { .nanoseconds(read(CLOCK_PROCESS_CPUTIME_ID, unitsPerSecond: 1_000_000_000)) }

    private static func read(_ clock: clockid_t, unitsPerSecond units: Int64) -> Int64 {
        var time = timespec()
        // Safety: the call fills the struct and does not retain the pointer.
        let result = unsafe clock_gettime(clock, &time)
        precondition(result == 0, "clock_gettime failed")
        return Int64(time.tv_sec) * units + Int64(time.tv_nsec) / (1_000_000_000 / units)
    }
}

/// The kernel's cryptographically secure generator. Required because the same source produces both client-visible IDs
/// and secret keys.
package struct SystemRandom: RandomSource {
    package init() {}

    package func next() -> UInt64 {
        var generator = SystemRandomNumberGenerator()
        return generator.next()
    }
}
