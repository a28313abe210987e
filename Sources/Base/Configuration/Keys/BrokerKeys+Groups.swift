// Broker settings for committed offsets and for classic, consumer, share and streams groups.

extension BrokerKeys {
    package static let offsetsTopicNumPartitions = Setting<Int>(
        "offsets.topic.num.partitions", default: "50", range: .atLeast(1),
        summary: "The number of partitions of the __consumer_offsets topic.")
    package static let offsetsTopicReplicationFactor = Setting<Int>(
        "offsets.topic.replication.factor", default: "3", range: .atLeast(1),
        summary: "The replication factor of the __consumer_offsets topic.")
    package static let offsetsTopicSegmentBytes = Setting<Int>(
        "offsets.topic.segment.bytes", default: "104857600", range: .atLeast(1),
        summary: "The segment size of the __consumer_offsets topic. Values below 1 MiB count as 1 MiB.")
    package static let offsetsTopicCompressionCodec = Setting<Int>(
        "offsets.topic.compression.codec", default: "0",
        summary: "The compression codec of the __consumer_offsets topic.")
    static let offsetsLoadBufferSize = Setting<Int>(
        "offsets.load.buffer.size", default: "5242880", range: .atLeast(1), support: .notApplicable,
        summary: "The buffer size for loading the __consumer_offsets topic.")
    package static let offsetsCommitTimeoutMs = Setting<Int>(
        "offsets.commit.timeout.ms", default: "5000", range: .atLeast(1),
        summary: "How long an offset commit waits for replication.")
    package static let offsetsRetentionMinutes = Setting<Int>(
        "offsets.retention.minutes", default: "10080", range: .atLeast(1),
        summary: "How long an unused offset is retained after its commit, or after its classic group becomes empty.")
    package static let offsetsRetentionCheckIntervalMs = Setting<Int>(
        "offsets.retention.check.interval.ms", kind: .long, default: "600000", range: .atLeast(1),
        summary: "How often the coordinator checks for expired offsets.")
    package static let offsetMetadataMaxBytes = Setting<Int>(
        "offset.metadata.max.bytes", default: "4096",
        summary: "The maximum size of the metadata in an offset commit.")
    package static let groupInitialRebalanceDelayMs = Setting<Int>(
        "group.initial.rebalance.delay.ms", default: "3000",
        summary: "How long a new group waits for more members before its first rebalance.")
    package static let groupMinSessionTimeoutMs = Setting<Int>(
        "group.min.session.timeout.ms", default: "6000",
        summary: "The minimum session timeout for members of a classic group.")
    package static let groupMaxSessionTimeoutMs = Setting<Int>(
        "group.max.session.timeout.ms", default: "1800000",
        summary: "The maximum session timeout for members of a classic group.")
    package static let groupMaxSize = Setting<Int>(
        "group.max.size", default: "2147483647", range: .atLeast(1),
        summary: "The maximum number of members in a classic group.")
    package static let groupCoordinatorRebalanceProtocols = Setting<[String]>(
        "group.coordinator.rebalance.protocols", default: "classic,consumer,streams",
        summary: "The enabled group rebalance protocols.")
    static let groupCoordinatorThreads = Setting<Int>(
        "group.coordinator.threads", default: "4", range: .atLeast(1), support: .notApplicable,
        summary: "The number of group coordinator threads.")
    static let groupCoordinatorBackgroundThreads = Setting<Int>(
        "group.coordinator.background.threads", default: "2", range: .atLeast(1), support: .notApplicable,
        summary: "The number of background threads that compute assignments.")
    static let groupCoordinatorAppendLingerMs = Setting<Int>(
        "group.coordinator.append.linger.ms", default: "-1", range: .atLeast(-1), support: .notApplicable,
        summary: "How long the group coordinator accumulates writes before flushing them.")
    static let groupCoordinatorCachedBufferMaxBytes = Setting<Int>(
        "group.coordinator.cached.buffer.max.bytes", default: "1048588", range: .atLeast(524_288), mode: .clusterWide,
        support: .notApplicable,
        summary: "The maximum size of a write buffer that the group coordinator retains for reuse.")
    package static let groupConsumerSessionTimeoutMs = Setting<Int>(
        "group.consumer.session.timeout.ms", default: "45000", range: .atLeast(1),
        summary: "The time without a heartbeat after which the coordinator removes a member.")
    package static let groupConsumerMinSessionTimeoutMs = Setting<Int>(
        "group.consumer.min.session.timeout.ms", default: "45000", range: .atLeast(1),
        summary: "The shortest session timeout that a consumer group may set.")
    package static let groupConsumerMaxSessionTimeoutMs = Setting<Int>(
        "group.consumer.max.session.timeout.ms", default: "60000", range: .atLeast(1),
        summary: "The longest session timeout that a consumer group may set.")
    package static let groupConsumerHeartbeatIntervalMs = Setting<Int>(
        "group.consumer.heartbeat.interval.ms", default: "5000", range: .atLeast(1),
        summary: "The heartbeat interval for consumer group members.")
    package static let groupConsumerMinHeartbeatIntervalMs = Setting<Int>(
        "group.consumer.min.heartbeat.interval.ms", default: "5000", range: .atLeast(1),
        summary: "The shortest heartbeat interval that a consumer group may set.")
    package static let groupConsumerMaxHeartbeatIntervalMs = Setting<Int>(
        "group.consumer.max.heartbeat.interval.ms", default: "15000", range: .atLeast(1),
        summary: "The longest heartbeat interval that a consumer group may set.")
    package static let groupConsumerMaxSize = Setting<Int>(
        "group.consumer.max.size", default: "2147483647", range: .atLeast(1),
        summary: "The maximum number of members in a group that uses the consumer protocol.")
    package static let groupConsumerAssignors = Setting<[String]>(
        "group.consumer.assignors", default: "uniform,range",
        range: .oneOf([
            "uniform", "range", "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
            "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
        ]),
        summary: "The server-side assignors available to consumers. The first is the default.")
    package static let groupConsumerMigrationPolicy = Setting<String>(
        "group.consumer.migration.policy", default: "bidirectional",
        range: .oneOf(["disabled", "downgrade", "upgrade", "bidirectional"]),
        summary: "The directions in which a group can migrate between the classic and consumer protocols.")
    package static let groupConsumerRegexRefreshIntervalMs = Setting<Int>(
        "group.consumer.regex.refresh.interval.ms", default: "600000", range: .atLeast(10000),
        summary: "How often regular expression subscriptions are reevaluated.")
    package static let groupConsumerAssignmentIntervalMs = Setting<Int>(
        "group.consumer.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum interval between assignment updates for a group.")
    package static let groupConsumerMinAssignmentIntervalMs = Setting<Int>(
        "group.consumer.min.assignment.interval.ms", default: "0", range: .atLeast(0),
        summary: "The shortest time between two assignments that a consumer group may set.")
    package static let groupConsumerMaxAssignmentIntervalMs = Setting<Int>(
        "group.consumer.max.assignment.interval.ms", default: "15000", range: .atLeast(0),
        summary: "The longest time between two assignments that a consumer group may set.")
    static let groupConsumerAssignorOffloadEnable = Setting<Bool>(
        "group.consumer.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether assignments are computed on a background thread.")
    package static let groupShareSessionTimeoutMs = Setting<Int>(
        "group.share.session.timeout.ms", default: "45000", range: .atLeast(1),
        summary: "The time without a heartbeat after which the coordinator removes a member of a share group.")
    package static let groupShareMinSessionTimeoutMs = Setting<Int>(
        "group.share.min.session.timeout.ms", default: "45000", range: .atLeast(1),
        summary: "The shortest session timeout that a share group may set.")
    package static let groupShareMaxSessionTimeoutMs = Setting<Int>(
        "group.share.max.session.timeout.ms", default: "60000", range: .atLeast(1),
        summary: "The longest session timeout that a share group may set.")
    package static let groupShareHeartbeatIntervalMs = Setting<Int>(
        "group.share.heartbeat.interval.ms", default: "5000", range: .atLeast(1),
        summary: "The heartbeat interval for share group members.")
    package static let groupShareMinHeartbeatIntervalMs = Setting<Int>(
        "group.share.min.heartbeat.interval.ms", default: "5000", range: .atLeast(1),
        summary: "The shortest heartbeat interval that a share group may set.")
    package static let groupShareMaxHeartbeatIntervalMs = Setting<Int>(
        "group.share.max.heartbeat.interval.ms", default: "15000", range: .atLeast(1),
        summary: "The longest heartbeat interval that a share group may set.")
    package static let groupShareAssignmentIntervalMs = Setting<Int>(
        "group.share.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum interval between assignment updates for a group.")
    package static let groupShareMinAssignmentIntervalMs = Setting<Int>(
        "group.share.min.assignment.interval.ms", default: "0", range: .atLeast(0),
        summary: "The shortest time between two assignments that a share group may set.")
    package static let groupShareMaxAssignmentIntervalMs = Setting<Int>(
        "group.share.max.assignment.interval.ms", default: "15000", range: .atLeast(0),
        summary: "The longest time between two assignments that a share group may set.")
    static let groupShareAssignorOffloadEnable = Setting<Bool>(
        "group.share.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether assignments are computed on a background thread.")
    package static let groupShareMaxSize = Setting<Int>(
        "group.share.max.size", default: "200", range: .between(1, 1000),
        summary: "The maximum number of members in a share group.")
    static let groupShareAssignors = Setting<[String]>(
        "group.share.assignors", default: "simple",
        range: .oneOf(["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"]), support: .ignored,
        summary: "The share group assignors. Only simple is available.")
    package static let groupShareMaxShareSessions = Setting<Int>(
        "group.share.max.share.sessions", default: "2000", range: .atLeast(1),
        summary: "The maximum number of share sessions per broker.")
    package static let groupShareDeliveryCountLimit = Setting<Int>(
        "group.share.delivery.count.limit", default: "5", range: .between(2, 10),
        summary: "The maximum number of delivery attempts before a record is dead-lettered or discarded.")
    package static let groupShareMinDeliveryCountLimit = Setting<Int>(
        "group.share.min.delivery.count.limit", default: "2", range: .between(2, 5),
        summary: "The lowest delivery attempt limit that a share group may set.")
    package static let groupShareMaxDeliveryCountLimit = Setting<Int>(
        "group.share.max.delivery.count.limit", default: "10", range: .between(5, 25),
        summary: "The highest delivery attempt limit that a share group may set.")
    package static let groupShareRecordLockDurationMs = Setting<Int>(
        "group.share.record.lock.duration.ms", default: "30000", range: .between(1000, 3_600_000),
        summary: "How long an acquired record stays locked.")
    package static let groupShareMinRecordLockDurationMs = Setting<Int>(
        "group.share.min.record.lock.duration.ms", default: "15000", range: .between(1000, 30000),
        summary: "The shortest lock duration that a share group may set.")
    package static let groupShareMaxRecordLockDurationMs = Setting<Int>(
        "group.share.max.record.lock.duration.ms", default: "60000", range: .between(30000, 3_600_000),
        summary: "The longest lock duration that a share group may set.")
    package static let groupSharePartitionMaxRecordLocks = Setting<Int>(
        "group.share.partition.max.record.locks", default: "2000", range: .between(100, 10000),
        summary: "The maximum number of records that a share group can have locked per partition.")
    package static let groupShareMinPartitionMaxRecordLocks = Setting<Int>(
        "group.share.min.partition.max.record.locks", default: "100", range: .between(100, 2000),
        summary: "The lowest per-partition record lock limit that a share group may set.")
    package static let groupShareMaxPartitionMaxRecordLocks = Setting<Int>(
        "group.share.max.partition.max.record.locks", default: "4000", range: .between(2000, 10000),
        summary: "The highest per-partition record lock limit that a share group may set.")
    package static let groupShareMaxReleaseBackoffMs = Setting<Int>(
        "group.share.max.release.backoff.ms", default: "60000", range: .atLeast(1), mode: .clusterWide,
        summary: "The longest backoff for released records that a share group may set.")
    package static let groupShareInitializeRetryIntervalMs = Setting<Int>(
        "group.share.initialize.retry.interval.ms", default: "30000", range: .atLeast(1),
        summary: "The backoff before retrying the initialization of share group state.")
    static let groupSharePersisterClassName = Setting<String>(
        "group.share.persister.class.name", default: "org.apache.kafka.server.share.persister.DefaultStatePersister",
        support: .notApplicable, summary: "The class that persists share group state.")
    static let groupShareDlqManagerClassName = Setting<String>(
        "group.share.dlq.manager.class.name", default: "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager",
        support: .notApplicable, summary: "The class that writes to dead-letter queues.")
    package static let groupStreamsSessionTimeoutMs = Setting<Int>(
        "group.streams.session.timeout.ms", default: "45000", range: .atLeast(1),
        summary: "The time without a heartbeat after which the coordinator removes a member of a streams group.")
    package static let groupStreamsMinSessionTimeoutMs = Setting<Int>(
        "group.streams.min.session.timeout.ms", default: "45000", range: .atLeast(1),
        summary: "The shortest session timeout that a streams group may set.")
    package static let groupStreamsMaxSessionTimeoutMs = Setting<Int>(
        "group.streams.max.session.timeout.ms", default: "60000", range: .atLeast(1),
        summary: "The longest session timeout that a streams group may set.")
    package static let groupStreamsHeartbeatIntervalMs = Setting<Int>(
        "group.streams.heartbeat.interval.ms", default: "5000", range: .atLeast(1),
        summary: "The heartbeat interval for streams group members.")
    package static let groupStreamsMinHeartbeatIntervalMs = Setting<Int>(
        "group.streams.min.heartbeat.interval.ms", default: "5000", range: .atLeast(1),
        summary: "The shortest heartbeat interval that a streams group may set.")
    package static let groupStreamsMaxHeartbeatIntervalMs = Setting<Int>(
        "group.streams.max.heartbeat.interval.ms", default: "15000", range: .atLeast(1),
        summary: "The longest heartbeat interval that a streams group may set.")
    package static let groupStreamsAssignmentIntervalMs = Setting<Int>(
        "group.streams.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum interval between assignment updates for a group.")
    package static let groupStreamsMinAssignmentIntervalMs = Setting<Int>(
        "group.streams.min.assignment.interval.ms", default: "0", range: .atLeast(0),
        summary: "The shortest time between two assignments that a streams group may set.")
    package static let groupStreamsMaxAssignmentIntervalMs = Setting<Int>(
        "group.streams.max.assignment.interval.ms", default: "15000", range: .atLeast(0),
        summary: "The longest time between two assignments that a streams group may set.")
    static let groupStreamsAssignorOffloadEnable = Setting<Bool>(
        "group.streams.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether assignments are computed on a background thread.")
    package static let groupStreamsAssignors = Setting<[String]>(
        "group.streams.assignors", default: "sticky",
        range: .oneOf(["sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"]),
        summary: "The task assignors available to streams groups.")
    package static let groupStreamsRackAwareAssignmentTags = Setting<[String]>(
        "group.streams.rack.aware.assignment.tags", default: "",
        summary: """
            The client tags for rack-aware assignment. Members that lack them are notified. As in Kafka, the \
            sticky assignor ignores them.
            """)
    package static let groupStreamsAcceptableRecoveryLag = Setting<Int>(
        "group.streams.acceptable.recovery.lag", kind: .long, default: "10000", range: .atLeast(0),
        summary: "The maximum lag at which a task replica is considered caught up. The value is sent to members.")
    package static let groupStreamsTaskOffsetIntervalMs = Setting<Int>(
        "group.streams.task.offset.interval.ms", default: "60000", range: .atLeast(1),
        summary: "How often members report the offsets of their tasks.")
    package static let groupStreamsMinTaskOffsetIntervalMs = Setting<Int>(
        "group.streams.min.task.offset.interval.ms", default: "15000", range: .atLeast(1),
        summary: "The shortest task offset reporting interval that a streams group may set.")
    package static let groupStreamsNumWarmupReplicas = Setting<Int>(
        "group.streams.num.warmup.replicas", default: "2", range: .atLeast(0),
        summary: "The maximum number of concurrent warmup replicas. As in Kafka, the sticky assignor creates none.")
    package static let groupStreamsMaxWarmupReplicas = Setting<Int>(
        "group.streams.max.warmup.replicas", default: "20", range: .atLeast(0),
        summary: "The highest number of warmup replicas that a streams group may set.")
    static let groupStreamsTopologyDescriptionPluginClass = Setting<String?>(
        "group.streams.topology.description.plugin.class", support: .ignored,
        summary: "A class that stores topology descriptions. Martlet does not load Java classes.")
    package static let groupStreamsMaxSize = Setting<Int>(
        "group.streams.max.size", default: "2147483647", range: .atLeast(1),
        summary: "The maximum number of members in a streams group.")
    package static let groupStreamsNumStandbyReplicas = Setting<Int>(
        "group.streams.num.standby.replicas", default: "0", range: .atLeast(0),
        summary: "The number of standby replicas per task.")
    package static let groupStreamsMaxStandbyReplicas = Setting<Int>(
        "group.streams.max.standby.replicas", default: "2", range: .atLeast(0),
        summary: "The highest number of standby replicas that a streams group may set.")
    package static let groupStreamsInitialRebalanceDelayMs = Setting<Int>(
        "group.streams.initial.rebalance.delay.ms", default: "3000", range: .atLeast(0),
        summary: "How long a new streams group waits for more members before its first rebalance.")

