// Metrics of Kafka Streams groups (KIP-1071), reported by the group coordinator.

import Basics
import Groups

extension MetricTable {
    static let streams: [Metric] = [
        .gauge(
            "martlet_streams_tasks", by: "group", "role",
            help: "Tasks assigned to the members of a streams group, by role."
        ) {
            sample in
            sample.streamsGroups.flatMap { group in
                TaskRole.allCases.map { LabeledValue(group.group, $0.rawValue, value: group.tasks[$0] ?? 0) }
            }
        },
        .gauge(
            "martlet_streams_not_ready_seconds", by: "group", "reason",
            help: "How long a streams group has had members but no tasks because its topics do not match its topology."
        ) { sample in
            sample.streamsGroups.compactMap { group in
                group.problem.map { LabeledValue(group.group, $0.reason, value: sample.now - $0.since) }
            }
        },
    ]
}

extension NodeSample {
    /// Capped to bound label cardinality, since clients choose group names. Groups that are not ready come first.
    fileprivate var streamsGroups: [StreamsSample] {
        let all = loops.flatMap(\.groups).flatMap(\.streams)
        return Array(
            all.sorted { ($0.problem == nil ? 1 : 0, $0.group) < ($1.problem == nil ? 1 : 0, $1.group) }.prefix(1000))
    }
}
