// Group settings, following Kafka 4.4. Settings prefixed `martlet.` are extensions, and `share.release.backoff.` comes
// from Kafka 4.5. DescribeConfigs returns these only when set, so Kafka's tools otherwise see only settings they know.

package enum GroupKeys {
    package static let consumerSessionTimeoutMs = Setting<Int>(
        "consumer.session.timeout.ms", default: "45000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time without a heartbeat after which the coordinator removes a member.")
    package static let consumerHeartbeatIntervalMs = Setting<Int>(
        "consumer.heartbeat.interval.ms", default: "5000", range: .atLeast(1), mode: .clusterWide,
        summary: "The heartbeat interval for consumer group members.")
    package static let consumerAssignmentIntervalMs = Setting<Int>(
        "consumer.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum interval between assignment updates for a group.")
    static let consumerAssignorOffloadEnable = Setting<Bool>(
        "consumer.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether assignments are computed on a background thread.")
    package static let shareSessionTimeoutMs = Setting<Int>(
        "share.session.timeout.ms", default: "45000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time without a heartbeat after which the coordinator removes a share group member.")
    package static let shareHeartbeatIntervalMs = Setting<Int>(
        "share.heartbeat.interval.ms", default: "5000", range: .atLeast(1), mode: .clusterWide,
        summary: "The heartbeat interval for share group members.")
    package static let shareAssignmentIntervalMs = Setting<Int>(
        "share.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum interval between assignment updates for a share group.")
    static let shareAssignorOffloadEnable = Setting<Bool>(
        "share.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether share group assignments are computed on a background thread.")
    package static let shareRecordLockDurationMs = Setting<Int>(
        "share.record.lock.duration.ms", default: "30000", range: .atLeast(1000), mode: .clusterWide,
        summary: "How long an acquired record stays locked.")
    package static let shareDeliveryCountLimit = Setting<Int>(
        "share.delivery.count.limit", default: "5", range: .atLeast(2), mode: .clusterWide,
        summary: "The maximum number of delivery attempts before a record is dead-lettered or discarded.")
    package static let sharePartitionMaxRecordLocks = Setting<Int>(
        "share.partition.max.record.locks", default: "2000", range: .atLeast(100), mode: .clusterWide,
        summary: "The maximum number of records that a share group can have locked per partition.")
    package static let shareRenewAcknowledgeEnable = Setting<Bool>(
        "share.renew.acknowledge.enable", default: "true", mode: .clusterWide,
        summary: "Whether consumers can renew record locks.")
    package static let shareAutoOffsetReset = Setting<String>(
        "share.auto.offset.reset", default: "latest", range: .shareStart, mode: .clusterWide,
        summary: "The initial offset of a share group: earliest, latest or by_duration:<ISO 8601 duration>.")
    package static let shareIsolationLevel = Setting<String>(
        "share.isolation.level", default: "read_uncommitted", range: .oneOf(["read_committed", "read_uncommitted"]),
        mode: .clusterWide,
        summary: """
            Whether a share group receives all transactional records or only committed ones. \
            If unset, queues and AMQP streams are read as `read_committed`.
            """)
    package static let errorsDeadletterqueueTopicName = Setting<String>(
        "errors.deadletterqueue.topic.name", default: "", mode: .clusterWide,
        summary: "The dead-letter topic for records that the group fails to process.")
    package static let errorsDeadletterqueueCopyRecordEnable = Setting<Bool>(
        "errors.deadletterqueue.copy.record.enable", default: "false", mode: .clusterWide,
        summary: "Whether the original record's content is copied to the dead-letter topic.")
    package static let streamsSessionTimeoutMs = Setting<Int>(
        "streams.session.timeout.ms", default: "45000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time without a heartbeat after which the coordinator removes a streams group member.")
    package static let streamsHeartbeatIntervalMs = Setting<Int>(
        "streams.heartbeat.interval.ms", default: "5000", range: .atLeast(1), mode: .clusterWide,
        summary: "The heartbeat interval for streams group members.")
    package static let streamsAssignorName = Setting<String>(
        "streams.assignor.name", default: "sticky", range: .oneOf(["sticky"]), mode: .clusterWide,
        summary: "The task assignor for the streams group.")
    package static let streamsRackAwareAssignmentTags = Setting<[String]>(
        "streams.rack.aware.assignment.tags", default: "", mode: .clusterWide,
        summary: """
            The client tags for rack-aware assignment. Members that lack them are notified. As in Kafka, the \
            sticky assignor ignores them.
            """)
    package static let streamsAcceptableRecoveryLag = Setting<Int>(
        "streams.acceptable.recovery.lag", kind: .long, default: "10000", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum lag at which a task replica is considered caught up. The value is sent to members.")
    package static let streamsTaskOffsetIntervalMs = Setting<Int>(
        "streams.task.offset.interval.ms", default: "60000", range: .atLeast(1), mode: .clusterWide,
        summary: "How often members report the offsets of their tasks.")
    package static let streamsNumWarmupReplicas = Setting<Int>(
        "streams.num.warmup.replicas", default: "2", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum number of concurrent warmup replicas. As in Kafka, the sticky assignor creates none.")
    package static let streamsNumStandbyReplicas = Setting<Int>(
        "streams.num.standby.replicas", default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "The number of standby replicas per task.")
    package static let streamsInitialRebalanceDelayMs = Setting<Int>(
        "streams.initial.rebalance.delay.ms", default: "3000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long a new streams group waits for more members before its first rebalance.")
    package static let streamsAssignmentIntervalMs = Setting<Int>(
        "streams.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The minimum interval between assignment updates for a streams group.")
    package static let pausedUntilMs = Setting<Int>(
        "martlet.paused.until.ms", kind: .long, default: "0", range: .atLeast(-1), mode: .clusterWide,
        summary: """
            The timestamp until which the group is paused; -1 means until it is resumed. Members of a paused \
            group are assigned no partitions.
            """)
    package static let shareReleaseBackoffMode = Setting<String>(
        "share.release.backoff.mode", default: "off", range: .oneOf(["off", "fixed", "exponential"]),
        mode: .clusterWide, summary: "The backoff strategy for redelivering released records.")
    package static let shareReleaseBackoffMs = Setting<Int>(
        "share.release.backoff.ms", kind: .long, default: "2000", range: .atLeast(1), mode: .clusterWide,
        summary:
            "The backoff after the first failed delivery attempt. In exponential mode it doubles after each attempt.")
    package static let shareReleaseBackoffMaxMs = Setting<Int>(
        "share.release.backoff.max.ms", kind: .long, default: "60000", range: .atLeast(1), mode: .clusterWide,
        summary: "The maximum backoff before a released record is redelivered.")
    package static let shareRetryDelays = Setting<[String]>(
        "martlet.share.retry.delays", default: "", range: .delays, mode: .clusterWide,
        summary: """
            The retry delays after each failed delivery attempt, such as 10s,1m,10m. The last delay applies to \
            all later attempts; rocketmq is shorthand for 1s,5s,10s,30s,1m and so on up to 2h. Delays survive \
            leader changes, and up to 10,000 records per partition can await a retry without blocking new records.
            """)
    package static let shareKeyOrderEnable = Setting<Bool>(
        "martlet.share.key.order.enable", default: "false", mode: .clusterWide,
        summary: """
            Whether records with the same key are delivered in order, one at a time. Each waits until the \
            previous one is acknowledged or discarded.
            """)
    package static let sharePriorityEnable = Setting<Bool>(
        "martlet.share.priority.enable", default: "false", mode: .clusterWide,
        summary: "Whether records with a higher priority header (0 to 31, default 4) are delivered first.")
    package static let shareMemberMaxRecords = Setting<Int>(
        "martlet.share.member.max.records", default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum number of unacked records per member on each broker; 0 means no per-member limit.")
    package static let shareSingleActive = Setting<Bool>(
        "martlet.share.single.active", default: "false", mode: .clusterWide,
        summary: "Whether a single active consumer receives all records of a partition while the others stand by.")
    package static let shareFilter = Setting<String>(
        "martlet.share.filter", default: "", mode: .clusterWide,
        summary: """
            An SQL-92 selector on record headers, such as region = 'eu'. The share group skips the records that \
            do not match.
            """)
    static let streamsAssignorOffloadEnable = Setting<Bool>(
        "streams.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether streams group assignments are computed on a background thread.")

    static let all: [ConfigurationKey] = [
        consumerSessionTimeoutMs.key, consumerHeartbeatIntervalMs.key, consumerAssignmentIntervalMs.key,
        consumerAssignorOffloadEnable.key, shareSessionTimeoutMs.key, shareHeartbeatIntervalMs.key,
        shareAssignmentIntervalMs.key, shareAssignorOffloadEnable.key, shareRecordLockDurationMs.key,
        shareDeliveryCountLimit.key, sharePartitionMaxRecordLocks.key, shareRenewAcknowledgeEnable.key,
        shareAutoOffsetReset.key, shareIsolationLevel.key, errorsDeadletterqueueTopicName.key,
        errorsDeadletterqueueCopyRecordEnable.key, streamsSessionTimeoutMs.key, streamsHeartbeatIntervalMs.key,
        streamsAssignorName.key, streamsRackAwareAssignmentTags.key, streamsAcceptableRecoveryLag.key,
        streamsTaskOffsetIntervalMs.key, streamsNumWarmupReplicas.key, streamsNumStandbyReplicas.key,
        streamsInitialRebalanceDelayMs.key, streamsAssignmentIntervalMs.key, pausedUntilMs.key,
        shareReleaseBackoffMode.key, shareReleaseBackoffMs.key, shareReleaseBackoffMaxMs.key, shareRetryDelays.key,
        shareKeyOrderEnable.key, sharePriorityEnable.key, shareMemberMaxRecords.key, shareSingleActive.key,
        shareFilter.key, streamsAssignorOffloadEnable.key,
    ]
}

extension ConfigurationKey {
    /// Whether this topic or group setting does not exist in Kafka 4.4.
    package var isExtension: Bool {
        name.hasPrefix("martlet.") || name.hasPrefix("share.release.backoff.") || name == "durability"
    }

    /// Whether responses include this topic setting only when it is set, as Kafka does for internal settings.
    package var isListedOnlyIfSet: Bool { name.hasPrefix("internal.") || name.hasPrefix("martlet.") }
}

/// Returns the broker setting that provides a group setting's default, if any.
package func groupSynonym(of key: String) -> String? {
    if key == "streams.assignor.name" { return "group.streams.assignors" }
    let synonym = "group." + key
    return KeyTable.broker[synonym] == nil ? nil : synonym
}
