// One kind of quota, and how much of it each client has used. Time is an input.

package import Basics
package import ClusterImage

package struct ClientQuota<Meter: QuotaMeter>: Sendable {
    private let kind: QuotaKind
    let window: QuotaWindow
    private var rules = QuotaRules()
    /// The quota of each client that was seen since the last change of the rules; nil without one.
    private var matches: [QuotaClient: QuotaRules.Match?] = [:]
    private var meters = MeterTable<QuotaClient, Meter>()

    private static var maxMatches: Int { 10_000 }

    package init(_ kind: QuotaKind, window: QuotaWindow) {
        self.kind = kind
        self.window = window
    }

    /// Replaces the limits. What clients have used stays counted.
    package mutating func setRules(_ rules: QuotaRules) {
        guard rules != self.rules else { return }
        self.rules = rules
        matches = [:]
    }

    private mutating func match(_ client: QuotaClient) -> QuotaRules.Match? {
        if let known = matches[client] { return known }
        if matches.count >= ClientQuota.maxMatches { matches = [:] }
        let match = rules.match(kind, client: client)
        matches[client] = .some(match)
        return match
    }

    /// Runs `body` with the meter and the limit of `client`; returns nil if it has no limit.
    private mutating func use<Result>(
        _ client: QuotaClient, at now: Instant, body: (inout Meter, Double) -> Result
    ) -> Result? {
        guard let match = match(client) else { return nil }
        return meters.use(match.sharedBy, limit: match.limit, at: now, window: window) { body(&$0, match.limit) }
    }
}

extension ClientQuota where Meter == SampledRate {
    /// Counts `amount`, and returns how long the client must wait afterwards.
    package mutating func record(_ amount: Double, of client: QuotaClient, at now: Instant) -> Duration {
        let window = window
        return use(client, at: now) { meter, limit in
            meter.record(amount, at: now, window: window)
            return meter.delay(limit: limit, at: now, window: window)
        } ?? .zero
    }

    /// Counts `amount`, and returns how long the client must wait afterwards. If the amount exceeds the quota,
    /// `isRefused` is true: it was not counted, and the client must not get it now. The first amount in a long time is
    /// never refused, however large: a client with a low quota would never get it.
    package mutating func recordOrRefuse(
        _ amount: Double, of client: QuotaClient, at now: Instant
    ) -> (delay: Duration, isRefused: Bool) {
        let window = window
        return use(client, at: now) { meter, limit in
            let isFirst = meter.isEmpty(at: now, window: window)
            meter.record(amount, at: now, window: window)
            let delay = meter.delay(limit: limit, at: now, window: window)
            guard delay > .zero, !isFirst else { return (delay, false) }
            meter.record(-amount, at: now, window: window)
            return (delay, true)
        } ?? (.zero, false)
    }

    /// Returns what `client` may use at once; nil if it has no limit.
    package mutating func burst(of client: QuotaClient) -> Double? {
        match(client).map { $0.limit * max(1, window.burst / .seconds(1)) }
    }
}

extension ClientQuota where Meter == TokenBucket {
    /// Takes `amount`. A `strict` quota takes nothing while there is no credit, and returns how long to wait. Others
    /// take it always, and return how long to wait afterwards.
    package mutating func take(
        _ amount: Double, of client: QuotaClient, at now: Instant, isStrict: Bool
    ) -> (delay: Duration, isRefused: Bool) {
        let window = window
        return use(client, at: now) { meter, limit in
            if isStrict {
                let delay = meter.delay(limit: limit, at: now, window: window)
                guard delay == .zero else { return (delay, true) }
            }
            meter.take(amount, limit: limit, at: now, window: window)
            return (isStrict ? .zero : meter.delay(limit: limit, at: now, window: window), false)
        } ?? (.zero, false)
    }
}
