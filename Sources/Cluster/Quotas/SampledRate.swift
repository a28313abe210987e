// Quota meters. `SampledRate` measures a rate over a sliding window as Kafka does, by default with 11 one-second
// samples:
//
//     samples | 4 MB | 1 MB | 0 | 3 MB |     the last sample is still open
//
// The rate is the sum of all samples divided by the time since the oldest one started. For a new client with few
// samples, that time is padded as if all samples but one were complete, so the client may use the whole window's quota
// in one burst.

package import Basics

/// The number and length of the samples over which a quota is measured.
package struct QuotaWindow: Hashable, Sendable {
    var count: Int
    var length: Duration

    package init(count: Int, length: Duration) {
        self.count = max(1, count)
        self.length = max(.milliseconds(1), length)
    }

    /// A client may use this duration's worth of quota in one burst.
    var burst: Duration { length * (count - 1) }
}

/// Measures a client's usage and computes its throttle time.
package protocol QuotaMeter: Sendable {
    init()
    /// Whether the meter is equivalent to a new one, so that it can be evicted without losing information.
    func isIdle(limit: Double, at now: Instant, window: QuotaWindow) -> Bool
}

package struct SampledRate: QuotaMeter {
    private struct Sample {
        var start: Instant
        var last: Instant
        var amount: Double
    }

    private var samples: [Sample] = []

    package init() {}

    package mutating func record(_ amount: Double, at now: Instant, window: QuotaWindow) {
        dropExpiredSamples(now, window: window)
        if let current = samples.last, now - current.start < window.length {
            samples[samples.count - 1].amount += amount
            samples[samples.count - 1].last = max(current.last, now)
        } else {
            if samples.count > window.count { samples.removeFirst() }
            samples.append(Sample(start: now, last: now, amount: amount))
        }
    }

    /// Returns how long the client must be idle for its rate to drop to `limit`.
    package mutating func delay(limit: Double, at now: Instant, window: QuotaWindow) -> Duration {
        dropExpiredSamples(now, window: window)
        guard let oldest = samples.first else { return .zero }
        let age = max(.zero, now - oldest.start)
        let fullCount = Int(age / window.length)
        let span = age + window.length * max(0, window.count - 1 - fullCount)
        return throttleTime(samples.reduce(0) { $0 + $1.amount } / limit - max(span, .milliseconds(1)) / .seconds(1))
    }

    /// Whether nothing was recorded within the window.
    package mutating func isEmpty(at now: Instant, window: QuotaWindow) -> Bool {
        dropExpiredSamples(now, window: window)
        return samples.allSatisfy { $0.amount <= 0 }
    }

    package func isIdle(limit: Double, at now: Instant, window: QuotaWindow) -> Bool {
        samples.allSatisfy { now - $0.last >= window.length * window.count }
    }

    private mutating func dropExpiredSamples(_ now: Instant, window: QuotaWindow) {
        guard let oldest = samples.first, now - oldest.last >= window.length * window.count else { return }
        samples.removeAll { now - $0.last >= window.length * window.count }
    }
}

/// A token bucket that holds up to one full window of quota. A client may overdraw it and must then wait until the
/// balance is back to zero.
package struct TokenBucket: QuotaMeter {
    /// Nil while the bucket is full.
    private var state: (tokens: Double, at: Instant)?

    package init() {}

    private func tokens(limit: Double, at now: Instant, window: QuotaWindow) -> Double {
        let capacity = limit * (window.length * window.count / .seconds(1))
        guard let state else { return capacity }
        return min(capacity, state.tokens + limit * (max(.zero, now - state.at) / .seconds(1)))
    }

    /// Returns the time until the balance is no longer negative.
    package func delay(limit: Double, at now: Instant, window: QuotaWindow) -> Duration {
        throttleTime(-tokens(limit: limit, at: now, window: window) / limit)
    }

    /// Consumes `amount` tokens, even if that makes the balance negative.
    package mutating func consume(_ amount: Double, limit: Double, at now: Instant, window: QuotaWindow) {
        state = (tokens(limit: limit, at: now, window: window) - amount, now)
    }

    package func isIdle(limit: Double, at now: Instant, window: QuotaWindow) -> Bool {
        tokens(limit: limit, at: now, window: window) >= limit * (window.length * window.count / .seconds(1))
    }
}

/// Converts seconds to a throttle time in whole milliseconds, as used in Kafka responses.
private func throttleTime(_ seconds: Double) -> Duration {
    guard seconds > 0 else { return .zero }
    return .milliseconds(Int64(min((seconds * 1000).rounded(), Double(Int32.max))))
}
