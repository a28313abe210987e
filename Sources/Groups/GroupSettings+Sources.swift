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
        readConsumerGroupKeys(node, duration)
        share = ShareGroupSettings(node, duration)
        streams = StreamsGroupSettings(node)
    }

    private mutating func readConsumerGroupKeys(_ node: NodeConfiguration, _ duration: (String) -> Duration) {
        consumerSessionTimeout = duration("group.consumer.session.timeout.ms")
        consumerSessionTimeoutMin = duration("group.consumer.min.session.timeout.ms")
        consumerSessionTimeoutMax = duration("group.consumer.max.session.timeout.ms")
        consumerHeartbeatInterval = duration("group.consumer.heartbeat.interval.ms")
        consumerHeartbeatIntervalMin = duration("group.consumer.min.heartbeat.interval.ms")
        consumerHeartbeatIntervalMax = duration("group.consumer.max.heartbeat.interval.ms")
        consumerSizeMax = node.int("group.consumer.max.size")
        consumerAssignmentInterval = duration(GroupSettings.assignmentIntervalKey)
        consumerAssignmentIntervalMin = duration("group.consumer.min.assignment.interval.ms")
        consumerAssignmentIntervalMax = duration("group.consumer.max.assignment.interval.ms")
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
        if let timeout = duration("consumer.session.timeout.ms") {
            settings.consumerSessionTimeout =
                max(consumerSessionTimeoutMin, min(timeout, consumerSessionTimeoutMax))
        }
        if let interval = duration("consumer.heartbeat.interval.ms") {
            settings.consumerHeartbeatInterval =
                max(consumerHeartbeatIntervalMin, min(interval, consumerHeartbeatIntervalMax))
        }
        if let interval = duration("consumer.assignment.interval.ms") {
            settings.consumerAssignmentInterval =
                max(consumerAssignmentIntervalMin, min(interval, consumerAssignmentIntervalMax))
        }
        settings.share = share.with(duration)
        settings.streams = streams.with(given)
        settings.pausedUntil = given[GroupSettings.pauseKey].flatMap { Int64($0) } ?? 0
        return settings
    }
}

extension ShareGroupSettings {
    fileprivate init(_ node: NodeConfiguration, _ duration: (String) -> Duration) {
        self.init()
        sessionTimeout = duration("group.share.session.timeout.ms")
        sessionTimeoutMin = duration("group.share.min.session.timeout.ms")
        sessionTimeoutMax = duration("group.share.max.session.timeout.ms")
        heartbeatInterval = duration("group.share.heartbeat.interval.ms")
        heartbeatIntervalMin = duration("group.share.min.heartbeat.interval.ms")
        heartbeatIntervalMax = duration("group.share.max.heartbeat.interval.ms")
        assignmentInterval = duration("group.share.assignment.interval.ms")
        assignmentIntervalMin = duration("group.share.min.assignment.interval.ms")
        assignmentIntervalMax = duration("group.share.max.assignment.interval.ms")
        initializeRetryInterval = duration("group.share.initialize.retry.interval.ms")
        sizeMax = node.int("group.share.max.size")
    }

    /// Returns the settings with those of one group, which the node's limits bound.
    fileprivate func with(_ given: (String) -> Duration?) -> ShareGroupSettings {
        var settings = self
        if let timeout = given("share.session.timeout.ms") {
            settings.sessionTimeout = max(sessionTimeoutMin, min(timeout, sessionTimeoutMax))
        }
        if let interval = given("share.heartbeat.interval.ms") {
            settings.heartbeatInterval = max(heartbeatIntervalMin, min(interval, heartbeatIntervalMax))
        }
        if let interval = given("share.assignment.interval.ms") {
            settings.assignmentInterval = max(assignmentIntervalMin, min(interval, assignmentIntervalMax))
        }
        return settings
    }
}
