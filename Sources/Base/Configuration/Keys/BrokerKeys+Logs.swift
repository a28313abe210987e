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
        summary: "Log directories that get no new partitions; * means all.")
    package static let logSegmentBytes = Setting<Int>(
        "log.segment.bytes", default: "1073741824", range: .atLeast(1_048_576), mode: .clusterWide,
        summary: "The size at which a segment ends.")
    package static let logRollMs = Setting<Int?>(
        "log.roll.ms", kind: .long, range: .atLeast(1), mode: .clusterWide,
        summary: "The span of time at which a segment ends.")
    package static let logRollHours = Setting<Int>(
        "log.roll.hours", default: "168", range: .atLeast(1),
        summary: "log.roll.ms in hours.")
    package static let logRollJitterMs = Setting<Int?>(
        "log.roll.jitter.ms", kind: .long, range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum random reduction of log.roll.ms.")
    package static let logRollJitterHours = Setting<Int>(
        "log.roll.jitter.hours", default: "0", range: .atLeast(0),
        summary: "log.roll.jitter.ms in hours.")
    package static let logRetentionMs = Setting<Int?>(
        "log.retention.ms", kind: .long, range: .atLeast(-1), mode: .clusterWide,
        summary: "Time that records are kept; -1 is no limit.")
    package static let logRetentionMinutes = Setting<Int?>(
        "log.retention.minutes",
        summary: "log.retention.ms in minutes.")
    package static let logRetentionHours = Setting<Int>(
        "log.retention.hours", default: "168",
        summary: "log.retention.ms in hours.")
    package static let logRetentionBytes = Setting<Int>(
        "log.retention.bytes", kind: .long, default: "-1", mode: .clusterWide,
        summary: "Bytes kept of a partition; a negative value is no limit.")
    package static let logRetentionCheckIntervalMs = Setting<Int>(
        "log.retention.check.interval.ms", kind: .long, default: "300000", range: .atLeast(1),
        summary: "The interval of the search for old segments.")
    package static let logCleanupPolicy = Setting<[String]>(
        "log.cleanup.policy", default: "delete", range: .oneOf(["delete", "compact"]), mode: .clusterWide,
        summary: "What happens to old segments: delete, compact, or both.")
    package static let logCleanerEnable = Setting<Bool>(
        "log.cleaner.enable", default: "true",
        summary: "Whether compaction runs.")
    package static let logCleanerThreads = Setting<Int>(
        "log.cleaner.threads", default: "1", range: .atLeast(0), mode: .clusterWide,
        summary: "Threads of compaction.")
    package static let logCleanerIoMaxBytesPerSecond = Setting<Double>(
        "log.cleaner.io.max.bytes.per.second", default: "1.7976931348623157E308", mode: .clusterWide,
        summary: "Limit of the bytes per second that compaction reads and writes.")
    package static let logCleanerDedupeBufferSize = Setting<Int>(
        "log.cleaner.dedupe.buffer.size", kind: .long, default: "134217728", range: .atLeast(1), mode: .clusterWide,
        summary: "Memory of compaction for its keys.")
    static let logCleanerIoBufferSize = Setting<Int>(
        "log.cleaner.io.buffer.size", default: "524288", range: .atLeast(0), mode: .clusterWide,
        support: .notApplicable, summary: "Memory of compaction for reading and writing.")
    package static let logCleanerIoBufferLoadFactor = Setting<Double>(
        "log.cleaner.io.buffer.load.factor", default: "0.9", mode: .clusterWide,
        summary: "How full the table of keys may get.")
    package static let logCleanerBackoffMs = Setting<Int>(
        "log.cleaner.backoff.ms", kind: .long, default: "15000", range: .atLeast(0), mode: .clusterWide,
        summary: "The pause of compaction when no log needs it.")
    package static let logCleanerMinCleanableRatio = Setting<Double>(
        "log.cleaner.min.cleanable.ratio", default: "0.5", range: .between(0, 1), mode: .clusterWide,
        summary: "The share of uncompacted bytes at which compaction begins.")
    package static let logCleanerDeleteRetentionMs = Setting<Int>(
        "log.cleaner.delete.retention.ms", kind: .long, default: "86400000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long a tombstone stays readable.")
    package static let logCleanerMinCompactionLagMs = Setting<Int>(
        "log.cleaner.min.compaction.lag.ms", kind: .long, default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "The shortest time that a record stays uncompacted.")
    package static let logCleanerMaxCompactionLagMs = Setting<Int>(
        "log.cleaner.max.compaction.lag.ms", kind: .long, default: "9223372036854775807", range: .atLeast(1),
        mode: .clusterWide, summary: "The longest time that a record stays uncompacted.")
    package static let logIndexSizeMaxBytes = Setting<Int>(
        "log.index.size.max.bytes", default: "10485760", range: .atLeast(4), mode: .clusterWide,
        summary: "Limit of the size of an index file.")
    package static let logIndexIntervalBytes = Setting<Int>(
        "log.index.interval.bytes", default: "4096", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum distance of index entries in bytes.")
    package static let logDurability = Setting<String>(
        "log.durability", default: "page-cache", range: .oneOf(["page-cache", "fsync"]), mode: .clusterWide,
        summary: "The default durability of topics.")
    package static let logFlushIntervalMessages = Setting<Int>(
        "log.flush.interval.messages", kind: .long, default: "9223372036854775807", range: .atLeast(1),
        mode: .clusterWide, summary: "The number of records after which a log is synced.")
    package static let logFlushIntervalMs = Setting<Int?>(
        "log.flush.interval.ms", kind: .long, mode: .clusterWide,
        summary: "The time after which a log is synced.")
    package static let logFlushSchedulerIntervalMs = Setting<Int>(
        "log.flush.scheduler.interval.ms", kind: .long, default: "9223372036854775807",
        summary: "The interval of the search for logs that need a sync.")
    static let logFlushOffsetCheckpointIntervalMs = Setting<Int>(
        "log.flush.offset.checkpoint.interval.ms", default: "60000", range: .atLeast(0), support: .notApplicable,
        summary: """
            The time between two recovery point checkpoints; all checkpoints follow \
            replica.high.watermark.checkpoint.interval.ms.
            """)
    static let logFlushStartOffsetCheckpointIntervalMs = Setting<Int>(
        "log.flush.start.offset.checkpoint.interval.ms", default: "60000", range: .atLeast(0), support: .notApplicable,
        summary: """
            The time between two log start checkpoints; all checkpoints follow \
            replica.high.watermark.checkpoint.interval.ms.
            """)
    package static let logSegmentDeleteDelayMs = Setting<Int>(
        "log.segment.delete.delay.ms", kind: .long, default: "60000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long a removed file stays on disk.")
    static let logPreallocate = Setting<Bool>(
        "log.preallocate", default: "false", mode: .clusterWide, support: .notApplicable,
        summary: "Reserve the file of a new segment.")
    package static let logInitialTaskDelayMs = Setting<Int>(
        "log.initial.task.delay.ms", kind: .long, default: "30000", range: .atLeast(0),
        summary: "The longest wait before the first search for old segments.")
    package static let logMessageTimestampType = Setting<String>(
        "log.message.timestamp.type", default: "CreateTime", range: .oneOf(["CreateTime", "LogAppendTime"]),
        mode: .clusterWide, summary: "The source of record timestamps: producer or broker.")
    package static let logMessageTimestampBeforeMaxMs = Setting<Int>(
        "log.message.timestamp.before.max.ms", kind: .long, default: "9223372036854775807", range: .atLeast(0),
        mode: .clusterWide, summary: "How far a timestamp may lie behind the broker's clock.")
    package static let logMessageTimestampAfterMaxMs = Setting<Int>(
        "log.message.timestamp.after.max.ms", kind: .long, default: "3600000", range: .atLeast(0), mode: .clusterWide,
        summary: "How far a timestamp may lie ahead of the broker's clock.")
    package static let logLocalRetentionMs = Setting<Int>(
        "log.local.retention.ms", kind: .long, default: "-2", range: .atLeast(-2), mode: .clusterWide,
        summary: "How long records stay on the disk though the bucket has them.")
    package static let logLocalRetentionBytes = Setting<Int>(
        "log.local.retention.bytes", kind: .long, default: "-2", range: .atLeast(-2), mode: .clusterWide,
        summary: "Bytes of a partition that stay on the disk though the bucket has them.")
    static let logRemoteCopyLagMs = Setting<Int>(
        "log.remote.copy.lag.ms", kind: .long, default: "0", range: .atLeast(-2), mode: .clusterWide, support: .ignored,
        summary: "Time that a segment may wait for the copy to remote storage.")
    static let logRemoteCopyLagBytes = Setting<Int>(
        "log.remote.copy.lag.bytes", kind: .long, default: "-1", range: .atLeast(-2), mode: .clusterWide,
        support: .ignored, summary: "Bytes that may wait for the copy to remote storage.")
    static let numRecoveryThreadsPerDataDir = Setting<Int>(
        "num.recovery.threads.per.data.dir", default: "2", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "Threads that open logs at start.")
    package static let messageMaxBytes = Setting<Int>(
        "message.max.bytes", default: "1048588", range: .atLeast(0), mode: .clusterWide,
        summary: "The largest record batch.")
    package static let compressionType = Setting<String>(
        "compression.type", default: "producer",
        range: .oneOf(["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), mode: .clusterWide,
        summary: "The compression of stored batches.")
    package static let compressionGzipLevel = Setting<Int>(
        "compression.gzip.level", default: "-1", range: .oneOf(["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]),
        mode: .clusterWide, summary: "Level for gzip when the broker compresses.")
    package static let compressionLz4Level = Setting<Int>(
        "compression.lz4.level", default: "9", range: .between(1, 17), mode: .clusterWide,
        summary: "Level for lz4 when the broker compresses.")
    package static let compressionZstdLevel = Setting<Int>(
        "compression.zstd.level", default: "3", range: .between(-131_072, 22), mode: .clusterWide,
        summary: "Level for zstd when the broker compresses.")
    package static let producerIdExpirationMs = Setting<Int>(
        "producer.id.expiration.ms", default: "86400000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time after which the state of an idle producer is deleted.")
    package static let producerIdExpirationCheckIntervalMs = Setting<Int>(
        "producer.id.expiration.check.interval.ms", default: "600000", range: .atLeast(1),
        summary: "The interval of the search for idle producers.")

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
