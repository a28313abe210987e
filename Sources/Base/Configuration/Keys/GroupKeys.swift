// Group settings, following Kafka 4.4. Settings prefixed `martlet.` are extensions, and `share.release.backoff.` comes
// from Kafka 4.5. DescribeConfigs returns these only when set, so Kafka's tools otherwise see only settings they know.

package enum GroupKeys {
    package static let consumerSessionTimeoutMs = Setting<Int>(
        "consumer.session.timeout.ms", default: "45000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time without a heartbeat after which the coordinator removes a member.")
    package static let consumerHeartbeatIntervalMs = Setting<Int>(
        "consumer.heartbeat.interval.ms", default: "5000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time between heartbeats of a member.")
    package static let consumerAssignmentIntervalMs = Setting<Int>(
        "consumer.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The least time between two assignments.")
    static let consumerAssignorOffloadEnable = Setting<Bool>(
        "consumer.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether assignments are computed beside the coordinator.")
    package static let shareSessionTimeoutMs = Setting<Int>(
        "share.session.timeout.ms", default: "45000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time without a heartbeat after which the coordinator removes a share member.")
    package static let shareHeartbeatIntervalMs = Setting<Int>(
        "share.heartbeat.interval.ms", default: "5000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time between heartbeats of a share member.")
    package static let shareAssignmentIntervalMs = Setting<Int>(
        "share.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The least time between two assignments of a share group.")
    static let shareAssignorOffloadEnable = Setting<Bool>(
        "share.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether share assignments are computed beside the coordinator.")
    package static let shareRecordLockDurationMs = Setting<Int>(
        "share.record.lock.duration.ms", default: "30000", range: .atLeast(1000), mode: .clusterWide,
        summary: "How long an acquired record stays locked.")
    package static let shareDeliveryCountLimit = Setting<Int>(
        "share.delivery.count.limit", default: "5", range: .atLeast(2), mode: .clusterWide,
        summary: "Delivery attempts before a record is dropped.")
    package static let sharePartitionMaxRecordLocks = Setting<Int>(
        "share.partition.max.record.locks", default: "2000", range: .atLeast(100), mode: .clusterWide,
        summary: "Records of a partition that may be locked at once.")
    package static let shareRenewAcknowledgeEnable = Setting<Bool>(
        "share.renew.acknowledge.enable", default: "true", mode: .clusterWide,
        summary: "Whether a lock may be renewed.")
    package static let shareAutoOffsetReset = Setting<String>(
        "share.auto.offset.reset", default: "latest", range: .shareStart, mode: .clusterWide,
        summary: "Where a share group begins: earliest, latest, by_duration:….")
    package static let shareIsolationLevel = Setting<String>(
        "share.isolation.level", default: "read_uncommitted", range: .oneOf(["read_committed", "read_uncommitted"]),
        mode: .clusterWide, summary: "Which records a share group sees.")
    package static let errorsDeadletterqueueTopicName = Setting<String>(
        "errors.deadletterqueue.topic.name", default: "", mode: .clusterWide,
        summary: "The topic for dropped records.")
    package static let errorsDeadletterqueueCopyRecordEnable = Setting<Bool>(
        "errors.deadletterqueue.copy.record.enable", default: "false", mode: .clusterWide,
        summary: "Whether a dead letter carries the record itself.")
    package static let streamsSessionTimeoutMs = Setting<Int>(
        "streams.session.timeout.ms", default: "45000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time without a heartbeat after which the coordinator removes a streams member.")
    package static let streamsHeartbeatIntervalMs = Setting<Int>(
        "streams.heartbeat.interval.ms", default: "5000", range: .atLeast(1), mode: .clusterWide,
        summary: "The time between heartbeats of a streams member.")
    package static let streamsAssignorName = Setting<String>(
        "streams.assignor.name", default: "sticky", range: .oneOf(["sticky"]), mode: .clusterWide,
        summary: "The assignor of the group.")
    package static let streamsRackAwareAssignmentTags = Setting<[String]>(
        "streams.rack.aware.assignment.tags", default: "", mode: .clusterWide,
        summary: """
            Client tags that members should have: those without them are told so. As in Kafka, the sticky assignor \
            does not use them.
            """)
    package static let streamsAcceptableRecoveryLag = Setting<Int>(
        "streams.acceptable.recovery.lag", kind: .long, default: "10000", range: .atLeast(0), mode: .clusterWide,
        summary: "How far a copy may lag and still count as caught up; members are told so.")
    package static let streamsTaskOffsetIntervalMs = Setting<Int>(
        "streams.task.offset.interval.ms", default: "60000", range: .atLeast(1), mode: .clusterWide,
        summary: "How often members report the offsets of their tasks.")
    package static let streamsNumWarmupReplicas = Setting<Int>(
        "streams.num.warmup.replicas", default: "2", range: .atLeast(0), mode: .clusterWide,
        summary: "Copies that may be warmed up at once. As in Kafka, the sticky assignor makes none.")
    package static let streamsNumStandbyReplicas = Setting<Int>(
        "streams.num.standby.replicas", default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "Standby copies of each task.")
    package static let streamsInitialRebalanceDelayMs = Setting<Int>(
        "streams.initial.rebalance.delay.ms", default: "3000", range: .atLeast(0), mode: .clusterWide,
        summary: "How long a new streams group waits for members.")
    package static let streamsAssignmentIntervalMs = Setting<Int>(
        "streams.assignment.interval.ms", default: "1000", range: .atLeast(0), mode: .clusterWide,
        summary: "The least time between two assignments of a streams group.")
    package static let pausedUntilMs = Setting<Int>(
        "martlet.paused.until.ms", kind: .long, default: "0", range: .atLeast(-1), mode: .clusterWide,
        summary: """
            The end of the group's pause; -1 means until it is resumed. Members of a paused group have no partitions.
            """)
    package static let shareReleaseBackoffMode = Setting<String>(
        "share.release.backoff.mode", default: "off", range: .oneOf(["off", "fixed", "exponential"]),
        mode: .clusterWide, summary: "Whether records that come back from a member wait before their next delivery.")
    package static let shareReleaseBackoffMs = Setting<Int>(
        "share.release.backoff.ms", kind: .long, default: "2000", range: .atLeast(1), mode: .clusterWide,
        summary: "The delay after the first failed delivery. With exponential it doubles with each further one.")
    package static let shareReleaseBackoffMaxMs = Setting<Int>(
        "share.release.backoff.max.ms", kind: .long, default: "60000", range: .atLeast(1), mode: .clusterWide,
        summary: "The longest delay of a released record.")
    package static let shareRetryDelays = Setting<[String]>(
        "martlet.share.retry.delays", default: "", range: .delays, mode: .clusterWide,
        summary: """
            Delays after the failed deliveries of a record, such as 10s,1m,10m; the last one counts for all further \
            ones, and rocketmq stands for 1s,5s,10s,30s,1m and so on up to 2h. They survive a change of the leader, \
            and up to 10,000 delayed records of a partition do not hold up new ones.
            """)
    package static let shareKeyOrderEnable = Setting<Bool>(
        "martlet.share.key.order.enable", default: "false", mode: .clusterWide,
        summary: """
            Whether records with the same key are delivered one after the other: the next one waits until the last one \
            is done.
            """)
    package static let sharePriorityEnable = Setting<Bool>(
        "martlet.share.priority.enable", default: "false", mode: .clusterWide,
        summary: "Whether records with a higher number in their header priority (0 to 31, else 4) are delivered first.")
    package static let shareMemberMaxRecords = Setting<Int>(
        "martlet.share.member.max.records", default: "0", range: .atLeast(0), mode: .clusterWide,
        summary: "Records of one broker that a member may have at once; 0 for no limit of its own.")
    package static let shareSingleActive = Setting<Bool>(
        "martlet.share.single.active", default: "false", mode: .clusterWide,
        summary: "Whether one member gets all records of a partition, while the others stand by.")
    static let streamsAssignorOffloadEnable = Setting<Bool>(
        "streams.assignor.offload.enable", default: "true", mode: .clusterWide, support: .notApplicable,
        summary: "Whether streams assignments are computed beside the coordinator.")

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
        streamsAssignorOffloadEnable.key,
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
