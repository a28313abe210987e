// The settings of streams groups: those of the node, and within its limits those of one group.

import Basics
import Configuration

package struct StreamsGroupSettings: Hashable, Sendable {
    /// The key of the assignment interval, which can change at run time.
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
    /// The number of standby copies of each task with state.
    package var standbyCount = 0
    /// The client tags that members should have.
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
        func own<Value>(_ setting: Setting<Value>) -> Value? { setting.parse(overrides[setting.name]) }
        var settings = self
        settings.readBoundedSettings { setting in
            guard let value = own(setting.group) else { return nil }
            return limits[setting.group.name].map { min(max(value, $0.lowerBound), $0.upperBound) } ?? value
        }
        if let delay = own(GroupKeys.streamsInitialRebalanceDelayMs) {
            settings.initialRebalanceDelay = .milliseconds(delay)
        }
        if let lag = own(GroupKeys.streamsAcceptableRecoveryLag) { settings.acceptableRecoveryLag = Int64(lag) }
        if let tags = own(GroupKeys.streamsRackAwareAssignmentTags) { settings.rackTags = tags }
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
