// Replaces a corrupt log when another replica leads the partition: the corrupt log is renamed and kept, and a new log
// is replicated from the leader. Without such a leader, the log stays closed until an operator runs `martlet log
// repair`.

package import Basics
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
        // ISR and the eligible leader replicas once it learns that the log is lost.
        guard partition.leader != .none, partition.leader != localId, !quarantined.logDirectory.health.isOffline,
            !quarantined.isMisplaced, !partition.inSync.contains(localId), !partition.eligibleLeaders.contains(localId),
            state.withLock({ $0.isRegistered && $0.replaced.insert(id).inserted })
        else { return false }
        // Keep in-flight work on the old log from touching the new log's files.
        quarantined.log?.retire()
        var random = RandomSourceGenerator(environment.random)
        let backupPath = try quarantined.logDirectory.renameStray(
            quarantined.logDirectory.directory(of: id), of: id, id: Uuid.random(using: &random))
        let checkpoints = quarantined.checkpoints
        let end = [checkpoints.fingerprints?[id]?.end, checkpoints.highWatermarks[id], checkpoints.previousEnd(of: id)]
            .compactMap(\.self)
            .reduce(Offset(1), max)
        state.withLock { state in
            state.quarantined[id] = nil
            state.preferredDirectories[id] = quarantined.logDirectory
            state.recovery.recordReplacement(of: id, topicId: quarantined.topicId, end: end)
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

    /// Whether the log of `id` replaced a corrupt log and has not caught up yet. Such a replica's offsets do not
    /// reflect the state of the partition.
    package func isRefillingReplacedLog(_ id: TopicPartition) -> Bool {
        state.withLock { $0.replaced.contains(id) && $0.recovery.isIncomplete(id) }
    }
}
