// The settings of streams groups: those of the node, and within its limits those of one group.

import Basics
import Configuration

package struct StreamsGroupSettings: Hashable, Sendable {
    /// The key of the assignment interval, which can change at run time.
    package static let assignmentIntervalKey = "group.streams.assignment.interval.ms"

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

    /// The allowed ranges of group overrides, by setting name without the `streams.` prefix.
    private var limits: [String: ClosedRange<Int>] = [:]

    package init() {}

    init(_ node: NodeConfiguration) {
        read { node["group.streams." + $0] }
        maxSize = node.int("group.streams.max.size")
        for name in ["session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms"] {
            let least = node.int("group.streams.min." + name)
            limits[name] = least...max(least, node.int("group.streams.max." + name))
        }
        limits["task.offset.interval.ms"] = node.int("group.streams.min.task.offset.interval.ms")...Int.max
        limits["num.standby.replicas"] = 0...max(0, node.int("group.streams.max.standby.replicas"))
    }

    /// Returns the settings with those in the configuration of one group.
    func with(_ given: [String: String]) -> StreamsGroupSettings {
        var settings = self
        settings.read { given["streams." + $0] }
        return settings
    }

    /// Replaces the settings for which `text` has a value.
    private mutating func read(_ text: (String) -> String?) {
        let limits = limits
        func number(_ name: String) -> Int? {
            text(name).flatMap(parseInteger).map { value in
                limits[name].map { min(max(value, $0.lowerBound), $0.upperBound) } ?? value
            }
        }
        func duration(_ name: String) -> Duration? { number(name).map { .milliseconds($0) } }
        sessionTimeout = duration("session.timeout.ms") ?? sessionTimeout
        heartbeatInterval = duration("heartbeat.interval.ms") ?? heartbeatInterval
        assignmentInterval = duration("assignment.interval.ms") ?? assignmentInterval
        initialRebalanceDelay = duration("initial.rebalance.delay.ms") ?? initialRebalanceDelay
        taskOffsetInterval = duration("task.offset.interval.ms") ?? taskOffsetInterval
        acceptableRecoveryLag = number("acceptable.recovery.lag").map { Int64($0) } ?? acceptableRecoveryLag
        standbyCount = number("num.standby.replicas") ?? standbyCount
        rackTags = text("rack.aware.assignment.tags").map { splitList($0) } ?? rackTags
    }
}
