// Metrics for delayed delivery and for deduplication by the `martlet-id` header. Delayed records wait in delay logs,
// which are partitions of internal topics, and each node reports those that it leads.

import Log
import Partitions
import ReplicaManagement

/// A snapshot of the delay logs that one event loop leads.
package struct DelaySample: Sendable {
    package var waitingCount = 0
    /// Records delivered to their topics or exchanges since startup.
    package var releasedCount = 0
    /// How long the earliest undelivered record has been overdue.
    package var lateness = Duration.zero

    package init() {}
}

extension MetricTable {
    static let delays: [Metric] = [
        .gauge("martlet_delayed_records", help: "Delayed records pending in delay logs led by this node.") {
            sample in
            sample.loops.reduce(0) { $0 + $1.delays.waitingCount }
        },
        .counter(
            "martlet_delayed_released_total",
            help: "Delayed records delivered to their topics or exchanges by this node."
        ) {
            $0.loops.reduce(0) { $0 + $1.delays.releasedCount }
        },
        .gauge(
            "martlet_delayed_lateness_seconds",
            help: "How long the earliest undelivered delayed record has been overdue."
        ) {
            $0.loops.map(\.delays.lateness).max() ?? .zero
        },
        .counter(
            "martlet_dedup_dropped_total", by: "topic",
            help: "Records dropped because their martlet-id was a duplicate."
        ) {
            $0.traffic.filter { $0.counts.droppedDuplicates > 0 }.map {
                LabeledValue($0.topic, value: $0.counts.droppedDuplicates)
            }
        },
        .counter(
            "martlet_dedup_forgotten_total", by: "topic",
            help: """
                Deduplication IDs evicted before martlet.dedup.window.ms elapsed, because the node's memory budget \
                was spent or a partition had one million.
                """
        ) {
            $0.traffic.filter { $0.counts.evictedIds > 0 }.map {
                LabeledValue($0.topic, value: $0.counts.evictedIds)
            }
        },
        .gauge(
            "martlet_dedup_incomplete_seconds", by: "topic",
            help: "How much longer duplicates can be missed because deduplication IDs were evicted early."
        ) { sample in
            let local = sample.replicas.local
            return local.deduplication.incompleteTopics(at: local.maintenance.time()).prefix(1000).map {
                LabeledValue($0.topic, value: $0.remaining)
            }
        },
    ]
}
