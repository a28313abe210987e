// Finds offline and under-replicated partitions, either by name from topic metadata or, more cheaply, as counts from
// broker metrics.

package import Basics
package import ClientCore

package struct UnhealthyPartitions: Sendable {
    package struct Group: Hashable, Sendable {
        package var count = 0
        /// Empty if only the count is known.
        package var names: [TopicPartition] = []

        fileprivate mutating func add(_ partition: TopicPartition) {
            count += 1
            names.append(partition)
        }
    }

    package private(set) var offline = Group()
    /// Online partitions with an out-of-sync replica, keyed by that replica's broker.
    package private(set) var outOfSync: [NodeId: Group] = [:]
    /// The number of under-replicated partitions that have a leader. Not available from metrics.
    package private(set) var underReplicatedCount = 0

    package init(_ topics: [TopicInfo], reassignments: [OngoingReassignment]) {
        let adding = Dictionary(reassignments.map { ($0.partition, $0.adding) }) { first, _ in first }
        for topic in topics {
            for info in topic.partitions {
                let partition = TopicPartition(topic.name, info.partition)
                guard info.leader != .none else {
                    offline.add(partition)
                    continue
                }
                let missing = missingReplicas(info.replicas, inSync: info.inSync, adding: adding[partition] ?? [])
                if !missing.isEmpty { underReplicatedCount += 1 }
                for node in missing {
                    outOfSync[node, default: Group()].add(partition)
                }
            }
        }
    }

    /// Takes the maximum of each count, because every broker reports its own view of the whole cluster.
    package init(_ metrics: [NodeMetric]) {
        for metric in metrics {
            let count = Int(exactly: metric.value) ?? 0
            switch metric.name {
            case "martlet_partitions_offline": offline.count = max(offline.count, count)
            case "martlet_replicas_missing":
                guard count > 0, let node = metric.labels["broker"].flatMap({ Int32($0) }).map({ NodeId($0) }) else {
                    continue
                }
                outOfSync[node, default: Group()].count = max(outOfSync[node]?.count ?? 0, count)
            default: continue
            }
        }
    }
}
