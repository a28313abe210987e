// Reads group settings from the node configuration, and applies per-group overrides (KIP-848) within the node's limits.

import Basics
package import ClusterImage
package import Configuration
import Records

extension GroupSettings {
    /// The name of the assignment interval setting, which can be updated dynamically.
    package static let assignmentIntervalKey = BrokerKeys.groupConsumerAssignmentIntervalMs.name

    /// The settings in the node's configuration.
    package init(_ node: NodeConfiguration) {
        self.init()
        minSessionTimeout = .milliseconds(node[BrokerKeys.groupMinSessionTimeoutMs])
        maxSessionTimeout = .milliseconds(node[BrokerKeys.groupMaxSessionTimeoutMs])
        initialRebalanceDelay = .milliseconds(node[BrokerKeys.groupInitialRebalanceDelayMs])
        maxSize = node[BrokerKeys.groupMaxSize]
        maxRecordBytes = node[BrokerKeys.messageMaxBytes]
        compression = CompressionType(rawValue: node[BrokerKeys.offsetsTopicCompressionCodec]) ?? .none
        maxOffsetMetadataBytes = node[BrokerKeys.offsetMetadataMaxBytes]
        offsetsRetention = .seconds(node[BrokerKeys.offsetsRetentionMinutes] * 60)
        offsetsRetentionCheckInterval = .milliseconds(node[BrokerKeys.offsetsRetentionCheckIntervalMs])
        consumer = MemberSettings(.consumer, maxSize: node[BrokerKeys.groupConsumerMaxSize], node: node)
        share = MemberSettings(.share, maxSize: node[BrokerKeys.groupShareMaxSize], node: node)
        shareInitializeRetryInterval = .milliseconds(node[BrokerKeys.groupShareInitializeRetryIntervalMs])
        streams = StreamsGroupSettings(node)
        regexRefreshInterval = .milliseconds(node[BrokerKeys.groupConsumerRegexRefreshIntervalMs])
        let assignors = node[BrokerKeys.groupConsumerAssignors].compactMap { ServerAssignor(setting: $0)?.rawValue }
        if !assignors.isEmpty { consumerAssignors = assignors }
        let policy = node[BrokerKeys.groupConsumerMigrationPolicy].lowercased()
        migrationPolicy = MigrationPolicy(rawValue: policy) ?? migrationPolicy
    }

    /// Returns these settings with the group's overrides applied.
    package func forGroup(_ groupId: String, in image: ClusterImage) -> GroupSettings {
        let overrides = image.configuration(.group, name: groupId)
        if overrides.isEmpty { return self }
        var settings = self
        func duration(_ key: String) -> Duration? { overrides[key].flatMap { Int64($0) }.map { .milliseconds($0) } }
        settings.consumer.applyOverrides(
            session: duration(GroupKeys.consumerSessionTimeoutMs.name),
            heartbeat: duration(GroupKeys.consumerHeartbeatIntervalMs.name),
            assignment: duration(GroupKeys.consumerAssignmentIntervalMs.name))
        settings.share.applyOverrides(
            session: duration(GroupKeys.shareSessionTimeoutMs.name),
            heartbeat: duration(GroupKeys.shareHeartbeatIntervalMs.name),
            assignment: duration(GroupKeys.shareAssignmentIntervalMs.name))
        settings.streams = streams.with(overrides)
        settings.pausedUntil = overrides[GroupSettings.pauseKey].flatMap { Int64($0) } ?? 0
        return settings
    }
}

extension MemberSettings {
    fileprivate init(_ keys: GroupTimingKeys, maxSize: Int, node: NodeConfiguration) {
        self.init(maxSize: maxSize)
        sessionTimeout = .milliseconds(node[keys.session.broker])
        minSessionTimeout = .milliseconds(keys.session.bounds(on: node).lowerBound)
        maxSessionTimeout = .milliseconds(keys.session.bounds(on: node).upperBound)
        heartbeatInterval = .milliseconds(node[keys.heartbeat.broker])
        minHeartbeatInterval = .milliseconds(keys.heartbeat.bounds(on: node).lowerBound)
        maxHeartbeatInterval = .milliseconds(keys.heartbeat.bounds(on: node).upperBound)
        assignmentInterval = .milliseconds(node[keys.assignment.broker])
        minAssignmentInterval = .milliseconds(keys.assignment.bounds(on: node).lowerBound)
        maxAssignmentInterval = .milliseconds(keys.assignment.bounds(on: node).upperBound)
    }

    /// Applies a group's overrides, clamped to the node's limits.
    fileprivate mutating func applyOverrides(session: Duration?, heartbeat: Duration?, assignment: Duration?) {
        if let session { sessionTimeout = max(minSessionTimeout, min(session, maxSessionTimeout)) }
        if let heartbeat { heartbeatInterval = max(minHeartbeatInterval, min(heartbeat, maxHeartbeatInterval)) }
        if let assignment { assignmentInterval = max(minAssignmentInterval, min(assignment, maxAssignmentInterval)) }
    }
}
