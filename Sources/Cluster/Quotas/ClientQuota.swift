// Tracks each client's usage of one quota type and computes throttle times. The caller supplies the current time.

package import Basics
package import ClusterImage

package struct ClientQuota<Meter: QuotaMeter>: Sendable {
    private let kind: QuotaKind
    let window: QuotaWindow
    private var rules = QuotaRules()
    /// Caches the matching rule for each client seen since the rules last changed. A nil value means no quota.
    private var matches: [QuotaClient: QuotaRules.Match?] = [:]
    private var meters = MeterTable<QuotaClient, Meter>()

    private static var maxMatches: Int { 10_000 }

    package init(_ kind: QuotaKind, window: QuotaWindow) {
        self.kind = kind
        self.window = window
    }

    /// Replaces the limits, keeping the recorded usage.
    package mutating func setRules(_ rules: QuotaRules) {
        guard rules != self.rules else { return }
        self.rules = rules
        matches = [:]
    }

    private mutating func match(_ client: QuotaClient) -> QuotaRules.Match? {
        if let cached = matches[client] { return cached }
        if matches.count >= ClientQuota.maxMatches { matches = [:] }
        let match = rules.match(kind, client: client)
        matches[client] = .some(match)
        return match
    }

    /// Runs `body` with the meter and the limit of `client`; returns nil if it has no limit.
    private mutating func withMeter<Result>(
        _ client: QuotaClient, at now: Instant, body: (inout Meter, Double) -> Result
    ) -> Result? {
        guard let match = match(client) else { return nil }
        return meters.withMeter(match.sharedBy, limit: match.limit, at: now, window: window) { body(&$0, match.limit) }
    }
}

extension ClientQuota where Meter == SampledRate {
    /// Records `amount` and returns the client's throttle time.
    package mutating func record(_ amount: Double, of client: QuotaClient, at now: Instant) -> Duration {
        let window = window
        return withMeter(client, at: now) { meter, limit in
            meter.record(amount, at: now, window: window)
            return meter.delay(limit: limit, at: now, window: window)
        } ?? .zero
    }

    /// Records `amount` and returns the client's throttle time. If the amount would exceed the quota, it is not
    /// recorded, `isRefused` is true, and the caller must not serve it now. The first amount in an empty window is
    /// always accepted, however large, so that a client with a low quota still makes progress.
    package mutating func recordOrRefuse(
        _ amount: Double, of client: QuotaClient, at now: Instant
    ) -> (delay: Duration, isRefused: Bool) {
        let window = window
        return withMeter(client, at: now) { meter, limit in
            let isFirst = meter.isEmpty(at: now, window: window)
            meter.record(amount, at: now, window: window)
            let delay = meter.delay(limit: limit, at: now, window: window)
            guard delay > .zero, !isFirst else { return (delay, false) }
            meter.record(-amount, at: now, window: window)
            return (delay, true)
        } ?? (.zero, false)
    }

    /// Returns the largest amount that `client` may use in one burst, or nil if it has no limit.
    package mutating func burst(of client: QuotaClient) -> Double? {
        match(client).map { $0.limit * max(1, window.burst / .seconds(1)) }
    }
}

extension ClientQuota where Meter == TokenBucket {
    /// Consumes `amount` tokens. In strict mode, refuses while the bucket is in debt and returns the time until a retry
    /// can succeed. Otherwise always consumes them and returns the resulting throttle time.
    package mutating func consume(
        _ amount: Double, of client: QuotaClient, at now: Instant, isStrict: Bool
    ) -> (delay: Duration, isRefused: Bool) {
        let window = window
        return withMeter(client, at: now) { meter, limit in
            if isStrict {
                let delay = meter.delay(limit: limit, at: now, window: window)
                guard delay == .zero else { return (delay, true) }
            }
            meter.consume(amount, limit: limit, at: now, window: window)
            return (isStrict ? .zero : meter.delay(limit: limit, at: now, window: window), false)
        } ?? (.zero, false)
    }
}
