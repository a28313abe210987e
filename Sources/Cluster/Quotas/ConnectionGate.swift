// Which new connections a node admits, and when: limits of their number, and of how fast they come (KIP-402, KIP-612).

package import Basics

/// The limits for one new connection.
package struct ConnectionLimits: Sendable {
    /// Connections of the node, of the listener, and of the client's address.
    package var maxCount: Int
    package var maxListenerCount: Int
    package var maxHostCount: Int
    /// New connections per second; nil without a limit.
    package var rate: Double?
    package var listenerRate: Double?
    package var hostRate: Double?
    /// Whether only nodes use the listener. Clients must not keep them out.
    package var isForNodes: Bool

    package init(
        maxCount: Int = .max, maxListenerCount: Int = .max, maxHostCount: Int = .max, rate: Double? = nil,
        listenerRate: Double? = nil, hostRate: Double? = nil, isForNodes: Bool = false
    ) {
        self.maxCount = maxCount
        self.maxListenerCount = maxListenerCount
        self.maxHostCount = maxHostCount
        self.rate = rate
        self.listenerRate = listenerRate
        self.hostRate = hostRate
        self.isForNodes = isForNodes
    }
}

package struct ConnectionGate: Sendable {
    /// What a connection has exceeded, by the name of the setting.
    package enum Limit: String, Sendable {
        case count = "max.connections"
        case countOfAddress = "max.connections.per.ip"
        case rate = "max.connection.creation.rate"
        case quotaOfAddress = "connection_creation_rate"
    }

    package enum Verdict: Hashable, Sendable {
        /// The connection counts from now on. It is read after `delay`.
        case admitted(after: Duration)
        /// The connection counts from now on, and is read after `delay`. The node must close another one, since it has
        /// too many.
        case admittedInPlaceOfOther(after: Duration)
        /// The node closes the connection after `delay`, and reads nothing before: the client shall not try again at
        /// once.
        case closed(after: Duration, beyond: Limit)
    }

    /// Connections that may wait to be read or closed. More are closed at once.
    private static let maxWaiting = 1000
    /// A connection that would have to wait longer is closed at once: its client has given up by then.
    private static let maxDelay: Duration = .seconds(10)

    private let window: QuotaWindow
    private var count = 0
    private var countByHost: [String: Int] = [:]
    private var countByListener: [String: Int] = [:]
    private var waitingCount = 0
    /// The credit for new connections, by listener. The empty name is that of the whole node.
    private var credits: [String: TokenBucket] = [:]
    private var hostRates = MeterTable<String, SampledRate>()

    package init(_ window: QuotaWindow) { self.window = window }

    package mutating func admit(
        from host: String, on listener: String, limits: ConnectionLimits, at now: Instant
    ) -> Verdict {
        guard countByHost[host, default: 0] < limits.maxHostCount else {
            return .closed(after: .zero, beyond: .countOfAddress)
        }
        guard countByListener[listener, default: 0] < limits.maxListenerCount,
            count < limits.maxCount || limits.isForNodes
        else {
            return .closed(after: .zero, beyond: .count)
        }
        guard limits.rate != 0, limits.listenerRate != 0 else { return .closed(after: .zero, beyond: .rate) }
        if let rate = limits.hostRate, let delay = excess(of: host, rate: rate, now: now) {
            return .closed(after: beginWait() ? delay : .zero, beyond: .quotaOfAddress)
        }
        // The credit of the node and of the listener.
        let shares = [("", limits.isForNodes ? nil : limits.rate), (listener, limits.listenerRate)]
        let delay = shares.map { take(1, of: $0, rate: $1, now: now) }.max() ?? .zero
        guard delay <= ConnectionGate.maxDelay, delay == .zero || beginWait() else {
            for (name, rate) in shares { _ = take(-1, of: name, rate: rate, now: now) }
            if let rate = limits.hostRate {
                hostRates.use(host, limit: rate, at: now, window: window) { $0.record(-1, at: now, window: window) }
            }
            return .closed(after: .zero, beyond: .rate)
        }
        count += 1
        countByHost[host, default: 0] += 1
        countByListener[listener, default: 0] += 1
        return count > limits.maxCount ? .admittedInPlaceOfOther(after: delay) : .admitted(after: delay)
    }

    /// Returns how long `host` must wait for another connection; nil if it may have one now, which then counts.
    private mutating func excess(of host: String, rate: Double, now: Instant) -> Duration? {
        let window = window
        return hostRates.use(host, limit: rate, at: now, window: window) { meter in
            meter.record(1, at: now, window: window)
            let delay = meter.delay(limit: rate, at: now, window: window)
            guard delay > .zero else { return nil }
            meter.record(-1, at: now, window: window)
            return min(delay, window.length)
        }
    }

    private mutating func take(_ count: Double, of name: String, rate: Double?, now: Instant) -> Duration {
        guard let rate else { return .zero }
        credits[name, default: TokenBucket()].take(count, limit: rate, at: now, window: window)
        return credits[name]?.delay(limit: rate, at: now, window: window) ?? .zero
    }

    /// Counts one more waiting connection. Returns false if there are too many already.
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
        ConnectionGate.decrease(&countByHost, name: host)
        ConnectionGate.decrease(&countByListener, name: listener)
    }

    private static func decrease(_ counts: inout [String: Int], name: String) {
        let count = counts[name, default: 1] - 1
        counts[name] = count > 0 ? count : nil
    }
}
