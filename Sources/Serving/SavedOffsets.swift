// The offsets that the groups of this node's coordinators have reached, as JSON for the bucket: one text for each partition of
// `__consumer_offsets` and of `__share_group_state`, with entries of group, topic, partition and offset. Entries of topic
// and ID tell a topic from a deleted one with the same name.

import Basics
import Bytes
import ClusterImage
import Configuration
import Coordinators
import Environment
import Groups
import Metadata
import Operations
import Peers
import Replicas
import Shares

extension Server {
    /// `then` runs in the loop of `context`, and gets the texts by the names of their objects.
    func savedOffsets(in context: LoopContext, then: @escaping ([String: String]) -> Void) {
        let (back, image, pool) = (Confined(then, to: context.loop), context.view.image, node.environment.pool)
        askShards { shard in
            let groupNames = shard.groups.activePartitions.map { "offsets/groups-\($0)" }
            let shareNames = shard.shares.coordinators.activePartitions.map { "offsets/shares-\($0)" }
            return (
                offsets: shard.groups.samples.map(\.offsets), states: shard.shares.coordinators.states,
                names: groupNames + shareNames
            )
        } _: { parts in
            pool.run {
                var saved = SavedOffsets(image: image)
                for name in parts.flatMap(\.names) { saved.entries[name] = [] }
                for part in parts {
                    for store in part.offsets { saved.add(store) }
                    for states in part.states { saved.add(states) }
                }
                back.confinement.post { [texts = saved.texts] in back.value(texts) }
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
            guard let topic = image.topics[key.topicId]?.name, let start = stored.state.startOffset else { continue }
            entries[name("shares", of: key.description, in: .shares), default: []].append(
                (key.groupId, TopicPartition(topic, key.partition), start))
        }
    }

    var texts: [String: String] {
        entries.mapValues { entries in
            let sorted = entries.sorted { ($0.group, $0.partition) < ($1.group, $1.partition) }
            let offsets = sorted.map { Json.array([.string($0), .string($1.topic), .int($1.partition), .int($2)]) }
            let ids = Set(entries.map(\.partition.topic)).sorted().map { name -> Json in
                let topicId = image.topicIds[name] ?? .zero
                return .array([
                    .string(name), .string("\(TieringConfiguration.id(image.configuration(.topic, name), topicId) ?? topicId)"),
                ])
            }
            return Json.array(offsets + ids).text
        }
    }
}
