// AlterShareGroupOffsets and DeleteShareGroupOffsets in a share group without members.

import Basics
import ClusterImage
import Coordination

extension ShareGroup {
    /// Lets partitions begin anew. The epoch rises, so that leaders with the former state are refused.
    mutating func alter(
        _ starts: [Uuid: [Int32: Int64?]], _ context: GroupContext, _ result: inout GroupResult
    ) -> ShareInitialization {
        emitEpoch(nextEpoch, hash: metadataHash, &result)
        var next = partitions
        for (id, partitions) in starts {
            guard let topic = context.image.topics[id] else { continue }
            // Only those without a state are new to the group. All partitions of a topic that it does not know yet become known
            // together: else the others would later begin with their first record, as if the topic had got them since.
            let others = Set(topic.partitions.keys).subtracting(partitions.keys)
            _ = next.begin(topic, besides: next.knows(id) ? others : [])
            // A member that joins meanwhile must not let them begin elsewhere.
            beginAttempt(id, partitions.keys, epoch: epoch, context.moment)
        }
        emitPartitions(next, &result)
        return ShareInitialization(groupId: id, epoch: epoch, starts: starts)
    }

    /// Returns the partitions of `topics`, or of all topics, that may have a state. The group has none of them from now on.
    mutating func beginDeletion(
        of topics: Set<Uuid>?, _ context: GroupContext, _ result: inout GroupResult
    ) -> [Uuid: Set<Int32>] {
        var gone = partitions.all
        let topicPartitions = { (id: Uuid) in Set(context.image.topics[id]?.partitions.keys ?? [:].keys) }
        // A former deletion may have ended half way.
        for id in partitions.deleting.keys { gone[id, default: []].formUnion(topicPartitions(id)) }
        if let topics { gone = gone.filter { topics.contains($0.key) } }
        var next = partitions
        for id in gone.keys {
            let name = next.initialized[id]?.name ?? next.initializing[id]?.name ?? next.deleting[id] ?? ""
            next.remove(id)
            next.deleting[id] = name
            // A member that joins meanwhile must not begin a state that is deleted afterwards.
            beginAttempt(id, topicPartitions(id), epoch: nil, context.moment)
        }
        emitPartitions(next, &result)
        return gone
    }

    mutating func endDeletion(of topics: Set<Uuid>, done: Set<Uuid>, _ result: inout GroupResult) {
        for id in topics { attempts[id] = nil }
        var next = partitions
        for id in done { next.deleting[id] = nil }
        emitPartitions(next, &result)
    }
}
