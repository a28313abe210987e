// A share group's effective settings: its overrides, else the broker's defaults, clamped to the broker's limits.

import Basics
import ClusterImage
import Configuration
import MetadataService
import ReplicaManagement
import Selectors

struct ShareDeliverySettings: Sendable {
    /// The settings for the `SharePartition` state machine, which tracks the window of in-flight records.
    var window = ShareSettings()
    /// Whether the isolation level is read_committed; nil if the group does not set one.
    var isReadCommitted: Bool?
    var start = ShareOffsetResetStrategy.latest
    /// Empty if the group has no dead-letter topic.
    var deadLetterTopic = ""
    /// Whether dead letters include the original record's content.
    var copiesRecords = false
    /// The prefetch limit: records that one member may have acquired. Nil means no limit.
    var maxRecordsPerMember: Int?
    /// Whether a single active consumer receives all of a partition's records.
    var hasSingleActiveConsumer = false
    /// Nil if the group receives every record.
    var filter: Selector?

    /// `maxStateBytes` is the size limit of a stored state.
    init(_ groupId: String, replicas: ReplicaService, maxStateBytes: Int?) {
        let overrides = replicas.image.configuration(.group, name: groupId)
        /// Reads a setting that has a broker minimum and maximum.
        func bounded(_ setting: BoundedSetting) -> Int {
            let value = overrides[setting.group.name].flatMap(parseInteger) ?? replicas.setting(setting.broker)
            let bounds = setting.bounds(on: replicas.node.configuration)
            return min(max(value, bounds.lowerBound), bounds.upperBound)
        }
        window.lockDuration = .milliseconds(bounded(.shareRecordLockDuration))
        window.deliveryCountLimit = Int16(clamping: bounded(.shareDeliveryCountLimit))
        window.maxInFlight = bounded(.sharePartitionMaxRecordLocks)
        var states = ShareStateSettings()
        states.maxRecordBytes = maxStateBytes ?? states.maxRecordBytes
        window.maxUnfinished = states.maxUnfinished
        window.allowsRenewal = GroupKeys.shareRenewAcknowledgeEnable.value(in: overrides)
        if overrides[GroupKeys.shareIsolationLevel.name] != nil {
            isReadCommitted = GroupKeys.shareIsolationLevel.value(in: overrides) == "read_committed"
        }
        // An earlier release accepted any text, and treated unknown values as `latest`.
        start = ShareOffsetResetStrategy(GroupKeys.shareAutoOffsetReset.value(in: overrides)) ?? .latest
        // Brokers at share.version 1 do not know the archiving state.
        if replicas.image.level(of: "share.version") >= 2 {
            deadLetterTopic = GroupKeys.errorsDeadletterqueueTopicName.value(in: overrides)
        }
        window.hasDeadLetters = !deadLetterTopic.isEmpty
        window.retry = ShareRetryPolicy(
            overrides, maxBackoffMs: replicas.setting(BrokerKeys.groupShareMaxReleaseBackoffMs))
        window.isOrderedByKey = GroupKeys.shareKeyOrderEnable.value(in: overrides)
        window.hasPriorities = GroupKeys.sharePriorityEnable.value(in: overrides)
        let memberLimit = GroupKeys.shareMemberMaxRecords.value(in: overrides)
        maxRecordsPerMember = memberLimit > 0 ? memberLimit : nil
        hasSingleActiveConsumer = GroupKeys.shareSingleActive.value(in: overrides)
        // The controller has validated the filter. If this release cannot parse it, skipping nothing is the safe choice.
        let filterText = GroupKeys.shareFilter.value(in: overrides)
        filter = filterText.isEmpty ? nil : try? Selector(filterText)
        copiesRecords = GroupKeys.errorsDeadletterqueueCopyRecordEnable.value(in: overrides)
    }

    var lockMilliseconds: Int32 { Int32(clamping: window.lockDuration.wholeMilliseconds) }
}

extension ShareRetryPolicy {
    /// Builds the policy from a group's overrides. Martlet's delay list takes precedence over Kafka's backoff settings.
    fileprivate init(_ overrides: [String: String], maxBackoffMs: Int) {
        func delay(_ setting: Setting<Int>) -> Duration {
            .milliseconds(min(setting.value(in: overrides), maxBackoffMs))
        }
        let levels = parseDelayList(overrides[GroupKeys.shareRetryDelays.name] ?? "") ?? []
        guard levels.isEmpty else {
            self = .levels(levels)
            return
        }
        let maximum = delay(GroupKeys.shareReleaseBackoffMaxMs)
        switch GroupKeys.shareReleaseBackoffMode.value(in: overrides) {
        case "fixed": self = .fixed(min(delay(GroupKeys.shareReleaseBackoffMs), maximum))
        case "exponential": self = .exponential(delay(GroupKeys.shareReleaseBackoffMs), max: maximum)
        default: self = .immediate
        }
    }
}
