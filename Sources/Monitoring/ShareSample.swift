// What the leaders of share partitions tell the metrics.

/// The records of a topic that a share group has not done, in the partitions that this node leads.
package struct ShareSample: Hashable, Sendable {
    package var group: String
    package var topic: String
    /// The number of records in each state, by its name.
    package var records: [String: Int] = [:]
    /// The longest time for which members still get nothing from a partition, since all records that the group may have wait for their
    /// next try.
    package var nextTry: Duration = .zero
    /// Records that wait since their dead letters could not be written.
    package var unwrittenCount = 0
    /// Records that wait for a member, delayed ones included.
    package var waitingCount = 0

    package init(group: String, topic: String) {
        self.group = group
        self.topic = topic
    }
}

/// What the share groups of a loop count since the start of the node.
package struct ShareCounters: Hashable, Sendable {
    package var delivered = 0
    package var accepted = 0
    package var released = 0
    package var rejected = 0
    package var renewed = 0
    /// Records whose lock ended before their member said anything.
    package var expired = 0
    package var deadLetters = 0
    /// Attempts to write dead letters that failed.
    package var failedDeadLetters = 0
    /// Records that were given up without dead letters, by cause.
    package var givenUp: [String: Int] = [:]

    package init() {}

    static func += (left: inout ShareCounters, right: ShareCounters) {
        left.delivered += right.delivered
        left.accepted += right.accepted
        left.released += right.released
        left.rejected += right.rejected
        left.renewed += right.renewed
        left.expired += right.expired
        left.deadLetters += right.deadLetters
        left.failedDeadLetters += right.failedDeadLetters
        left.givenUp.merge(right.givenUp, uniquingKeysWith: +)
    }
}

/// An operation of a queue or share group that makes no progress.
package struct QueueStall: Hashable, Sendable {
    package enum Operation: String, Sendable {
        case state = "load or store acknowledgements"
        case publish = "store AMQP publishes"
        case read = "read the next message"
        case deadLetter = "route dead letters"
    }

    let topic: String
    let operation: Operation
    let duration: Duration

    /// Returns nil for a wait that is normal.
    package init?(_ topic: String, _ operation: Operation, for duration: Duration) {
        guard duration >= .seconds(1) else { return nil }
        self.topic = topic
        self.operation = operation
        self.duration = duration
    }
}

/// The share groups of one loop.
package struct LoopShares: Hashable, Sendable {
    package var samples: [ShareSample]
    package var counters: ShareCounters
    package var sessionCount: Int
    /// Records that have failed too often and got no dead letters, by group and topic, if the last one did so within an hour.
    package var failures: [[String]: Int] = [:]
    package var stalls: [QueueStall] = []
    package var amqp: AmqpSample?

    package init(samples: [ShareSample] = [], counters: ShareCounters = ShareCounters(), sessionCount: Int = 0) {
        self.samples = samples
        self.counters = counters
        self.sessionCount = sessionCount
    }
}
