// Exports the committed consumer offsets and share group start offsets of this node's coordinators as JSON.
// `BucketService` uploads the documents to the tiered storage bucket for disaster recovery.
//
// There is one object, even if empty, per locally coordinated partition of `__consumer_offsets` and
// `__share_group_state`, with [group, topic, partition, offset] entries. Additional [topic, ID] entries distinguish a
// topic from a deleted one with the same name; a tiered topic uses its storage ID there.

import Basics
import Bytes
import ClusterImage
import Configuration
import CoordinatorRuntime
import DataPath
import Environment
import Groups
import MetadataService
import Peers
import ReplicaManagement
import ShareGroups

extension Server {
    /// Completes on the loop of `context` with the JSON documents by object name.
    func savedOffsets(in context: LoopContext, completion: @escaping ([String: String]) -> Void) {
        let confinedCompletion = Confined(completion, to: context.loop)
        let image = context.view.image
        let pool = node.environment.pool(for: .maintenance)
        queryShards { shard in
            let groupNames = shard.groups.activePartitions.map { "offsets/groups-\($0)" }
            let shareNames = shard.shares.coordinators.activePartitions.map { "offsets/shares-\($0)" }
            return (
                offsets: shard.groups.samples.map(\.offsets), states: shard.shares.coordinators.states,
                names: groupNames + shareNames
            )
        } completion: { parts in
            pool.run {
                var saved = SavedOffsets(image: image)
                for name in parts.flatMap(\.names) { saved.entries[name] = [] }
                for part in parts {
                    for store in part.offsets { saved.add(store) }
                    for states in part.states { saved.add(states) }
                }
                confinedCompletion.confinement.post { [documents = saved.documents] in
                    confinedCompletion.value(documents)
                }
            }
        }
    }
}

private struct SavedOffsets {
    let image: ClusterImage
    var entries: [String: [(group: String, partition: TopicPartition, offset: Int64)]] = [:]

    private func name(_ kind: String, of key: String, in topic: CoordinatorTopic) -> String {
        "offsets/\(kind)-\(CoordinatorTopic.partition(of: key, count: max(1, image.topic(named: topic.name)?.partitions.count ?? 1)))"
    }

    mutating func add(_ store: OffsetStore) {
        for group in store.groups {
            let name = name("groups", of: group, in: .groups)
            for (topic, offsets) in store[group] {
                entries[name, default: []] += offsets.map { (group, TopicPartition(topic, $0.key), $0.value.offset) }
            }
        }
    }

    mutating func add(_ states: [SharePartitionKey: StoredShareState]) {
        for (key, stored) in states {
            guard let topic = image.topics[key.topicId]?.name, let start = stored.startOffset else { continue }
            entries[name("shares", of: key.description, in: .shares), default: []].append(
                (key.groupId, TopicPartition(topic, key.partition), start))
        }
    }

    var documents: [String: String] {
        entries.mapValues { entries in
            let sorted = entries.sorted { ($0.group, $0.partition) < ($1.group, $1.partition) }
            let offsets = sorted.map { Json.array([.string($0), .string($1.topic), .int($1.partition), .int($2)]) }
            let ids = Set(entries.map(\.partition.topic)).sorted().map { name -> Json in
                let topicId = image.topicIds[name] ?? .zero
                return .array([
                    .string(name),
                    .string(
                        "\(TieringConfiguration.id(image.configuration(.topic, name: name), topicId: topicId) ?? topicId)"
                    ),
                ])
            }
            return Json.array(offsets + ids).encoded
        }
    }
}
