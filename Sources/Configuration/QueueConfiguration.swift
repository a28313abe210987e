// What a topic asks of the share groups that read it: expiry, a length, and that done records go. These keys have no defaults at brokers.

package struct QueueConfiguration: Hashable, Sendable {
    package static let queueKey = "martlet.queue"
    package static let groupsKey = "martlet.queue.groups"
    package static let keepKey = "martlet.queue.keep.ms"
    package static let recordsKey = "martlet.queue.max.records"
    package static let bytesKey = "martlet.queue.max.bytes"
    package static let overflowKey = "martlet.queue.overflow"
    package static let ttlKey = "martlet.record.ttl.ms"
    package static let declarationKey = "martlet.amqp.declaration"
    /// The key of a group.
    package static let singleActiveKey = "martlet.share.single.active"

    /// What a queue has written out in its topic, so that no default of a broker changes it. RabbitMQ takes bodies of 16 MiB, and a batch
    /// must fit into a segment.
    package static let topicDefaults = [
        "cleanup.policy": "delete", "compression.type": "uncompressed", "max.message.bytes": "17825792",
        "message.timestamp.type": "LogAppendTime", "retention.bytes": "-1", "retention.ms": "-1", "segment.bytes": "33554432",
    ]
    /// What a queue has written out in its group.
    package static let groupDefaults = ["share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"]

    /// Records that all groups have done are deleted.
    package let isQueue: Bool
    /// A client of AMQP has declared the topic, as a queue or as a stream.
    package let isDeclared: Bool
    private let namedGroups: [String]
    package let keepTime: Duration
    /// Limits of what waits in a partition; nil for none.
    package let recordsMax: Int?
    package let bytesMax: Int?
    /// At a limit appends are refused; else the oldest records are given up.
    package let rejects: Bool
    /// The age in milliseconds at which records expire; nil for none.
    package let ttl: Int64?

    /// `values` are the topic's own.
    package init(_ values: [String: String]) {
        func limit(_ key: String) -> Int? { values[key].flatMap(wholeNumber).flatMap { $0 < 0 ? nil : $0 } }
        isQueue = values[Self.queueKey].map(isTrue) ?? false
        isDeclared = values[Self.declarationKey] != nil
        namedGroups = values[Self.groupsKey].map { Set(splitList($0)).sorted() } ?? []
        // The ids of a log are in its records.
        keepTime = .milliseconds(min(max(limit(Self.keepKey) ?? 60_000, limit(TopicConfiguration.dedupKey) ?? 0), 31_536_000_000))
        (recordsMax, bytesMax) = (limit(Self.recordsKey), limit(Self.bytesKey))
        rejects = values[Self.overflowKey] == "reject"
        ttl = limit(Self.ttlKey).map { Int64($0) }
    }

    /// The groups that must do the records of the topic `name`.
    package func groups(ofTopic name: String) -> [String] { namedGroups.isEmpty && isQueue ? [name] : namedGroups }

    package var hasLimit: Bool { recordsMax != nil || bytesMax != nil }

    /// Whether a broker that knows no queues would break what the topic asks for.
    package var isUsed: Bool { isQueue || isDeclared || !namedGroups.isEmpty || hasLimit || ttl != nil }
}
