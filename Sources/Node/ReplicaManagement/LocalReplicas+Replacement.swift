// Replaces a corrupt log when another replica leads the partition: the corrupt log is renamed and kept, and a new log
// is replicated from the leader. Without such a leader, the log stays closed until an operator runs `martlet log
// repair`.

import Basics
import ClusterImage
import Environment
import Log
import Synchronization

extension LocalReplicas {
    /// Moves the corrupt log of `id` aside so that the caller can create an empty one. The new log is recorded as
    /// missing all offsets up to the old log's highest known end, and at least one. Returns false if the log must stay
    /// in place, for example because it is misplaced, that is, holds another partition's records.
    ///
    /// This happens at most once per partition per process, so that a faulty disk does not fill up with corrupt copies.
    func replaceCorruptLog(_ id: TopicPartition, quarantined: QuarantinedLog, partition: PartitionImage)
        throws(StorageError) -> Bool
    {
        switch quarantined.reason {
        case .corrupt, .malformed: break
        case .file, .closed, .notDownloaded: return false
        }
        // Don't substitute an empty log while this replica could still be elected. The controller removes it from the
        // ISR and the eligible leader replicas once it learns that the log is lost. A recovering leader may yet need
        // the records that a repair would save.
        guard partition.leader != .none, !partition.isRecovering, !partition.isElectable(localId),
            !quarantined.logDirectory.health.isOffline, !quarantined.isMisplaced,
            state.withLock({ $0.isRegistered && $0.replaced.insert(id).inserted })
        else { return false }
        // Keep in-flight work on the old log from touching the new log's files.
        quarantined.log?.retire()
        Coverage.mark("repair: replace a corrupt log")
        var random = RandomSourceGenerator(environment.random)
        let backupPath = try quarantined.logDirectory.renameStray(
            quarantined.logDirectory.directory(of: id), of: id, id: Uuid.random(using: &random))
        let checkpoints = quarantined.history.checkpoints
        let end = [checkpoints.fingerprints?[id]?.end, checkpoints.highWatermarks[id], checkpoints.previousEnd(of: id)]
            .compactMap(\.self)
            .reduce(Offset(1), max)
        state.withLock { state in
            state.quarantined[id] = nil
            state.preferredDirectories[id] = quarantined.logDirectory
            let key = TopicIdPartition(quarantined.topicId, partition: id.partition)
            state.recovery.missing[key] = MissingRecords([.zero..<end]).map { (id, $0) }
        }
        logger.warning(
            "log",
            message:
                "replacing a damaged log by replicating from the leader; inspect the saved copy and delete it manually",
            fields: [
                ("partition", "\(id)"), ("leader", "\(partition.leader)"), ("kept", backupPath),
                ("reason", "\(quarantined.reason)"),
            ],
            bypassRateLimit: true)
        return true
    }
}
