// Broker settings for the share and transaction coordinators, and for dead-letter topics.

extension BrokerKeys {
    package static let shareCoordinatorStateTopicNumPartitions = Setting<Int>(
        "share.coordinator.state.topic.num.partitions", default: "50", range: .atLeast(1),
        summary: "The number of partitions of the __share_group_state topic.")
    package static let shareCoordinatorStateTopicReplicationFactor = Setting<Int>(
        "share.coordinator.state.topic.replication.factor", default: "3", range: .atLeast(1),
        summary: "The replication factor of the __share_group_state topic.")
    package static let shareCoordinatorStateTopicMinIsr = Setting<Int>(
        "share.coordinator.state.topic.min.isr", default: "2", range: .atLeast(1),
        summary: "The min.insync.replicas setting of the __share_group_state topic.")
    package static let shareCoordinatorStateTopicSegmentBytes = Setting<Int>(
        "share.coordinator.state.topic.segment.bytes", default: "104857600", range: .atLeast(1),
        summary: "The segment size of the __share_group_state topic. Values below 1 MiB count as 1 MiB.")
    package static let shareCoordinatorStateTopicPruneIntervalMs = Setting<Int>(
        "share.coordinator.state.topic.prune.interval.ms", default: "300000", range: .atLeast(1),
        summary: "How often obsolete records are pruned from the __share_group_state topic.")
    package static let shareCoordinatorStateTopicCompressionCodec = Setting<Int>(
        "share.coordinator.state.topic.compression.codec", default: "0",
        summary: "The compression codec of the __share_group_state topic.")
    package static let shareCoordinatorSnapshotUpdateRecordsPerSnapshot = Setting<Int>(
        "share.coordinator.snapshot.update.records.per.snapshot", default: "500", range: .between(0, 500),
        summary: "The number of update records written between share state snapshots.")
    static let shareCoordinatorThreads = Setting<Int>(
        "share.coordinator.threads", default: "1", range: .atLeast(1), support: .notApplicable,
        summary: "The number of share coordinator threads.")
    static let shareCoordinatorAppendLingerMs = Setting<Int>(
        "share.coordinator.append.linger.ms", default: "-1", range: .atLeast(-1), support: .notApplicable,
        summary: "How long the share coordinator accumulates writes before flushing them.")
    static let shareCoordinatorCachedBufferMaxBytes = Setting<Int>(
        "share.coordinator.cached.buffer.max.bytes", default: "1048588", range: .atLeast(524_288), mode: .clusterWide,
        support: .notApplicable,
        summary: "The maximum size of a write buffer that the share coordinator retains for reuse.")
    static let shareCoordinatorLoadBufferSize = Setting<Int>(
        "share.coordinator.load.buffer.size", default: "5242880", range: .atLeast(1), support: .notApplicable,
        summary: "The buffer size for loading the __share_group_state topic.")
    package static let shareCoordinatorWriteTimeoutMs = Setting<Int>(
        "share.coordinator.write.timeout.ms", default: "5000", range: .atLeast(1),
        summary: "The timeout for writing share group state.")
    package static let shareCoordinatorColdPartitionSnapshotIntervalMs = Setting<Int>(
        "share.coordinator.cold.partition.snapshot.interval.ms", default: "300000", range: .atLeast(1),
        summary: "How often snapshots are written for idle share partitions.")
    static let shareFetchPurgatoryPurgeIntervalRequests = Setting<Int>(
        "share.fetch.purgatory.purge.interval.requests", default: "1000", support: .notApplicable,
        summary: "The number of completed share fetches after which the purgatory is purged.")
    package static let transactionStateLogNumPartitions = Setting<Int>(
        "transaction.state.log.num.partitions", default: "50", range: .atLeast(1),
        summary: "The number of partitions of the __transaction_state topic.")
    package static let transactionStateLogReplicationFactor = Setting<Int>(
        "transaction.state.log.replication.factor", default: "3", range: .atLeast(1),
        summary: "The replication factor of the __transaction_state topic.")
    package static let transactionStateLogMinIsr = Setting<Int>(
        "transaction.state.log.min.isr", default: "2", range: .atLeast(1),
        summary: "The min.insync.replicas setting of the __transaction_state topic.")
    package static let transactionStateLogSegmentBytes = Setting<Int>(
        "transaction.state.log.segment.bytes", default: "104857600", range: .atLeast(1),
        summary: "The segment size of the __transaction_state topic. Values below 1 MiB count as 1 MiB.")
    static let transactionStateLogLoadBufferSize = Setting<Int>(
        "transaction.state.log.load.buffer.size", default: "5242880", range: .atLeast(1), support: .notApplicable,
        summary: "The buffer size for loading the __transaction_state topic.")
    package static let transactionMaxTimeoutMs = Setting<Int>(
        "transaction.max.timeout.ms", default: "900000", range: .atLeast(1),
        summary: "The maximum transaction timeout that a producer can request.")
    package static let transactionalIdExpirationMs = Setting<Int>(
        "transactional.id.expiration.ms", default: "604800000", range: .atLeast(1),
        summary: "How long an unused transactional ID is retained.")
    static let transactionAbortTimedOutTransactionCleanupIntervalMs = Setting<Int>(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms", default: "10000", range: .atLeast(1),
        support: .notApplicable, summary: "How often timed-out transactions are aborted.")
    package static let transactionRemoveExpiredTransactionCleanupIntervalMs = Setting<Int>(
        "transaction.remove.expired.transaction.cleanup.interval.ms", default: "3600000", range: .atLeast(1),
        summary: "How often expired transactional IDs are removed.")
    package static let transactionPartitionVerificationEnable = Setting<Bool>(
        "transaction.partition.verification.enable", default: "true", mode: .clusterWide,
        summary: "Whether the broker verifies that a partition belongs to a transaction before the first write to it.")
    static let transactionTwoPhaseCommitEnable = Setting<Bool>(
        "transaction.two.phase.commit.enable", default: "false", support: .refused,
        summary: "Whether transactions can participate in two-phase commit.")
    static let addPartitionsToTxnRetryBackoffMs = Setting<Int>(
        "add.partitions.to.txn.retry.backoff.ms", default: "20", range: .atLeast(1), support: .notApplicable,
        summary: "The backoff between attempts to add a partition to a transaction.")
    static let addPartitionsToTxnRetryBackoffMaxMs = Setting<Int>(
        "add.partitions.to.txn.retry.backoff.max.ms", default: "100", range: .atLeast(0), support: .notApplicable,
        summary: "The maximum time that a broker spends trying to add a partition to a transaction.")
    package static let errorsDeadletterqueueAutoCreateTopicsEnable = Setting<Bool>(
        "errors.deadletterqueue.auto.create.topics.enable", default: "false", mode: .clusterWide,
        summary: "Whether dead-letter topics are created automatically.")
    package static let errorsDeadletterqueueTopicNamePrefix = Setting<String>(
        "errors.deadletterqueue.topic.name.prefix", default: "dlq.", mode: .clusterWide,
        summary: "The required prefix for dead-letter topic names.")

