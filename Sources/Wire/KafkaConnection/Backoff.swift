// Exponential retry backoff. Use jitter for operations that many clients or nodes retry at once, such as connecting.

/// Computes the delay before each retry.
package struct Backoff: Sendable {
    private let lowest: Duration
    private let highest: Duration
    private let growthPercent: Int
    /// The delay after the next failure, without jitter. `lowest <= delay <= highest`.
    package private(set) var delay: Duration
    /// Consecutive failures.
    package private(set) var failures = 0

    /// The delay starts at `lowest`, grows by `growthPercent` with each failure and ends at `highest`. By default it
    /// doubles.
    package init(
        from lowest: Duration = .milliseconds(50), to highest: Duration = .seconds(1), growthPercent: Int = 100
    ) {
        self.lowest = min(lowest, highest)
        self.highest = highest
        self.growthPercent = growthPercent
        delay = self.lowest
    }

    /// A delay that does not grow.
    package init(fixed delay: Duration) { self.init(from: delay, to: delay) }

    /// Records a failure and returns the delay before the next attempt.
    package mutating func next() -> Duration {
        failures += 1
        defer { delay = min(delay * (100 + growthPercent) / 100, highest) }
        return delay
    }

    /// Records a failure and returns the delay before the next attempt, varied by 20% (KIP-144, KIP-580).
    package mutating func next(_ random: inout some RandomNumberGenerator) -> Duration {
        next() * Double.random(in: 0.8...1.2, using: &random)
    }

    /// Records a success.
    package mutating func reset() {
        delay = lowest
        failures = 0
    }
}
