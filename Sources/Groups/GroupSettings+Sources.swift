// Where the settings of groups come from: the node's configuration, and that of one group (KIP-848) within the limits of the
// node.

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
        sessionTimeoutMin = duration("group.min.session.timeout.ms")
        sessionTimeoutMax = duration("group.max.session.timeout.ms")
        initialRebalanceDelay = duration("group.initial.rebalance.delay.ms")
        sizeMax = node.int("group.max.size")
        recordBytesMax = node.int("message.max.bytes")
        compression = CompressionType(rawValue: node.int("offsets.topic.compression.codec")) ?? .none
        offsetMetadataBytesMax = node.int("offset.metadata.max.bytes")
        offsetsRetention = .seconds(Int64(node.int("offsets.retention.minutes")) * 60)
        offsetsRetentionCheckInterval = duration("offsets.retention.check.interval.ms")
        consumer = MemberSettings("consumer", node)
        share = MemberSettings("share", node)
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
        let given = image.configuration(.group, groupId)
        if given.isEmpty { return self }
        var settings = self
        func duration(_ key: String) -> Duration? { given[key].flatMap { Int64($0) }.map { .milliseconds($0) } }
        settings.consumer.set(
            session: duration("consumer.session.timeout.ms"), heartbeat: duration("consumer.heartbeat.interval.ms"),
            assignment: duration("consumer.assignment.interval.ms"))
        settings.share.set(
            session: duration("share.session.timeout.ms"), heartbeat: duration("share.heartbeat.interval.ms"),
            assignment: duration("share.assignment.interval.ms"))
        settings.streams = streams.with(given)
        settings.pausedUntil = given[GroupSettings.pauseKey].flatMap { Int64($0) } ?? 0
        return settings
    }
}

extension MemberSettings {
    /// Reads the keys that begin with `group.consumer.` or `group.share.`, as `kind` says.
    fileprivate init(_ kind: String, _ node: NodeConfiguration) {
        self.init(sizeMax: node.int("group.\(kind).max.size"))
        func duration(_ name: String) -> Duration { .milliseconds(Int64(node.int("group.\(kind).\(name)"))) }
        sessionTimeout = duration("session.timeout.ms")
        sessionTimeoutMin = duration("min.session.timeout.ms")
        sessionTimeoutMax = duration("max.session.timeout.ms")
        heartbeatInterval = duration("heartbeat.interval.ms")
        heartbeatIntervalMin = duration("min.heartbeat.interval.ms")
        heartbeatIntervalMax = duration("max.heartbeat.interval.ms")
        assignmentInterval = duration("assignment.interval.ms")
        assignmentIntervalMin = duration("min.assignment.interval.ms")
        assignmentIntervalMax = duration("max.assignment.interval.ms")
    }

    /// Takes the times that one group has set, within the limits of the node.
    fileprivate mutating func set(session: Duration?, heartbeat: Duration?, assignment: Duration?) {
        if let session { sessionTimeout = max(sessionTimeoutMin, min(session, sessionTimeoutMax)) }
        if let heartbeat { heartbeatInterval = max(heartbeatIntervalMin, min(heartbeat, heartbeatIntervalMax)) }
        if let assignment { assignmentInterval = max(assignmentIntervalMin, min(assignment, assignmentIntervalMax)) }
    }
}
