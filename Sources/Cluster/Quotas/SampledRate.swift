// The rate of an amount over the last samples, as Kafka measures it for quotas: 11 samples of a second each, unless
// configured.
//
//     samples | 4 MB | 1 MB | 0 | 3 MB |     the last one is still running
//
// The rate is the sum of all samples over the time since the oldest began. A client that has just begun has few
// samples. Then the time counts as if all samples but one were complete, so that the client may use the quota of that
// whole time at once.

package import Basics

/// The samples of a quota.
package struct QuotaWindow: Hashable, Sendable {
    var count: Int
    var length: Duration

    package init(count: Int, length: Duration) {
        self.count = max(1, count)
        self.length = max(.milliseconds(1), length)
    }

    /// Time whose amount a client may use at once.
    var burst: Duration { length * (count - 1) }
}

/// Counts an amount, and computes how long a client must wait when it has used too much.
package protocol QuotaMeter: Sendable {
    init()
    /// Whether the meter has the state of a new one, so that the table may remove it.
    func isFresh(limit: Double, at now: Instant, window: QuotaWindow) -> Bool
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
        forget(now, window: window)
        if let running = samples.last, now - running.start < window.length {
            samples[samples.count - 1].amount += amount
            samples[samples.count - 1].last = max(running.last, now)
        } else {
            if samples.count > window.count { samples.removeFirst() }
            samples.append(Sample(start: now, last: now, amount: amount))
        }
    }

    /// Returns how long nothing may be added until the rate is `limit` again.
    package mutating func delay(limit: Double, at now: Instant, window: QuotaWindow) -> Duration {
        forget(now, window: window)
        guard let oldest = samples.first else { return .zero }
        let age = max(.zero, now - oldest.start)
        let fullCount = Int(age / window.length)
        let span = age + window.length * max(0, window.count - 1 - fullCount)
        return waitingTime(samples.reduce(0) { $0 + $1.amount } / limit - max(span, .milliseconds(1)) / .seconds(1))
    }

    /// Whether nothing was added in the time of the samples.
    package mutating func isEmpty(at now: Instant, window: QuotaWindow) -> Bool {
        forget(now, window: window)
        return samples.allSatisfy { $0.amount <= 0 }
    }

    package func isFresh(limit: Double, at now: Instant, window: QuotaWindow) -> Bool {
        samples.allSatisfy { now - $0.last >= window.length * window.count }
    }

    private mutating func forget(_ now: Instant, window: QuotaWindow) {
        guard let oldest = samples.first, now - oldest.last >= window.length * window.count else { return }
        samples.removeAll { now - $0.last >= window.length * window.count }
    }
}

/// Credit that grows with time, up to that of all samples. A client may take more, and must then wait until the debt is
/// gone.
package struct TokenBucket: QuotaMeter {
    /// Nil while the bucket is full.
    private var state: (tokens: Double, at: Instant)?

    package init() {}

    private func tokens(limit: Double, at now: Instant, window: QuotaWindow) -> Double {
        let full = limit * (window.length * window.count / .seconds(1))
        guard let state else { return full }
        return min(full, state.tokens + limit * (max(.zero, now - state.at) / .seconds(1)))
    }

    /// Returns how long to wait until there is credit again.
    package func delay(limit: Double, at now: Instant, window: QuotaWindow) -> Duration {
        waitingTime(-tokens(limit: limit, at: now, window: window) / limit)
    }

    /// Takes `amount`, even if there is less.
    package mutating func take(_ amount: Double, limit: Double, at now: Instant, window: QuotaWindow) {
        state = (tokens(limit: limit, at: now, window: window) - amount, now)
    }

    package func isFresh(limit: Double, at now: Instant, window: QuotaWindow) -> Bool {
        tokens(limit: limit, at: now, window: window) >= limit * (window.length * window.count / .seconds(1))
    }
}

/// Seconds as a time to wait: whole milliseconds, as responses have them.
private func waitingTime(_ seconds: Double) -> Duration {
    guard seconds > 0 else { return .zero }
    return .milliseconds(Int64(min((seconds * 1000).rounded(), Double(Int32.max))))
}
