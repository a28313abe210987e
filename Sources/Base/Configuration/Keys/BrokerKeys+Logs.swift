// Broker settings for log directories, segments, retention and compaction.

extension BrokerKeys {
    package static let logDir = Setting<String>(
        "log.dir", default: "data",
        summary: "The log directory, if log.dirs is not set.")
    package static let logDirs = Setting<[String]?>(
        "log.dirs",
        summary: "The log directories, separated by commas.")
    static let logDirFailureTimeoutMs = Setting<Int>(
        "log.dir.failure.timeout.ms", kind: .long, default: "30000", range: .atLeast(1), support: .ignored,
        summary: "The time that a node tries to report a failed log directory to the controller.")
    package static let cordonedLogDirs = Setting<[String]>(
        "cordoned.log.dirs", default: "", mode: .perBroker,
        summary: "Log directories that receive no new partitions; * means all.")
    package static let logSegmentBytes = Setting<Int>(
        "log.segment.bytes", default: "1073741824", range: .atLeast(1_048_576), mode: .clusterWide,
        summary: "The maximum size of a log segment.")
    package static let logRollMs = Setting<Int?>(
        "log.roll.ms", kind: .long, range: .atLeast(1), mode: .clusterWide,
        summary: "The maximum time before a new log segment is rolled.")
    package static let logRollHours = Setting<Int>(
        "log.roll.hours", default: "168", range: .atLeast(1),
        summary: "The segment roll time in hours, used if log.roll.ms is not set.")
    package static let logRollJitterMs = Setting<Int?>(
        "log.roll.jitter.ms", kind: .long, range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum random jitter subtracted from log.roll.ms.")
    package static let logRollJitterHours = Setting<Int>(
        "log.roll.jitter.hours", default: "0", range: .atLeast(0),
        summary: "The segment roll jitter in hours, used if log.roll.jitter.ms is not set.")
    package static let logRetentionMs = Setting<Int?>(
        "log.retention.ms", kind: .long, range: .atLeast(-1), mode: .clusterWide,
        summary: "How long records are retained; -1 means no limit.")
    package static let logRetentionMinutes = Setting<Int?>(
        "log.retention.minutes",
        summary: "The retention time in minutes, used if log.retention.ms is not set.")
    package static let logRetentionHours = Setting<Int>(
        "log.retention.hours", default: "168",
        summary: "The retention time in hours, used if neither log.retention.ms nor log.retention.minutes is set.")
    package static let logRetentionBytes = Setting<Int>(
        "log.retention.bytes", kind: .long, default: "-1", mode: .clusterWide,
        summary: "The maximum size of a partition before old segments are deleted; a negative value means no limit.")
    package static let logRetentionCheckIntervalMs = Setting<Int>(
        "log.retention.check.interval.ms", kind: .long, default: "300000", range: .atLeast(1),
        summary: "How often the broker checks for segments that are eligible for deletion.")
    package static let logCleanupPolicy = Setting<[String]>(
        "log.cleanup.policy", default: "delete", range: .oneOf(["delete", "compact"]), mode: .clusterWide,
        summary: "The default cleanup policy for old segments: delete, compact, or both.")
    package static let logCleanerEnable = Setting<Bool>(
        "log.cleaner.enable", default: "true",
        summary: "Whether log compaction is enabled.")
    package static let logCleanerThreads = Setting<Int>(
        "log.cleaner.threads", default: "1", range: .atLeast(0), mode: .clusterWide,
        summary: "The number of log compaction threads.")
    package static let logCleanerIoMaxBytesPerSecond = Setting<Double>(
        "log.cleaner.io.max.bytes.per.second", default: "1.7976931348623157E308", mode: .clusterWide,
        summary: "The maximum combined read and write rate of log compaction, in bytes per second.")
    package static let logCleanerDedupeBufferSize = Setting<Int>(
        "log.cleaner.dedupe.buffer.size", kind: .long, default: "134217728", range: .atLeast(1), mode: .clusterWide,
        summary: "The memory that log compaction uses to deduplicate keys.")
    static let logCleanerIoBufferSize = Setting<Int>(
        "log.cleaner.io.buffer.size", default: "524288", range: .atLeast(0), mode: .clusterWide,
        support: .notApplicable, summary: "The memory that log compaction uses for I/O buffers.")
    package static let logCleanerIoBufferLoadFactor = Setting<Double>(
        "log.cleaner.io.buffer.load.factor", default: "0.9", mode: .clusterWide,
        summary: "The maximum load factor of the log compaction deduplication buffer.")
    package static let logCleanerBackoffMs = Setting<Int>(
        "log.cleaner.backoff.ms", kind: .long, default: "15000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long the log cleaner sleeps when there are no logs to compact.")
    package static let logCleanerMinCleanableRatio = Setting<Double>(
        "log.cleaner.min.cleanable.ratio", default: "0.5", range: .between(0, 1), mode: .clusterWide,
        summary: "The fraction of a log that must be uncompacted before it is eligible for compaction.")
    package static let logCleanerDeleteRetentionMs = Setting<Int>(
        "log.cleaner.delete.retention.ms", kind: .long, default: "86400000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long tombstones are retained in compacted topics.")
    package static let logCleanerMinCompactionLagMs = Setting<Int>(
        "log.cleaner.min.compaction.lag.ms", kind: .long, default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum time that a record remains uncompacted.")
    package static let logCleanerMaxCompactionLagMs = Setting<Int>(
        "log.cleaner.max.compaction.lag.ms", kind: .long, default: "9223372036854775807", range: .atLeast(1),
        mode: .clusterWide, summary: "The maximum time before a record becomes eligible for compaction.")
    package static let logIndexSizeMaxBytes = Setting<Int>(
        "log.index.size.max.bytes", default: "10485760", range: .atLeast(4), mode: .clusterWide,
        summary: "The maximum size of an index file.")
    package static let logIndexIntervalBytes = Setting<Int>(
        "log.index.interval.bytes", default: "4096", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum number of log bytes between index entries.")
    package static let logDurability = Setting<String>(
        "log.durability", default: "page-cache", range: .oneOf(["page-cache", "fsync"]), mode: .clusterWide,
        summary:
            "The default durability of topics: acknowledge records once they are in the page cache, or after fsync.")
    package static let logFlushIntervalMessages = Setting<Int>(
        "log.flush.interval.messages", kind: .long, default: "9223372036854775807", range: .atLeast(1),
        mode: .clusterWide, summary: "The number of records after which a log is flushed to disk.")
    package static let logFlushIntervalMs = Setting<Int?>(
        "log.flush.interval.ms", kind: .long, mode: .clusterWide,
        summary: "The time after which a log is flushed to disk.")
    package static let logFlushSchedulerIntervalMs = Setting<Int>(
        "log.flush.scheduler.interval.ms", kind: .long, default: "9223372036854775807",
        summary: "How often the broker checks for logs that need to be flushed to disk.")
    static let logFlushOffsetCheckpointIntervalMs = Setting<Int>(
        "log.flush.offset.checkpoint.interval.ms", default: "60000", range: .atLeast(0), support: .notApplicable,
        summary: """
            The interval between recovery point checkpoints. Martlet uses \
            replica.high.watermark.checkpoint.interval.ms for all checkpoints.
            """)
    static let logFlushStartOffsetCheckpointIntervalMs = Setting<Int>(
        "log.flush.start.offset.checkpoint.interval.ms", default: "60000", range: .atLeast(0), support: .notApplicable,
        summary: """
            The interval between log start offset checkpoints. Martlet uses \
            replica.high.watermark.checkpoint.interval.ms for all checkpoints.
            """)
    package static let logSegmentDeleteDelayMs = Setting<Int>(
        "log.segment.delete.delay.ms", kind: .long, default: "60000", range: .atLeast(0), mode: .clusterWide,
        summary: "The delay before a deleted segment's files are removed from disk.")
    static let logPreallocate = Setting<Bool>(
        "log.preallocate", default: "false", mode: .clusterWide, support: .notApplicable,
        summary: "Whether disk space is preallocated for new segments.")
    package static let logInitialTaskDelayMs = Setting<Int>(
        "log.initial.task.delay.ms", kind: .long, default: "30000", range: .atLeast(0),
        summary: "The maximum delay before the first retention check after startup.")
    package static let logMessageTimestampType = Setting<String>(
        "log.message.timestamp.type", default: "CreateTime", range: .oneOf(["CreateTime", "LogAppendTime"]),
        mode: .clusterWide,
        summary: "The source of record timestamps: the producer (CreateTime) or the broker (LogAppendTime).")
    package static let logMessageTimestampBeforeMaxMs = Setting<Int>(
        "log.message.timestamp.before.max.ms", kind: .long, default: "9223372036854775807", range: .atLeast(0),
        mode: .clusterWide, summary: "How far a record's timestamp can be behind the broker's clock.")
    package static let logMessageTimestampAfterMaxMs = Setting<Int>(
        "log.message.timestamp.after.max.ms", kind: .long, default: "3600000", range: .atLeast(0), mode: .clusterWide,
        summary: "How far a record's timestamp can be ahead of the broker's clock.")
    package static let logLocalRetentionMs = Setting<Int>(
        "log.local.retention.ms", kind: .long, default: "-2", range: .atLeast(-2), mode: .clusterWide,
        summary:
            "How long records in tiered storage are also retained on local disk; -2 uses the overall retention time.")
    package static let logLocalRetentionBytes = Setting<Int>(
        "log.local.retention.bytes", kind: .long, default: "-2", range: .atLeast(-2), mode: .clusterWide,
        summary: """
            The bytes per partition retained on local disk when tiered storage is enabled; -2 uses the overall \
            retention size.
            """)
    static let logRemoteCopyLagMs = Setting<Int>(
        "log.remote.copy.lag.ms", kind: .long, default: "0", range: .atLeast(-2), mode: .clusterWide, support: .ignored,
        summary: "How long a segment can wait to be uploaded to tiered storage.")
    static let logRemoteCopyLagBytes = Setting<Int>(
        "log.remote.copy.lag.bytes", kind: .long, default: "-1", range: .atLeast(-2), mode: .clusterWide,
        support: .ignored, summary: "The number of bytes that can wait to be uploaded to tiered storage.")
    static let numRecoveryThreadsPerDataDir = Setting<Int>(
        "num.recovery.threads.per.data.dir", default: "2", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "The number of threads per log directory that recover logs at startup.")
    package static let messageMaxBytes = Setting<Int>(
        "message.max.bytes", default: "1048588", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum size of a record batch.")
    package static let compressionType = Setting<String>(
        "compression.type", default: "producer",
        range: .oneOf(["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), mode: .clusterWide,
        summary: "The default compression codec for stored batches; producer keeps the producer's codec.")
    package static let compressionGzipLevel = Setting<Int>(
        "compression.gzip.level", default: "-1", range: .oneOf(["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]),
        mode: .clusterWide, summary: "The gzip level used when the broker compresses batches.")
    package static let compressionLz4Level = Setting<Int>(
        "compression.lz4.level", default: "9", range: .between(1, 17), mode: .clusterWide,
        summary: "The lz4 level used when the broker compresses batches.")
    package static let compressionZstdLevel = Setting<Int>(
        "compression.zstd.level", default: "3", range: .between(-131_072, 22), mode: .clusterWide,
        summary: "The zstd level used when the broker compresses batches.")
    package static let producerIdExpirationMs = Setting<Int>(
        "producer.id.expiration.ms", default: "86400000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time after which the state of an idle producer is deleted.")
    package static let producerIdExpirationCheckIntervalMs = Setting<Int>(
        "producer.id.expiration.check.interval.ms", default: "600000", range: .atLeast(1),
        summary: "How often the broker checks for expired producer IDs.")

    static let logsSection: [ConfigurationKey] = [
        logDir.key, logDirs.key, logDirFailureTimeoutMs.key, cordonedLogDirs.key, logSegmentBytes.key, logRollMs.key,
        logRollHours.key, logRollJitterMs.key, logRollJitterHours.key, logRetentionMs.key, logRetentionMinutes.key,
        logRetentionHours.key, logRetentionBytes.key, logRetentionCheckIntervalMs.key, logCleanupPolicy.key,
        logCleanerEnable.key, logCleanerThreads.key, logCleanerIoMaxBytesPerSecond.key, logCleanerDedupeBufferSize.key,
        logCleanerIoBufferSize.key, logCleanerIoBufferLoadFactor.key, logCleanerBackoffMs.key,
        logCleanerMinCleanableRatio.key, logCleanerDeleteRetentionMs.key, logCleanerMinCompactionLagMs.key,
        logCleanerMaxCompactionLagMs.key, logIndexSizeMaxBytes.key, logIndexIntervalBytes.key, logDurability.key,
        logFlushIntervalMessages.key, logFlushIntervalMs.key, logFlushSchedulerIntervalMs.key,
        logFlushOffsetCheckpointIntervalMs.key, logFlushStartOffsetCheckpointIntervalMs.key,
        logSegmentDeleteDelayMs.key, logPreallocate.key, logInitialTaskDelayMs.key, logMessageTimestampType.key,
        logMessageTimestampBeforeMaxMs.key, logMessageTimestampAfterMaxMs.key, logLocalRetentionMs.key,
        logLocalRetentionBytes.key, logRemoteCopyLagMs.key, logRemoteCopyLagBytes.key, numRecoveryThreadsPerDataDir.key,
        messageMaxBytes.key, compressionType.key, compressionGzipLevel.key, compressionLz4Level.key,
        compressionZstdLevel.key, producerIdExpirationMs.key, producerIdExpirationCheckIntervalMs.key,
    ]
}
