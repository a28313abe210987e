// AlterShareGroupOffsets and DeleteShareGroupOffsets in a share group without members.
//
// The offsets are part of the share-partition state, which the share coordinator stores. These methods only record the
// group's intent and return the work for `ShareStateInitializer`. `partitions` tracks which partitions have state, and
// `beginAttempt` temporarily stops heartbeats from initializing them.

import Basics
import ClusterImage
import CoordinatorKit

extension ShareGroup {
    /// Begins resetting the start offsets of partitions; a nil offset leaves the choice to `share.auto.offset.reset`.
    /// Bumps the epoch to fence partition leaders that hold the old state.
    mutating func alterOffsets(
        _ startOffsets: [Uuid: [Int32: Int64?]], context: GroupContext, result: inout GroupResult
    ) -> ShareInitialization {
        emitEpoch(nextEpoch, hash: metadataHash, result: &result)
        var next = partitions
        for (id, partitions) in startOffsets {
            guard let topic = context.image.topics[id] else { continue }
            // Only partitions without state are new to the group. Register all partitions of an unknown topic together;
            // otherwise the rest would later look like added partitions and start at their first record.
            let others = Set(topic.partitions.keys).subtracting(partitions.keys)
            _ = next.markInitializing(topic, besides: next.containsTopic(id) ? others : [])
            // Prevent a concurrently joining member from initializing them at other offsets.
            beginAttempt(id, partitions: partitions.keys, epoch: epoch, moment: context.moment)
        }
        emitPartitions(next, result: &result)
        return ShareInitialization(groupId: id, epoch: epoch, startOffsets: startOffsets)
    }

    /// Marks `topics` (all if nil) as being deleted, and returns their partitions that may have state.
    mutating func beginDeletion(
        of topics: Set<Uuid>?, context: GroupContext, result: inout GroupResult
    ) -> [Uuid: Set<Int32>] {
        var toDelete = partitions.all
        let topicPartitions = { (id: Uuid) in Set(context.image.topics[id]?.partitions.keys ?? [:].keys) }
        // An earlier deletion may have been interrupted.
        for id in partitions.deleting.keys { toDelete[id, default: []].formUnion(topicPartitions(id)) }
        if let topics { toDelete = toDelete.filter { topics.contains($0.key) } }
        var next = partitions
        for id in toDelete.keys {
            let name = next.initialized[id]?.name ?? next.initializing[id]?.name ?? next.deleting[id] ?? ""
            next.remove(id)
            next.deleting[id] = name
            // Prevent a concurrently joining member from initializing state that is about to be deleted.
            beginAttempt(id, partitions: topicPartitions(id), epoch: nil, moment: context.moment)
        }
        emitPartitions(next, result: &result)
        return toDelete
    }

    /// Ends the deletion attempt for `topics`. Those not in `succeeded` stay marked as being deleted.
    mutating func endDeletion(of topics: Set<Uuid>, succeeded: Set<Uuid>, result: inout GroupResult) {
        for id in topics { attempts[id] = nil }
        var next = partitions
        for id in succeeded { next.deleting[id] = nil }
        emitPartitions(next, result: &result)
    }
}
