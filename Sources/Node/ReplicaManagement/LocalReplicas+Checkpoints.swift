// Writes the checkpoints of the log directories: recovery points, high watermarks, log start offsets and compacted
// offsets.

import Basics
import Environment
package import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// Writes the checkpoints of all log directories that are online.
    package func writeCheckpoints() throws(StorageError) {
        guard state.withLock({ !$0.isClosed }) else { return }
        let believedTime = maintenance.timeIfDoubted()
        try eachOnline { directory throws(StorageError) in
            try directory.write(believing: believedTime) { self.checkpoints(of: directory) }
        }
    }

    /// Writes the checkpoints of the directory that has the metadata log.
    package func writeMetadataCheckpoints() throws(StorageError) {
        for directory in directories where holdsMetadata(directory) { try writeCheckpoints(of: directory) }
    }

    /// Writes the checkpoints within a second, once for many calls. Called after sealed segments are synced: damage
    /// below a recorded recovery point is not taken for the torn end of a log.
    func checkpointSoon() {
        guard !isCheckpointDue.exchange(true, ordering: .relaxed) else { return }
        let loop = environment.loops[0]
        let pool = environment.pool
        loop.post { [weak self] in
            _ = loop.schedule(at: loop.now + .seconds(1)) { [weak self] in
                pool.run { [weak self] in self?.writeDueCheckpoints() }
            }
        }
    }

    /// Syncs the sealed segments of `logs` on the pool, which raises their recovery points.
    func syncSealed(_ logs: [PartitionLog]) {
        environment.pool.run { [logger, weak self] in
            for log in logs {
                do throws(StorageError) {
                    try log.syncSealed()
                } catch {
                    logger.error(
                        "log", message: "cannot sync sealed segments",
                        fields: [("partition", "\(log.partition)"), ("reason", "\(error)")])
                }
            }
            self?.checkpointSoon()
        }
    }

    private func writeDueCheckpoints() {
        isCheckpointDue.store(false, ordering: .relaxed)
        tryWritingCheckpoints()
    }

    /// Writes the checkpoints and logs a failure; returns whether it succeeded.
    @discardableResult
    func tryWritingCheckpoints() -> Bool {
        do throws(StorageError) {
            try writeCheckpoints()
            return true
        } catch {
            logger.error(
                "log", message: "cannot write the checkpoints of the log directories; trying again later",
                fields: [("reason", "\(error)")])
            return false
        }
    }

    /// Writes the checkpoints of one log directory.
    func writeCheckpoints(of directory: LogDirectory) throws(StorageError) {
        guard state.withLock({ !$0.isClosed }) else { return }
        try directory.write(believing: maintenance.timeIfDoubted()) { checkpoints(of: directory) }
    }

    /// Writes the offsets below which the logs of each directory are compacted.
    func writeCleaned() throws(StorageError) {
        try eachOnline { directory throws(StorageError) in try self.writeCleaned(of: directory) }
    }

    func writeCleaned(of directory: LogDirectory) throws(StorageError) {
        try directory.writeCleaned {
            let (replicas, failed) = state.withLock { ($0.replicas, $0.failed) }
            var offsets: [TopicPartition: Offset] = [:]
            var topicIds: [String: Uuid] = [:]
            for (id, entry) in replicas where entry.folder === directory {
                offsets[id] = entry.partition.log.compaction.cleaned
                topicIds[id.topic] = entry.partition.topicId
            }
            for (id, entry) in failed where entry.logDirectory === directory {
                offsets[id] = entry.checkpoints.cleanedOffsets[id]
                topicIds[id.topic] = entry.topicId
            }
            return OffsetCheckpoint(offsets, topicIds: topicIds)
        }
    }

    /// Writes the checkpoints after the log of `id` was truncated or filled, before anything else is appended to it.
    func writeCheckpoints(ofLog id: TopicPartition) throws(StorageError) {
        guard let directory = state.withLock({ $0.replicas[id]?.folder }) else { return }
        try writeCheckpoints(of: directory)
        try writeCleaned()
    }

    /// Returns the directory id of `replica`; zero if it is not known.
    func directoryId(of replica: Partition?) -> Uuid {
        guard let replica, let index = directories.firstIndex(where: { $0.health === replica.directory }) else {
            return .zero
        }
        return directoryIds[index]
    }

    private func checkpoints(of directory: LogDirectory) -> LogDirectory.Checkpoints {
        let (replicas, failed, futures) = state.withLock { ($0.replicas, $0.failed, $0.futures.byPartition) }
        var checkpoints = LogDirectory.Checkpoints()
        if metadata.directory == directory.directory(of: metadata.partition) {
            checkpoints.recoveryPoints[metadata.partition] = metadata.recoveryPoint
        }
        for (id, entry) in replicas where entry.folder === directory {
            let log = entry.partition.log
            // The log start offset is read first: read after the high watermark it could be above, which counts as
            // damage.
            let view = log.view
            checkpoints.topicIds[id.topic] = entry.partition.topicId
            checkpoints.recoveryPoints[id] = log.recoveryPoint
            checkpoints.highWatermarks[id] = entry.partition.highWatermark
            if view.startOffset > view.segments[0].base || log.configuration.remoteId != nil || view.reachesBucket {
                checkpoints.startOffsets[id] = view.startOffset
            }
        }
        // Future replicas are in another directory than their replicas.
        for (id, future) in futures where future.logDirectory === directory {
            let view = future.log.view
            checkpoints.topicIds[id.topic] = future.replica.topicId
            checkpoints.recoveryPoints[id] = future.log.recoveryPoint
            checkpoints.highWatermarks[id] = min(future.replica.highWatermark, view.end)
            checkpoints.startOffsets[id] = view.startOffset
        }
        for (id, entry) in failed where entry.logDirectory === directory {
            checkpoints.topicIds[id.topic] = entry.topicId
            checkpoints.recoveryPoints[id] = entry.checkpoints.formerEnds[id]
            checkpoints.highWatermarks[id] = entry.checkpoints.highWatermarks[id]
            checkpoints.startOffsets[id] = entry.checkpoints.startOffsets[id]
        }
        return checkpoints
    }
}
