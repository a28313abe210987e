// Admission control for new connections: enforces limits on connection count and creation rate (KIP-402, KIP-612).

package import Basics

/// The limits for one new connection.
package struct ConnectionLimits: Sendable {
    /// Maximum connections per node; the next two limits are per listener and per client IP address.
    package var maxCount: Int
    package var maxListenerCount: Int
    package var maxHostCount: Int
    /// Maximum new connections per second, or nil for no limit.
    package var rate: Double?
    package var listenerRate: Double?
    package var hostRate: Double?
    /// Whether the listener carries only inter-node traffic. It is then exempt from the node-wide limits, so that
    /// clients cannot lock out other nodes.
    package var isInterNode: Bool

    package init(
        maxCount: Int = .max, maxListenerCount: Int = .max, maxHostCount: Int = .max, rate: Double? = nil,
        listenerRate: Double? = nil, hostRate: Double? = nil, isInterNode: Bool = false
    ) {
        self.maxCount = maxCount
        self.maxListenerCount = maxListenerCount
        self.maxHostCount = maxHostCount
        self.rate = rate
        self.listenerRate = listenerRate
        self.hostRate = hostRate
        self.isInterNode = isInterNode
    }
}

package struct ConnectionGate: Sendable {
    /// The limit that was exceeded. The raw value is the name of its setting.
    package enum Limit: String, Sendable {
        case count = "max.connections"
        case countOfAddress = "max.connections.per.ip"
        case rate = "max.connection.creation.rate"
        case quotaOfAddress = "connection_creation_rate"
    }

    package enum AdmissionDecision: Hashable, Sendable {
        /// The connection is admitted and counts toward the limits. Reading starts after the delay.
        case admitted(after: Duration)
        /// Like `admitted`, but the node is now over its connection limit and must close another connection.
        case admittedInPlaceOfOther(after: Duration)
        /// The connection is closed after the delay without being read. The delay keeps the client from reconnecting
        /// immediately.
        case closed(after: Duration, beyond: Limit)
    }

    /// Maximum number of delayed connections. Any further connection that needs a delay is closed immediately.
    private static let maxWaiting = 1000
    /// A connection that needs a longer delay is closed immediately, because its client would time out anyway.
    private static let maxDelay: Duration = .seconds(10)

    private let window: QuotaWindow
    private var count = 0
    private var countByHost: [String: Int] = [:]
    private var countByListener: [String: Int] = [:]
    private var waitingCount = 0
    /// Creation rate token buckets by listener name. The empty name is the node-wide bucket.
    private var tokenBuckets: [String: TokenBucket] = [:]
    private var hostRates = MeterTable<String, SampledRate>()

    package init(_ window: QuotaWindow) { self.window = window }

    package mutating func admit(
        from host: String, on listener: String, limits: ConnectionLimits, at now: Instant
    ) -> AdmissionDecision {
        guard countByHost[host, default: 0] < limits.maxHostCount else {
            return .closed(after: .zero, beyond: .countOfAddress)
        }
        guard countByListener[listener, default: 0] < limits.maxListenerCount,
            count < limits.maxCount || limits.isInterNode
        else {
            return .closed(after: .zero, beyond: .count)
        }
        guard limits.rate != 0, limits.listenerRate != 0 else { return .closed(after: .zero, beyond: .rate) }
        if let rate = limits.hostRate, let delay = throttleTime(of: host, rate: rate, now: now) {
            return .closed(after: beginWait() ? delay : .zero, beyond: .quotaOfAddress)
        }
        // Charge both the node-wide bucket and the listener's bucket.
        let rateLimits = [("", limits.isInterNode ? nil : limits.rate), (listener, limits.listenerRate)]
        let delay = rateLimits.map { consumeTokens(1, of: $0, rate: $1, now: now) }.max() ?? .zero
        guard delay <= ConnectionGate.maxDelay, delay == .zero || beginWait() else {
            for (name, rate) in rateLimits { _ = consumeTokens(-1, of: name, rate: rate, now: now) }
            if let rate = limits.hostRate {
                hostRates.withMeter(host, limit: rate, at: now, window: window) {
                    $0.record(-1, at: now, window: window)
                }
            }
            return .closed(after: .zero, beyond: .rate)
        }
        count += 1
        countByHost[host, default: 0] += 1
        countByListener[listener, default: 0] += 1
        return count > limits.maxCount ? .admittedInPlaceOfOther(after: delay) : .admitted(after: delay)
    }

    /// Returns how long `host` must wait before connecting again. If it may connect now, records the connection and
    /// returns nil.
    private mutating func throttleTime(of host: String, rate: Double, now: Instant) -> Duration? {
        let window = window
        return hostRates.withMeter(host, limit: rate, at: now, window: window) { meter in
            meter.record(1, at: now, window: window)
            let delay = meter.delay(limit: rate, at: now, window: window)
            guard delay > .zero else { return nil }
            meter.record(-1, at: now, window: window)
            return min(delay, window.length)
        }
    }

    private mutating func consumeTokens(_ count: Double, of name: String, rate: Double?, now: Instant) -> Duration {
        guard let rate else { return .zero }
        tokenBuckets[name, default: TokenBucket()].consume(count, limit: rate, at: now, window: window)
        return tokenBuckets[name]?.delay(limit: rate, at: now, window: window) ?? .zero
    }

    /// Reserves a slot for a delayed connection. Returns false if none is free.
    private mutating func beginWait() -> Bool {
        guard waitingCount < ConnectionGate.maxWaiting else { return false }
        waitingCount += 1
        return true
    }

    /// Must be called when the delay of a connection has ended.
    package mutating func endWait() { waitingCount -= 1 }

    /// Must be called when an admitted connection has closed.
    package mutating func release(host: String, listener: String) {
        count -= 1
        ConnectionGate.decrement(&countByHost, name: host)
        ConnectionGate.decrement(&countByListener, name: listener)
    }

    private static func decrement(_ counts: inout [String: Int], name: String) {
        let count = counts[name, default: 1] - 1
        counts[name] = count > 0 ? count : nil
    }
}
