// Replaces a damaged log if another replica leads the partition: the log is renamed and kept, and a new one is filled
// from the leader. Without such a leader the log stays closed until somebody repairs it (`martlet log repair`).

package import Basics
import ClusterImage
import Environment
import Log
import Synchronization

extension LocalReplicas {
    /// Renames the damaged log of `id` so that a new one can replace it; returns false if it must stay. Does so once
    /// per partition and process, so that a disk that damages all its data is not filled with copies.
    func replaceDamaged(_ id: TopicPartition, failed: Failed, partition: PartitionImage) throws(StorageError) -> Bool {
        switch failed.reason {
        case .corrupt, .malformed: break
        case .file, .closed, .inBucket: return false
        }
        // An empty log must not replace the damaged one while an election may rely on this replica. The controller
        // removes it from both sets when it learns that the log is lost.
        guard partition.leader != .none, partition.leader != localId, !failed.logDirectory.health.isOffline,
            !failed.isMisplaced,
            !partition.inSync.contains(localId), !partition.eligibleLeaders.contains(localId),
            state.withLock({ $0.isRegistered && $0.replaced.insert(id).inserted })
        else { return false }
        // Work that the old log has begun must not touch the files of the new one.
        failed.log?.retire()
        var random = RandomSourceGenerator(environment.random)
        let kept = try failed.logDirectory.renameStray(
            failed.logDirectory.directory(of: id), of: id, id: Uuid.random(using: &random))
        let checkpoints = failed.checkpoints
        let end = [checkpoints.shapes?[id]?.end, checkpoints.highWatermarks[id], checkpoints.formerEnd(of: id)]
            .compactMap(\.self)
            .reduce(Offset(1), max)
        state.withLock { state in
            state.failed[id] = nil
            state.preferred[id] = failed.logDirectory
            state.recovery.recordReplacement(of: id, topicId: failed.topicId, end: end)
        }
        logger.warning(
            "log", message: "a damaged log is filled anew from its leader; check the kept copy and delete it yourself",
            fields: [
                ("partition", "\(id)"), ("leader", "\(partition.leader)"), ("kept", kept),
                ("reason", "\(failed.reason)"),
            ],
            bypassRateLimit: true)
        return true
    }

    /// Whether the log of `id` was damaged and replaced, and still lacks records. The offsets of such a replica say
    /// nothing about the partition.
    package func isRefilled(_ id: TopicPartition) -> Bool {
        state.withLock { $0.replaced.contains(id) && $0.recovery.isIncomplete(id) }
    }
}
