// Reads group settings from the node configuration, and applies per-group overrides (KIP-848) within the node's limits.

import Basics
package import ClusterImage
package import Configuration
import Records

extension GroupSettings {
    /// The key of the assignment interval, which can change at run time.
    package static let assignmentIntervalKey = "group.consumer.assignment.interval.ms"

    /// The settings in the node's configuration.
    package init(_ node: NodeConfiguration) {
        self.init()
        func duration(_ key: String) -> Duration { .milliseconds(Int64(node.int(key))) }
        minSessionTimeout = duration("group.min.session.timeout.ms")
        maxSessionTimeout = duration("group.max.session.timeout.ms")
        initialRebalanceDelay = duration("group.initial.rebalance.delay.ms")
        maxSize = node.int("group.max.size")
        maxRecordBytes = node.int("message.max.bytes")
        compression = CompressionType(rawValue: node.int("offsets.topic.compression.codec")) ?? .none
        maxOffsetMetadataBytes = node.int("offset.metadata.max.bytes")
        offsetsRetention = .seconds(Int64(node.int("offsets.retention.minutes")) * 60)
        offsetsRetentionCheckInterval = duration("offsets.retention.check.interval.ms")
        consumer = MemberSettings("consumer", node: node)
        share = MemberSettings("share", node: node)
        shareInitializeRetryInterval = duration("group.share.initialize.retry.interval.ms")
        streams = StreamsGroupSettings(node)
        regexRefreshInterval = duration("group.consumer.regex.refresh.interval.ms")
        let assignors = node.list("group.consumer.assignors").compactMap { ServerAssignor(setting: $0)?.rawValue }
        if !assignors.isEmpty { consumerAssignors = assignors }
        let policy = node["group.consumer.migration.policy"]?.lowercased() ?? ""
        migrationPolicy = MigrationPolicy(rawValue: policy) ?? migrationPolicy
    }

    /// Returns the settings of one group.
    package func forGroup(_ groupId: String, in image: ClusterImage) -> GroupSettings {
        let overrides = image.configuration(.group, name: groupId)
        if overrides.isEmpty { return self }
        var settings = self
        func duration(_ key: String) -> Duration? { overrides[key].flatMap { Int64($0) }.map { .milliseconds($0) } }
        settings.consumer.set(
            session: duration("consumer.session.timeout.ms"), heartbeat: duration("consumer.heartbeat.interval.ms"),
            assignment: duration("consumer.assignment.interval.ms"))
        settings.share.set(
            session: duration("share.session.timeout.ms"), heartbeat: duration("share.heartbeat.interval.ms"),
            assignment: duration("share.assignment.interval.ms"))
        settings.streams = streams.with(overrides)
        settings.pausedUntil = overrides[GroupSettings.pauseKey].flatMap { Int64($0) } ?? 0
        return settings
    }
}

extension MemberSettings {
    /// Reads the keys that begin with `group.consumer.` or `group.share.`, as `kind` says.
    fileprivate init(_ kind: String, node: NodeConfiguration) {
        self.init(maxSize: node.int("group.\(kind).max.size"))
        func duration(_ name: String) -> Duration { .milliseconds(Int64(node.int("group.\(kind).\(name)"))) }
        sessionTimeout = duration("session.timeout.ms")
        minSessionTimeout = duration("min.session.timeout.ms")
        maxSessionTimeout = duration("max.session.timeout.ms")
        heartbeatInterval = duration("heartbeat.interval.ms")
        minHeartbeatInterval = duration("min.heartbeat.interval.ms")
        maxHeartbeatInterval = duration("max.heartbeat.interval.ms")
        assignmentInterval = duration("assignment.interval.ms")
        minAssignmentInterval = duration("min.assignment.interval.ms")
        maxAssignmentInterval = duration("max.assignment.interval.ms")
    }

    /// Applies a group's overrides, clamped to the node's limits.
    fileprivate mutating func set(session: Duration?, heartbeat: Duration?, assignment: Duration?) {
        if let session { sessionTimeout = max(minSessionTimeout, min(session, maxSessionTimeout)) }
        if let heartbeat { heartbeatInterval = max(minHeartbeatInterval, min(heartbeat, maxHeartbeatInterval)) }
        if let assignment { assignmentInterval = max(minAssignmentInterval, min(assignment, maxAssignmentInterval)) }
    }
}
