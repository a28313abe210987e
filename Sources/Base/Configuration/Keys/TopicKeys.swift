// Topic settings, following Kafka 4.4. Defaults come from the broker-level synonyms. Responses include `martlet.`
// settings only when set.

package enum TopicKeys {
    package static let cleanupPolicy = Setting<[String]>(
        "cleanup.policy", default: "delete", range: .oneOf(["delete", "compact"]), mode: .clusterWide,
        summary: "What happens to old segments: delete, compact, or both; empty keeps all.")
    package static let compressionType = Setting<String>(
        "compression.type", default: "producer",
        range: .oneOf(["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), mode: .clusterWide,
        summary: "The compression of stored batches; producer keeps the codec of the producer.")
    package static let compressionGzipLevel = Setting<Int>(
        "compression.gzip.level", default: "-1", range: .oneOf(["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]),
        mode: .clusterWide, summary: "Level for gzip when the broker compresses; -1 is the library's default.")
    package static let compressionLz4Level = Setting<Int>(
        "compression.lz4.level", default: "9", range: .between(1, 17), mode: .clusterWide,
        summary: "Level for lz4 when the broker compresses.")
    package static let compressionZstdLevel = Setting<Int>(
        "compression.zstd.level", default: "3", range: .between(-131_072, 22), mode: .clusterWide,
        summary: "Level for zstd when the broker compresses.")
    package static let deleteRetentionMs = Setting<Int>(
        "delete.retention.ms", kind: .long, default: "86400000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long a tombstone stays readable in a compacted topic.")
    package static let durability = Setting<String>(
        "durability", default: "page-cache", range: .oneOf(["page-cache", "fsync"]), mode: .clusterWide,
        summary: "When a record is acknowledged: after the write to the page cache, or after the sync to the disk.")
    package static let errorsDeadletterqueueGroupEnable = Setting<Bool>(
        "errors.deadletterqueue.group.enable", default: "false", mode: .clusterWide,
        summary: "Whether share groups may write dead letters to this topic.")
    package static let fileDeleteDelayMs = Setting<Int>(
        "file.delete.delay.ms", kind: .long, default: "60000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long a removed file stays on disk.")
    package static let flushMessages = Setting<Int>(
        "flush.messages", kind: .long, default: "9223372036854775807", range: .atLeast(1), mode: .clusterWide,
        summary: "The number of records after which the log is synced.")
    package static let flushMs = Setting<Int>(
        "flush.ms", kind: .long, default: "9223372036854775807", range: .atLeast(0), mode: .clusterWide,
        summary: "The time after which the log is synced.")
    package static let followerReplicationThrottledReplicas = Setting<[String]>(
        "follower.replication.throttled.replicas", default: "", range: .replicas, mode: .clusterWide,
        summary: "Throttled followers, partition:broker,…, or * for all.")
    package static let indexIntervalBytes = Setting<Int>(
        "index.interval.bytes", default: "4096", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum distance of index entries in bytes.")
    package static let internalSegmentBytes = Setting<Int?>(
        "internal.segment.bytes", range: .atLeast(1), mode: .clusterWide,
        summary: "A segment size below the usual minimum, for tests.")
    package static let leaderReplicationThrottledReplicas = Setting<[String]>(
        "leader.replication.throttled.replicas", default: "", range: .replicas, mode: .clusterWide,
        summary: "Replicas for which leaders are throttled, partition:broker,…, or * for all.")
    package static let localRetentionBytes = Setting<Int>(
        "local.retention.bytes", kind: .long, default: "-2", range: .atLeast(-2), mode: .clusterWide,
        summary: "Bytes of a partition that stay on the disk though the bucket has them; -2 follows retention.bytes.")
    package static let localRetentionMs = Setting<Int>(
        "local.retention.ms", kind: .long, default: "-2", range: .atLeast(-2), mode: .clusterWide,
        summary: "How long records stay on the disk though the bucket has them; -2 follows retention.ms.")
    package static let amqpDeclaration = Setting<String>(
        "martlet.amqp.declaration", default: "", mode: .clusterWide,
        summary: "How a client of AMQP has declared the queue that this topic is. Brokers write it.")
    package static let amqpName = Setting<String>(
        "martlet.amqp.name", default: "", mode: .clusterWide,
        summary: "The virtual host and the name of that queue, for people. Brokers write it.")
    package static let amqpPolicy = Setting<String>(
        "martlet.amqp.policy", default: "", mode: .clusterWide,
        summary: "The age and the bytes that a policy of AMQP has given a stream as its retention; brokers set it.")
    package static let dedupWindowMs = Setting<Int>(
        "martlet.dedup.window.ms", kind: .long, default: "0", range: .between(0, 31_536_000_000), mode: .clusterWide,
        summary: "For how long a partition stores no further record with the same header martlet-id; 0 stores all.")
    package static let queue = Setting<Bool>(
        "martlet.queue", default: "false", mode: .clusterWide,
        summary: """
            Whether the topic is a queue: it has one partition and a share group of its name, and records go when they \
            are done.
            """)
    package static let queueGroups = Setting<[String]>(
        "martlet.queue.groups", default: "", mode: .clusterWide,
        summary: "The share groups that must do the records of the topic. A queue without a value has its own group.")
    package static let queueKeepMs = Setting<Int>(
        "martlet.queue.keep.ms", kind: .long, default: "60000", range: .between(0, 31_536_000_000), mode: .clusterWide,
        summary: "How long a queue keeps records that are done, for other readers and for a reset of its group.")
    package static let queueMaxBytes = Setting<Int>(
        "martlet.queue.max.bytes", kind: .long, default: "-1", range: .atLeast(-1), mode: .clusterWide,
        summary: "Bytes of a partition that may wait for a member of one of martlet.queue.groups; -1 is no limit.")
    package static let queueMaxRecords = Setting<Int>(
        "martlet.queue.max.records", kind: .long, default: "-1", range: .atLeast(-1), mode: .clusterWide,
        summary: "Records of a partition that may wait for a member of one of martlet.queue.groups; -1 is no limit.")
    package static let queueOverflow = Setting<String>(
        "martlet.queue.overflow", default: "drop-oldest", range: .oneOf(["drop-oldest", "reject"]), mode: .clusterWide,
        summary: "What a queue does at its limit: it gives up the oldest records, or makes producers try again.")
    package static let recordTtlMs = Setting<Int>(
        "martlet.record.ttl.ms", kind: .long, default: "-1", range: .atLeast(-1), mode: .clusterWide,
        summary: "The age from which on share groups give a record up instead of delivering it; -1 is no limit.")
    package static let remoteEpoch = Setting<Int>(
        "martlet.remote.epoch", default: "0", range: .between(0, 2_000_000_000), mode: .clusterWide,
        summary: "The first leader epoch of a topic that was restored from the bucket. Brokers keep it.")
    package static let remoteId = Setting<String>(
        "martlet.remote.id", default: "", mode: .clusterWide,
        summary: "The id under which the bucket has the records, if it is not that of the topic. Brokers keep it.")
    package static let maxCompactionLagMs = Setting<Int>(
        "max.compaction.lag.ms", kind: .long, default: "9223372036854775807", range: .atLeast(1), mode: .clusterWide,
        summary: "The longest time that a record stays uncompacted.")
    package static let maxMessageBytes = Setting<Int>(
        "max.message.bytes", default: "1048588", range: .atLeast(0), mode: .clusterWide,
        summary: "The largest record batch.")
    package static let messageTimestampAfterMaxMs = Setting<Int>(
        "message.timestamp.after.max.ms", kind: .long, default: "3600000", range: .atLeast(0), mode: .clusterWide,
        summary: "How far a record's timestamp may lie ahead of the broker's clock.")
    package static let messageTimestampBeforeMaxMs = Setting<Int>(
        "message.timestamp.before.max.ms", kind: .long, default: "9223372036854775807", range: .atLeast(0),
        mode: .clusterWide, summary: "How far a record's timestamp may lie behind the broker's clock.")
    package static let messageTimestampType = Setting<String>(
        "message.timestamp.type", default: "CreateTime", range: .oneOf(["CreateTime", "LogAppendTime"]),
        mode: .clusterWide, summary: "The source of record timestamps: producer or broker.")
    package static let minCleanableDirtyRatio = Setting<Double>(
        "min.cleanable.dirty.ratio", default: "0.5", range: .between(0, 1), mode: .clusterWide,
        summary: "The share of uncompacted bytes at which compaction begins.")
    package static let minCompactionLagMs = Setting<Int>(
        "min.compaction.lag.ms", kind: .long, default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "The shortest time that a record stays uncompacted.")
    package static let minInsyncReplicas = Setting<Int>(
        "min.insync.replicas", default: "1", range: .atLeast(1), mode: .clusterWide,
        summary: "Replicas that must be in sync for a write with acks=all.")
    static let preallocate = Setting<Bool>(
        "preallocate", default: "false", mode: .clusterWide, support: .notApplicable,
        summary: "Reserve the file of a new segment.")
    static let remoteCopyLagBytes = Setting<Int>(
        "remote.copy.lag.bytes", kind: .long, default: "-1", range: .atLeast(-2), mode: .clusterWide, support: .ignored,
        summary: "Bytes that may wait for the copy to remote storage.")
    static let remoteCopyLagMs = Setting<Int>(
        "remote.copy.lag.ms", kind: .long, default: "0", range: .atLeast(-2), mode: .clusterWide, support: .ignored,
        summary: "Time that a segment may wait for the copy to remote storage.")
    package static let remoteLogCopyDisable = Setting<Bool>(
        "remote.log.copy.disable", default: "false", mode: .clusterWide,
        summary: "Whether uploads have stopped; what the bucket has can still be read.")
    package static let remoteLogDeleteOnDisable = Setting<Bool>(
        "remote.log.delete.on.disable", default: "false", mode: .clusterWide,
        summary: "Allows remote.storage.enable=false, which deletes the records in the bucket.")
    package static let remoteStorageEnable = Setting<Bool>(
        "remote.storage.enable", default: "false", mode: .clusterWide,
        summary: "Whether the records are copied to the bucket, so that old ones can leave the disk.")
    package static let retentionBytes = Setting<Int>(
        "retention.bytes", kind: .long, default: "-1", mode: .clusterWide,
        summary: "Bytes kept of a partition; a negative value is no limit.")
    package static let retentionMs = Setting<Int>(
        "retention.ms", kind: .long, default: "604800000", range: .atLeast(-1), mode: .clusterWide,
        summary: "Time that records are kept; -1 is no limit.")
    package static let segmentBytes = Setting<Int>(
        "segment.bytes", default: "1073741824", range: .atLeast(1_048_576), mode: .clusterWide,
        summary: "The size at which a segment ends.")
    package static let segmentIndexBytes = Setting<Int>(
        "segment.index.bytes", default: "10485760", range: .atLeast(4), mode: .clusterWide,
        summary: "Limit of the size of an index file.")
    package static let segmentJitterMs = Setting<Int>(
        "segment.jitter.ms", kind: .long, default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum random reduction of segment.ms, so that partitions do not roll at the same time.")
    package static let segmentMs = Setting<Int>(
        "segment.ms", kind: .long, default: "604800000", range: .atLeast(1), mode: .clusterWide,
        summary: "The span of time at which a segment ends.")
    package static let uncleanLeaderElectionEnable = Setting<Bool>(
        "unclean.leader.election.enable", default: "false", mode: .clusterWide,
        summary: "Whether an out-of-sync replica may become the leader if no other is alive.")

    static let all: [ConfigurationKey] = [
        cleanupPolicy.key, compressionType.key, compressionGzipLevel.key, compressionLz4Level.key,
        compressionZstdLevel.key, deleteRetentionMs.key, durability.key, errorsDeadletterqueueGroupEnable.key,
        fileDeleteDelayMs.key, flushMessages.key, flushMs.key, followerReplicationThrottledReplicas.key,
        indexIntervalBytes.key, internalSegmentBytes.key, leaderReplicationThrottledReplicas.key,
        localRetentionBytes.key, localRetentionMs.key, amqpDeclaration.key, amqpName.key, amqpPolicy.key,
        dedupWindowMs.key, queue.key, queueGroups.key, queueKeepMs.key, queueMaxBytes.key, queueMaxRecords.key,
        queueOverflow.key, recordTtlMs.key, remoteEpoch.key, remoteId.key, maxCompactionLagMs.key, maxMessageBytes.key,
        messageTimestampAfterMaxMs.key, messageTimestampBeforeMaxMs.key, messageTimestampType.key,
        minCleanableDirtyRatio.key, minCompactionLagMs.key, minInsyncReplicas.key, preallocate.key,
        remoteCopyLagBytes.key, remoteCopyLagMs.key, remoteLogCopyDisable.key, remoteLogDeleteOnDisable.key,
        remoteStorageEnable.key, retentionBytes.key, retentionMs.key, segmentBytes.key, segmentIndexBytes.key,
        segmentJitterMs.key, segmentMs.key, uncleanLeaderElectionEnable.key,
    ]
}

/// The broker settings that supply each topic setting's default, in order of precedence.
package let topicSynonyms: [String: [String]] = [
    "cleanup.policy": ["log.cleanup.policy"],
    "compression.type": ["compression.type"],
    "compression.gzip.level": ["compression.gzip.level"],
    "compression.lz4.level": ["compression.lz4.level"],
    "compression.zstd.level": ["compression.zstd.level"],
    "delete.retention.ms": ["log.cleaner.delete.retention.ms"],
    "file.delete.delay.ms": ["log.segment.delete.delay.ms"],
    "durability": ["log.durability"],
    "flush.messages": ["log.flush.interval.messages"],
    "flush.ms": ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
    "index.interval.bytes": ["log.index.interval.bytes"],
    "local.retention.bytes": ["log.local.retention.bytes"],
    "local.retention.ms": ["log.local.retention.ms"],
    "max.compaction.lag.ms": ["log.cleaner.max.compaction.lag.ms"],
    "max.message.bytes": ["message.max.bytes"],
    "message.timestamp.after.max.ms": ["log.message.timestamp.after.max.ms"],
    "message.timestamp.before.max.ms": ["log.message.timestamp.before.max.ms"],
    "message.timestamp.type": ["log.message.timestamp.type"],
    "min.cleanable.dirty.ratio": ["log.cleaner.min.cleanable.ratio"],
    "min.compaction.lag.ms": ["log.cleaner.min.compaction.lag.ms"],
    "min.insync.replicas": ["min.insync.replicas"],
    "preallocate": ["log.preallocate"],
    "remote.copy.lag.bytes": ["log.remote.copy.lag.bytes"],
    "remote.copy.lag.ms": ["log.remote.copy.lag.ms"],
    "retention.bytes": ["log.retention.bytes"],
    "retention.ms": ["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    "segment.bytes": ["log.segment.bytes"], "segment.index.bytes": ["log.index.size.max.bytes"],
    "segment.jitter.ms": ["log.roll.jitter.ms", "log.roll.jitter.hours"],
    "segment.ms": ["log.roll.ms", "log.roll.hours"],
    "unclean.leader.election.enable": ["unclean.leader.election.enable"],
]
