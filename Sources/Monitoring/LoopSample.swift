// What an event loop counts, and its load. Plain values: only the loop changes them, and gives others a copy.

package import Groups
package import WireProtocol

/// Events since the start of the node.
package struct LoopCounters: Sendable {
    /// Requests by the number of their API.
    package private(set) var requests = [Int](repeating: 0, count: 128)
    package var bytesIn = 0
    package var connectionsAccepted = 0
    /// Connections that waited to be read or closed, since they came too fast.
    package var delayedConnections = 0
    /// Connections that were closed at once, by the limit that they exceeded.
    package var refusedConnections: [String: Int] = [:]
    /// Requests after which the client was muted, and for how long, by API.
    package private(set) var throttled: [ApiKey: (count: Int, time: Duration)] = [:]
    package var times = RequestTimes()
    /// Time in which the loop did not wait.
    package var busyNanoseconds: Int64 = 0
    /// Bytes of records that followers have fetched.
    package var replicatedBytes = 0
    /// Logins of clients, by listener, mechanism and result.
    package private(set) var logins: [LoginKind: Int] = [:]
    /// Logins that ended, by listener.
    package private(set) var sessionsEnded: [String: Int] = [:]
    /// Errors in responses by API and code.
    package private(set) var errors: [ApiError: Int] = [:]

    package init() {}

    package mutating func count(_ code: ErrorCode, of key: ApiKey) { errors[ApiError(api: key, code: code), default: 0] += 1 }

    package mutating func throttled(_ key: ApiKey, for delay: Duration) {
        let former = throttled[key] ?? (0, .zero)
        throttled[key] = (former.count + 1, former.time + delay)
    }

    package mutating func count(_ login: LoginKind) { logins[login, default: 0] += 1 }

    package mutating func countSessionEnd(at listener: String) { sessionsEnded[listener, default: 0] += 1 }

    package mutating func count(_ key: ApiKey) {
        guard Int(key.rawValue) < requests.count else { return }
        requests[Int(key.rawValue)] += 1
    }

    mutating func add(_ other: LoopCounters) {
        for (number, count) in other.requests.enumerated() { requests[number] += count }
        bytesIn += other.bytesIn
        connectionsAccepted += other.connectionsAccepted
        delayedConnections += other.delayedConnections
        throttled.merge(other.throttled) { ($0.count + $1.count, $0.time + $1.time) }
        times.add(other.times)
        busyNanoseconds += other.busyNanoseconds
        replicatedBytes += other.replicatedBytes
        errors.merge(other.errors, uniquingKeysWith: +)
        logins.merge(other.logins, uniquingKeysWith: +)
        sessionsEnded.merge(other.sessionsEnded, uniquingKeysWith: +)
        refusedConnections.merge(other.refusedConnections, uniquingKeysWith: +)
    }
}

/// Logins that count together. There are as many as the configuration has listeners and mechanisms.
package struct LoginKind: Hashable, Sendable {
    package var listener: String
    /// `other` for those that the listener does not offer.
    package var mechanism: String
    package var isAccepted: Bool

    package init(listener: String, mechanism: String, isAccepted: Bool) {
        self.listener = listener
        self.mechanism = mechanism
        self.isAccepted = isAccepted
    }
}

/// An error in the responses of an API.
package struct ApiError: Hashable, Sendable {
    package var api: ApiKey
    package var code: ErrorCode
}

/// One event loop at one moment.
package struct LoopSample: Sendable {
    package var index: Int
    package var counters: LoopCounters
    /// Open connections by listener.
    package var connections: [String: Int]
    /// Bytes of requests without a response.
    package var requestBytes: Int
    /// The groups of each coordinator of the loop.
    package var groups: [GroupSample]
    /// The number of transactional ids in each state.
    package var transactions: [String: Int]
    /// The share groups whose partitions the node leads.
    package var shares: LoopShares
    package var delays: DelaySample
    /// Only in the first loop of a broker with a bucket, or with topics that need one.
    package var bucket: BucketSample?

    package init(
        index: Int, counters: LoopCounters, connections: [String: Int], requestBytes: Int, groups: [GroupSample],
        transactions: [String: Int], shares: LoopShares = LoopShares(), delays: DelaySample = DelaySample()
    ) {
        self.shares = shares
        self.delays = delays
        self.transactions = transactions
        self.index = index
        self.groups = groups
        self.counters = counters
        self.connections = connections
        self.requestBytes = requestBytes
    }
}
