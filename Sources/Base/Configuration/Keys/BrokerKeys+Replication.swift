// Broker settings for replication and fetch requests.

extension BrokerKeys {
    package static let replicaLagTimeMaxMs = Setting<Int>(
        "replica.lag.time.max.ms", kind: .long, default: "30000", range: .atLeast(1),
        summary: "The time after which the leader removes a lagging follower from the ISR.")
    package static let replicaFetchMaxBytes = Setting<Int>(
        "replica.fetch.max.bytes", default: "1048576", range: .atLeast(0),
        summary: "The maximum bytes per partition that a follower requests in one fetch.")
    package static let replicaFetchMinBytes = Setting<Int>(
        "replica.fetch.min.bytes", default: "1",
        summary: "The minimum bytes that a follower's fetch waits for.")
    package static let replicaFetchResponseMaxBytes = Setting<Int>(
        "replica.fetch.response.max.bytes", default: "10485760", range: .atLeast(0),
        summary: "The maximum total bytes that a follower requests in one fetch.")
    package static let replicaFetchWaitMaxMs = Setting<Int>(
        "replica.fetch.wait.max.ms", default: "500",
        summary: "The maximum time that a follower's fetch waits for new records.")
    package static let replicaFetchBackoffMs = Setting<Int>(
        "replica.fetch.backoff.ms", default: "1000", range: .atLeast(0),
        summary: "The backoff before a follower retries a failed fetch.")
    package static let replicaHighWatermarkCheckpointIntervalMs = Setting<Int>(
        "replica.high.watermark.checkpoint.interval.ms", kind: .long, default: "5000", range: .atLeast(1),
        summary: "The interval between high watermark checkpoints.")
    static let replicaSocketReceiveBufferBytes = Setting<Int>(
        "replica.socket.receive.buffer.bytes", default: "65536", support: .notApplicable,
        summary: "The socket receive buffer size for replication.")
    package static let replicaSocketTimeoutMs = Setting<Int>(
        "replica.socket.timeout.ms", default: "30000",
        summary: "The time that a follower waits for a response.")
    package static let followerFetchLastTieredOffsetEnable = Setting<Bool>(
        "follower.fetch.last.tiered.offset.enable", default: "false", mode: .clusterWide,
        summary: """
            Whether a new follower skips all segments that are in tiered storage, including those still on the \
            leader's disk.
            """)
    package static let fetchMaxBytes = Setting<Int>(
        "fetch.max.bytes", default: "57671680", range: .atLeast(1024),
        summary: "The maximum size of a fetch response.")
    package static let maxIncrementalFetchSessionCacheSlots = Setting<Int>(
        "max.incremental.fetch.session.cache.slots", default: "1000", range: .atLeast(0),
        summary: "The maximum number of incremental fetch sessions.")
    static let fetchPurgatoryPurgeIntervalRequests = Setting<Int>(
        "fetch.purgatory.purge.interval.requests", default: "1000", support: .notApplicable,
        summary: "The number of completed fetches after which the purgatory is purged.")
    static let producerPurgatoryPurgeIntervalRequests = Setting<Int>(
        "producer.purgatory.purge.interval.requests", default: "1000", support: .notApplicable,
        summary: "The number of completed produce requests after which the purgatory is purged.")
    static let deleteRecordsPurgatoryPurgeIntervalRequests = Setting<Int>(
        "delete.records.purgatory.purge.interval.requests", default: "1", support: .notApplicable,
        summary: "The number of completed DeleteRecords requests after which the purgatory is purged.")
    package static let remoteLogStorageSystemEnable = Setting<Bool>(
        "remote.log.storage.system.enable", default: "false",
        summary: "Whether tiered storage is enabled, which lets topics store records in an S3 bucket.")
    package static let maxRequestPartitionSizeLimit = Setting<Int>(
        "max.request.partition.size.limit", default: "2000", range: .atLeast(1),
        summary: "The maximum number of partitions in a DescribeTopicPartitions response.")

    static let replicationSection: [ConfigurationKey] = [
        replicaLagTimeMaxMs.key, replicaFetchMaxBytes.key, replicaFetchMinBytes.key, replicaFetchResponseMaxBytes.key,
        replicaFetchWaitMaxMs.key, replicaFetchBackoffMs.key, replicaHighWatermarkCheckpointIntervalMs.key,
        replicaSocketReceiveBufferBytes.key, replicaSocketTimeoutMs.key, followerFetchLastTieredOffsetEnable.key,
        fetchMaxBytes.key, maxIncrementalFetchSessionCacheSlots.key, fetchPurgatoryPurgeIntervalRequests.key,
        producerPurgatoryPurgeIntervalRequests.key, deleteRecordsPurgatoryPurgeIntervalRequests.key,
        remoteLogStorageSystemEnable.key, maxRequestPartitionSizeLimit.key,
    ]
}