    static let coordinatorsSection: [ConfigurationKey] = [
        shareCoordinatorStateTopicNumPartitions.key, shareCoordinatorStateTopicReplicationFactor.key,
        shareCoordinatorStateTopicMinIsr.key, shareCoordinatorStateTopicSegmentBytes.key,
        shareCoordinatorStateTopicPruneIntervalMs.key, shareCoordinatorStateTopicCompressionCodec.key,
        shareCoordinatorSnapshotUpdateRecordsPerSnapshot.key, shareCoordinatorThreads.key,
        shareCoordinatorAppendLingerMs.key, shareCoordinatorCachedBufferMaxBytes.key,
        shareCoordinatorLoadBufferSize.key, shareCoordinatorWriteTimeoutMs.key,
        shareCoordinatorColdPartitionSnapshotIntervalMs.key, shareFetchPurgatoryPurgeIntervalRequests.key,
        transactionStateLogNumPartitions.key, transactionStateLogReplicationFactor.key, transactionStateLogMinIsr.key,
        transactionStateLogSegmentBytes.key, transactionStateLogLoadBufferSize.key, transactionMaxTimeoutMs.key,
        transactionalIdExpirationMs.key, transactionAbortTimedOutTransactionCleanupIntervalMs.key,
        transactionRemoveExpiredTransactionCleanupIntervalMs.key, transactionPartitionVerificationEnable.key,
        transactionTwoPhaseCommitEnable.key, addPartitionsToTxnRetryBackoffMs.key,
        addPartitionsToTxnRetryBackoffMaxMs.key, errorsDeadletterqueueAutoCreateTopicsEnable.key,
        errorsDeadletterqueueTopicNamePrefix.key,
    ]
}
