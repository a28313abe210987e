// Exponential retry backoff. Use jitter for operations that many clients or nodes retry at once, such as connecting.

/// Computes the delay before each retry.
package struct Backoff: Sendable {
    private let minDelay: Duration
    private let maxDelay: Duration
    private let growthPercent: Int
    /// The delay after the next failure, without jitter. Always between `minDelay` and `maxDelay`.
    package private(set) var delay: Duration
    /// Consecutive failures.
    package private(set) var failures = 0

    /// The delay starts at `minDelay`, grows by `growthPercent` after each failure and is capped at `maxDelay`. By
    /// default it doubles.
    package init(
        from minDelay: Duration = .milliseconds(50), to maxDelay: Duration = .seconds(1), growthPercent: Int = 100
    ) {
        self.minDelay = min(minDelay, maxDelay)
        self.maxDelay = maxDelay
        self.growthPercent = growthPercent
        delay = self.minDelay
    }

    /// A delay that does not grow.
    package init(fixed delay: Duration) { self.init(from: delay, to: delay) }

    /// Records a failure and returns the delay before the next attempt.
    package mutating func next() -> Duration {
        failures += 1
        defer { delay = min(delay * (100 + growthPercent) / 100, maxDelay) }
        return delay
    }

    /// Records a failure and returns the delay before the next attempt, with up to 20% jitter in either direction
    /// (KIP-144, KIP-580). The result can therefore exceed `maxDelay`.
    package mutating func next(_ random: inout some RandomNumberGenerator) -> Duration {
        next() * Double.random(in: 0.8...1.2, using: &random)
    }

    /// Records a success.
    package mutating func reset() {
        delay = minDelay
        failures = 0
    }
}