    static let groupsSection: [ConfigurationKey] = [
        offsetsTopicNumPartitions.key, offsetsTopicReplicationFactor.key, offsetsTopicSegmentBytes.key,
        offsetsTopicCompressionCodec.key, offsetsLoadBufferSize.key, offsetsCommitTimeoutMs.key,
        offsetsRetentionMinutes.key, offsetsRetentionCheckIntervalMs.key, offsetMetadataMaxBytes.key,
        groupInitialRebalanceDelayMs.key, groupMinSessionTimeoutMs.key, groupMaxSessionTimeoutMs.key, groupMaxSize.key,
        groupCoordinatorRebalanceProtocols.key, groupCoordinatorThreads.key, groupCoordinatorBackgroundThreads.key,
        groupCoordinatorAppendLingerMs.key, groupCoordinatorCachedBufferMaxBytes.key, groupConsumerSessionTimeoutMs.key,
        groupConsumerMinSessionTimeoutMs.key, groupConsumerMaxSessionTimeoutMs.key,
        groupConsumerHeartbeatIntervalMs.key, groupConsumerMinHeartbeatIntervalMs.key,
        groupConsumerMaxHeartbeatIntervalMs.key, groupConsumerMaxSize.key, groupConsumerAssignors.key,
        groupConsumerMigrationPolicy.key, groupConsumerRegexRefreshIntervalMs.key,
        groupConsumerAssignmentIntervalMs.key, groupConsumerMinAssignmentIntervalMs.key,
        groupConsumerMaxAssignmentIntervalMs.key, groupConsumerAssignorOffloadEnable.key,
        groupShareSessionTimeoutMs.key, groupShareMinSessionTimeoutMs.key, groupShareMaxSessionTimeoutMs.key,
        groupShareHeartbeatIntervalMs.key, groupShareMinHeartbeatIntervalMs.key, groupShareMaxHeartbeatIntervalMs.key,
        groupShareAssignmentIntervalMs.key, groupShareMinAssignmentIntervalMs.key,
        groupShareMaxAssignmentIntervalMs.key, groupShareAssignorOffloadEnable.key, groupShareMaxSize.key,
        groupShareAssignors.key, groupShareMaxShareSessions.key, groupShareDeliveryCountLimit.key,
        groupShareMinDeliveryCountLimit.key, groupShareMaxDeliveryCountLimit.key, groupShareRecordLockDurationMs.key,
        groupShareMinRecordLockDurationMs.key, groupShareMaxRecordLockDurationMs.key,
        groupSharePartitionMaxRecordLocks.key, groupShareMinPartitionMaxRecordLocks.key,
        groupShareMaxPartitionMaxRecordLocks.key, groupShareMaxReleaseBackoffMs.key,
        groupShareInitializeRetryIntervalMs.key, groupSharePersisterClassName.key, groupShareDlqManagerClassName.key,
        groupStreamsSessionTimeoutMs.key, groupStreamsMinSessionTimeoutMs.key, groupStreamsMaxSessionTimeoutMs.key,
        groupStreamsHeartbeatIntervalMs.key, groupStreamsMinHeartbeatIntervalMs.key,
        groupStreamsMaxHeartbeatIntervalMs.key, groupStreamsAssignmentIntervalMs.key,
        groupStreamsMinAssignmentIntervalMs.key, groupStreamsMaxAssignmentIntervalMs.key,
        groupStreamsAssignorOffloadEnable.key, groupStreamsAssignors.key, groupStreamsRackAwareAssignmentTags.key,
        groupStreamsAcceptableRecoveryLag.key, groupStreamsTaskOffsetIntervalMs.key,
        groupStreamsMinTaskOffsetIntervalMs.key, groupStreamsNumWarmupReplicas.key, groupStreamsMaxWarmupReplicas.key,
        groupStreamsTopologyDescriptionPluginClass.key, groupStreamsMaxSize.key, groupStreamsNumStandbyReplicas.key,
        groupStreamsMaxStandbyReplicas.key, groupStreamsInitialRebalanceDelayMs.key,
    ]
}
