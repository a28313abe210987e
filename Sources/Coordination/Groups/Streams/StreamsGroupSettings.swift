// Streams group settings: broker defaults, and per-group overrides clamped to the broker's limits.

import Basics
import Configuration

package struct StreamsGroupSettings: Hashable, Sendable {
    /// The name of the assignment interval setting, which can be updated dynamically.
    package static let assignmentIntervalKey = BrokerKeys.groupStreamsAssignmentIntervalMs.name

    package var sessionTimeout: Duration = .seconds(45)
    package var heartbeatInterval: Duration = .seconds(5)
    /// The minimum time between two target assignments of a group.
    package var assignmentInterval: Duration = .seconds(1)
    /// How long the first member of an empty group waits for others.
    package var initialRebalanceDelay: Duration = .seconds(3)
    /// How often members report the offsets of their tasks.
    package var taskOffsetInterval: Duration = .seconds(60)
    package var acceptableRecoveryLag: Int64 = 10_000
    /// The number of standby replicas per stateful task.
    package var standbyCount = 0
    /// The client tags required for rack-aware standby assignment.
    package var rackTags: [String] = []
    package var maxSize = Int(Int32.max)

    /// The values that a group may set, by group setting name.
    private var limits: [String: ClosedRange<Int>] = [:]

    package init() {}

    init(_ node: NodeConfiguration) {
        readBoundedSettings { node[$0.broker] }
        initialRebalanceDelay = .milliseconds(node[BrokerKeys.groupStreamsInitialRebalanceDelayMs])
        acceptableRecoveryLag = Int64(node[BrokerKeys.groupStreamsAcceptableRecoveryLag])
        rackTags = node[BrokerKeys.groupStreamsRackAwareAssignmentTags]
        maxSize = node[BrokerKeys.groupStreamsMaxSize]
        let timing = GroupTimingKeys.streams
        for setting in [
            timing.session, timing.heartbeat, timing.assignment, .streamsTaskOffsetInterval, .streamsNumStandbyReplicas,
        ] {
            limits[setting.group.name] = setting.bounds(on: node)
        }
    }

    /// Returns these settings with a group's overrides, clamped to this node's limits.
    func with(_ overrides: [String: String]) -> StreamsGroupSettings {
        func groupValue<Value>(_ setting: Setting<Value>) -> Value? { setting.parse(overrides[setting.name]) }
        var settings = self
        settings.readBoundedSettings { setting in
            guard let value = groupValue(setting.group) else { return nil }
            return limits[setting.group.name].map { min(max(value, $0.lowerBound), $0.upperBound) } ?? value
        }
        if let delay = groupValue(GroupKeys.streamsInitialRebalanceDelayMs) {
            settings.initialRebalanceDelay = .milliseconds(delay)
        }
        if let lag = groupValue(GroupKeys.streamsAcceptableRecoveryLag) { settings.acceptableRecoveryLag = Int64(lag) }
        if let tags = groupValue(GroupKeys.streamsRackAwareAssignmentTags) { settings.rackTags = tags }
        return settings
    }

    /// A setting for which `value` returns nil is left unchanged.
    private mutating func readBoundedSettings(_ value: (BoundedSetting) -> Int?) {
        func duration(_ setting: BoundedSetting) -> Duration? { value(setting).map { .milliseconds($0) } }
        sessionTimeout = duration(GroupTimingKeys.streams.session) ?? sessionTimeout
        heartbeatInterval = duration(GroupTimingKeys.streams.heartbeat) ?? heartbeatInterval
        assignmentInterval = duration(GroupTimingKeys.streams.assignment) ?? assignmentInterval
        taskOffsetInterval = duration(.streamsTaskOffsetInterval) ?? taskOffsetInterval
        standbyCount = value(.streamsNumStandbyReplicas) ?? standbyCount
    }
}
