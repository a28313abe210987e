// The work of folder moves on directories and logs (KIP-113), on the pool: creates future replicas, lets them grow, and
// swaps each with its replica's log. `DirectoryMoves` decides when.
//
// A future replica is in `<topic>-<partition>.<32 digits>-future`. The swap holds the append lane of the replica and
// the maintenance lock of its log. Its order leaves one complete log at any time:
//
// 1. The copy is synced, its checkpoints are written, and it is marked as complete.
// 2. The former directory gets the name of a deleted one.
// 3. The copy's directory gets the name of the partition, and readers use it.
//
// A start that finds a complete copy and no log completes the swap, even if its metadata, which may be older, name
// another directory.

package import Basics
import ClusterImage
import Environment
package import KafkaProtocol
package import Log
package import Partitions
import Records
import Synchronization

/// A future replica: the growing copy of a replica in another log directory.
package struct FutureReplica: Sendable {
    package let log: PartitionLog
    package let logDirectory: LogDirectory
    /// The replica that it is a copy of.
    package let replica: Partition
}

/// Result of one step of a copy.
enum CopyStep: Sendable {
    /// `isWhole` says that the copy has all records that the log had when the step began. A log with steady appends
    /// always gets more.
    case copied(bytes: Int, isWhole: Bool)
    /// The move was cancelled, or the replica was deleted.
    case gone
    case failed(StorageError)
}

/// The storage operations of log directory moves. All methods may block.
package struct FutureReplicas: Sendable {
    /// Guarded by the lock of `LocalReplicas.state`, because a swap must update both atomically.
    struct State {
        /// A future replica is never in its replica's log directory. An entry is added only for a replica in service,
        /// and can briefly outlive it.
        fileprivate(set) var byPartition: [TopicPartition: FutureReplica] = [:]
    }

    fileprivate let local: LocalReplicas

    /// Bytes that a step copies; one batch may be larger.
    private static let stepBytes = 1 << 20
    /// Steps that ignore the quota while the replica's appends wait for the swap.
    private static let maxLastSteps = 16
    /// Limits the directories that are recorded for replicas that this node does not have yet.
    private static let maxPreferred = 10_000

    /// Begins the move of a replica to the log directory `path`; returns the error code for AlterReplicaLogDirs.
    package func beginMove(of id: TopicPartition, to path: String) -> ErrorCode {
        local.moveLock.withLock { _ in
            do throws(StorageError) {
                return try begin(id, path: path)
            } catch {
                local.logger.error(
                    "log", message: "cannot begin a folder move",
                    fields: [("partition", "\(id)"), ("reason", "\(error)")])
                return .kafkaStorageError
            }
        }
    }

    private func begin(_ id: TopicPartition, path: String) throws(StorageError) -> ErrorCode {
        var random = RandomSourceGenerator(local.environment.random)
        guard let name = LogDirectory.futureName(of: id, id: Uuid.random(using: &random)) else {
            return .invalidTopicException
        }
        guard let logDirectory = local.directories.first(where: { $0.path == path }) else {
            return local.unopened.contains(path) ? .kafkaStorageError : .logDirNotFound
        }
        let (known, future, isFailed) = local.state.withLock {
            ($0.replicas[id], $0.futures.byPartition[id], $0.failed[id] != nil)
        }
        guard !logDirectory.health.isOffline, !isFailed else { return .kafkaStorageError }
        guard !local.isCordoned(logDirectory) || known?.folder === logDirectory else {
            return .invalidReplicaAssignment
        }
        if let future {
            if future.logDirectory === logDirectory { return .none }
            dropFuture(of: id)
        }
        guard let known else {
            // If this node gets the replica later, it uses this directory.
            local.state.withLock { state in
                guard state.preferred[id] != nil || state.preferred.count < FutureReplicas.maxPreferred else { return }
                state.preferred[id] = logDirectory
            }
            return .replicaNotAvailable
        }
        guard known.folder !== logDirectory else { return .none }
        let log = known.partition.log
        let directory = logDirectory.path + "/" + name
        let copy: PartitionLog
        do throws(StorageError) {
            try logDirectory.createFuture(directory, topicId: known.partition.topicId)
            copy = try openFuture(
                id, in: directory, logDirectory: logDirectory, configuration: log.configuration,
                checkpoints: LogDirectory.Checkpoints(), at: log.startOffset)
        } catch {
            // Removes an incomplete copy, such as one on a full disk.
            if (try? logDirectory.fileSystem.attributes(directory)) != nil {
                remove(directory, of: id, logDirectory: logDirectory)
            }
            throw error
        }
        log.pauseCompaction(true)
        let isCurrent = local.state.withLock { state in
            guard state.replicas[id]?.partition === known.partition else { return false }
            precondition(state.futures.byPartition[id] == nil, "a replica has one future replica")
            state.futures.byPartition[id] = FutureReplica(
                log: copy, logDirectory: logDirectory, replica: known.partition)
            return true
        }
        guard isCurrent else {
            // The replica was deleted meanwhile.
            copy.retire()
            remove(directory, of: id, logDirectory: logDirectory)
            return .replicaNotAvailable
        }
        try local.writeCheckpoints(of: logDirectory)
        return .none
    }

    private func openFuture(
        _ id: TopicPartition, in directory: String, logDirectory: LogDirectory, configuration: LogConfiguration,
        checkpoints: LogDirectory.Checkpoints, at start: Offset = .zero
    ) throws(StorageError) -> PartitionLog {
        var loader = LogLoader(
            partition: id, directory: directory, fileSystem: logDirectory.fileSystem, configuration: configuration,
            isClean: false,
            recoveryPoint: checkpoints.recoveryPoints[id] ?? .zero, handles: local.handles)
        return try loader.load(startOffset: checkpoints.startOffsets[id] ?? start)
    }

    /// Partitions with a move in progress, sorted.
    package var moving: [TopicPartition] { local.state.withLock { $0.futures.byPartition.keys.sorted() } }

    /// Returns the future replica of `id` and its directory id.
    package func future(of id: TopicPartition) -> (future: FutureReplica, directory: Uuid)? {
        guard let future = local.state.withLock({ $0.futures.byPartition[id] }),
            let index = local.directories.firstIndex(where: { $0 === future.logDirectory })
        else { return nil }
        return (future, local.directoryIds[index])
    }

    /// Ends a move without a swap and removes the copy. The copy stays if the original is in an offline directory.
    func dropFuture(of id: TopicPartition) {
        guard let future = local.state.withLock({ $0.futures.byPartition.removeValue(forKey: id) }) else { return }
        future.log.retire()
        future.replica.log.pauseCompaction(false)
        if !future.replica.directory.isOffline {
            remove(future.log.directory, of: id, logDirectory: future.logDirectory)
        }
    }

    func remove(_ directory: String, of id: TopicPartition, logDirectory: LogDirectory) {
        guard !logDirectory.health.isOffline else { return }
        do throws(StorageError) {
            var random = RandomSourceGenerator(local.environment.random)
            local.maintenance.remove(
                directory: try logDirectory.retire(directory, of: id, id: Uuid.random(using: &random)), after: .zero)
        } catch {
            local.logger.error(
                "log", message: "cannot remove the copy of an ended folder move",
                fields: [("partition", "\(id)"), ("reason", "\(error)")])
        }
    }

    // MARK: Copying

    /// Copies the next batches.
    func copy(_ id: TopicPartition) -> CopyStep {
        guard let future = current(id) else { return .gone }
        do throws(StorageError) {
            let step = try copy(future)
            return current(id)?.log === future.log ? step : .gone
        } catch {
            // A move that was ended meanwhile has renamed the directory.
            return current(id)?.log === future.log ? .failed(error) : .gone
        }
    }

    /// Returns the future replica if its replica is in service and both log directories are online.
    private func current(_ id: TopicPartition) -> FutureReplica? {
        local.state.withLock { state in
            guard !state.isClosed, let future = state.futures.byPartition[id], let known = state.replicas[id],
                known.partition === future.replica, !known.folder.health.isOffline,
                !future.logDirectory.health.isOffline
            else { return nil }
            precondition(
                known.folder !== future.logDirectory, "a future replica is in another log directory than its replica")
            return future
        }
    }

    private func copy(_ future: FutureReplica) throws(StorageError) -> CopyStep {
        let source = future.replica.log
        let target = future.log
        target.configuration = source.configuration
        if try future.replica.align(target) { try local.writeCheckpoints(of: future.logDirectory) }
        let end = source.endOffset
        let batches: [RecordBatch]
        do throws(StorageError) {
            batches = try source.batches(from: target.endOffset, maxCount: FutureReplicas.stepBytes)
        } catch .inBucket {
            // The next step begins the copy anew.
            return .copied(bytes: 0, isWhole: false)
        }
        guard let first = batches.first else {
            target.advanceStart(to: source.startOffset)
            return .copied(bytes: 0, isWhole: true)
        }
        // The log may have been truncated after the read, so the copy is truncated to it before the append.
        if try future.replica.align(target) {
            try local.writeCheckpoints(of: future.logDirectory)
            return .copied(bytes: 0, isWhole: false)
        }
        let bytes = batches.reduce(0) { $0 + $1.header.byteCount }
        guard future.logDirectory.health.reserveSpace(bytes) else {
            throw .file(FileError(.noSpace, operation: "append", path: future.logDirectory.path))
        }
        // The log start offset can lie inside a batch.
        if target.startOffset == target.endOffset, first.header.baseOffset < target.endOffset {
            try target.truncateFully(startingAt: first.header.baseOffset)
            try local.writeCheckpoints(of: future.logDirectory)
        }
        try append(batches, to: target)
        target.advanceStart(to: source.startOffset)
        return .copied(bytes: bytes, isWhole: target.endOffset >= end)
    }

    private func append(_ batches: [RecordBatch], to log: PartitionLog) throws(StorageError) {
        var plan = log.planReplicated(batches, at: local.environment.clock.now)
        do throws(StorageError) {
            try log.write(&plan)
        } catch {
            log.rollBack(plan)
            throw error
        }
        log.publish(plan)
        // A start after a crash need not check sealed segments that are synced.
        if plan.rolls { try log.syncSealed() }
    }

    // MARK: Swap

    /// Syncs the copy before the swap, so that the replica's appends wait only shortly.
    func prepareChange(of id: TopicPartition) throws(StorageError) { try current(id)?.log.sync() }

    /// Replaces the replica's log by `copy`. Returns the health of the new log directory, or nil if the copy is too far
    /// behind. Runs in the append lane of the replica.
    func swapLog(of id: TopicPartition, with copy: PartitionLog) throws(StorageError) -> DirectoryHealth? {
        try local.moveLock.withLock { _ throws(StorageError) in try swapLogLocked(id, copy: copy) }
    }

    private func swapLogLocked(_ id: TopicPartition, copy: PartitionLog) throws(StorageError) -> DirectoryHealth? {
        guard let future = current(id), future.log === copy,
            let previous = local.state.withLock({ $0.replicas[id]?.folder })
        else {
            return nil
        }
        let log = future.replica.log
        // The log may have grown since the copy caught up.
        for _ in 0..<FutureReplicas.maxLastSteps where copy.endOffset != log.endOffset { _ = try self.copy(future) }
        guard copy.endOffset == log.endOffset, !log.needsBucketCheck else { return nil }
        if try future.replica.align(copy) {
            try local.writeCheckpoints(of: future.logDirectory)
            return nil
        }
        copy.advanceStart(to: log.startOffset)
        try copy.close()
        try local.writeCheckpoints(of: future.logDirectory)
        try future.logDirectory.markComplete(copy.directory)
        var retired = ""
        do throws(StorageError) {
            try exchange(id, from: previous, to: future, retired: &retired)
        } catch {
            // If the former log directory has failed, the next start completes the swap.
            if !previous.health.isOffline { try future.logDirectory.unmark(copy.directory) }
            throw error
        }
        local.maintenance.remove(directory: retired, after: log.configuration.fileDeleteDelay)
        local.forgetCheckpoints()
        local.logger.info(
            "log", message: "moved a replica to another log directory",
            fields: [("partition", "\(id)"), ("from", previous.path), ("to", future.logDirectory.path)])
        return future.logDirectory.health
    }

    /// Swaps the directories. `retired` gets the new name of the former one.
    private func exchange(
        _ id: TopicPartition, from previous: LogDirectory, to future: FutureReplica, retired: inout String
    ) throws(StorageError) {
        try future.replica.log.move { () throws(StorageError) in
            retired = try self.rename(id, from: previous, to: future)
            let moved = try self.reopened(id, future: future, previous: previous, retired: retired)
            // The reopened log replaces this one.
            future.log.retire()
            // The log's maintenance lock is still held, so that `closeLogs` finds each log in one directory.
            local.state.withLock { state in
                state.futures.byPartition[id] = nil
                state.replicas[id]?.folder = future.logDirectory
            }
            return moved
        }
    }

    /// Gives the former directory the name of a deleted one, which it returns, and the copy's directory the name of the
    /// partition.
    private func rename(
        _ id: TopicPartition, from previous: LogDirectory, to future: FutureReplica
    ) throws(StorageError) -> String {
        var random = RandomSourceGenerator(local.environment.random)
        let retired = try previous.retire(id, id: Uuid.random(using: &random))
        do throws(StorageError) {
            try future.logDirectory.rename(future.log.directory, to: future.logDirectory.directory(of: id))
        } catch {
            try restoreDirectory(id, previous: previous, retired: retired)
            throw error
        }
        return retired
    }

    private func reopened(
        _ id: TopicPartition, future: FutureReplica, previous: LogDirectory, retired: String
    ) throws(StorageError) -> PartitionLog {
        let directory = future.logDirectory.directory(of: id)
        var loader = LogLoader(
            partition: id, directory: directory, fileSystem: future.logDirectory.fileSystem,
            configuration: future.log.configuration,
            isClean: true, recoveryPoint: future.log.endOffset, handles: local.handles)
        do throws(StorageError) {
            try future.logDirectory.unmark(directory)
            let copy = try loader.load(startOffset: future.log.startOffset)
            guard copy.endOffset == future.log.endOffset else {
                throw StorageError.corrupt(
                    path: directory, position: 0,
                    reason: "the copy was closed at \(future.log.endOffset) and ends at \(copy.endOffset)")
            }
            return copy
        } catch {
            // The next start must not find two logs of the partition.
            try takingOfflineOnError(previous) { () throws(StorageError) in
                try future.logDirectory.rename(directory, to: future.log.directory)
            }
            try restoreDirectory(id, previous: previous, retired: retired)
            throw error
        }
    }

    /// Gives the former directory its name again.
    private func restoreDirectory(_ id: TopicPartition, previous: LogDirectory, retired: String) throws(StorageError) {
        try takingOfflineOnError(previous) { () throws(StorageError) in
            try previous.rename(retired, to: previous.directory(of: id))
        }
    }

    /// Runs `body`, and takes the former log directory offline if it fails: the partition's name belongs to the copy
    /// then, so nothing may be appended to the former log.
    private func takingOfflineOnError(_ previous: LogDirectory, body: () throws(StorageError) -> Void)
        throws(StorageError)
    {
        do throws(StorageError) {
            try body()
        } catch {
            previous.health.fail(error)
            throw error
        }
    }

    // MARK: Start

    /// Continues the moves that were in progress at the last stop, and completes swaps that had begun. Removes unusable
    /// copies.
    func resumeMoves(_ image: ClusterImage) throws(StorageError) {
        for logDirectory in local.directories {
            try local.takingOfflineAtStart(logDirectory) { () throws(StorageError) in
                let found = try logDirectory.listing().futures
                guard !found.isEmpty else { return }
                let checkpoints = try logDirectory.readCheckpoints { image.topic(named: $0)?.id }
                for (id, directory) in found {
                    try self.resume(
                        id, directory: directory, logDirectory: logDirectory, image: image, checkpoints: checkpoints)
                }
            }
        }
    }

    private func resume(
        _ id: TopicPartition, directory: String, logDirectory: LogDirectory, image: ClusterImage,
        checkpoints: LogDirectory.Checkpoints
    ) throws(StorageError) {
        // A crash has interrupted its creation.
        guard let topicId = try logDirectory.topicId(in: directory) else {
            return remove(directory, of: id, logDirectory: logDirectory)
        }
        guard let topic = image.topic(named: id.topic), topic.id == topicId,
            topic.partitions[id.partition]?.replicas.contains(local.localId) ?? false
        else {
            return local.logger.warning(
                "log",
                message:
                    "ignored the copy of a folder move: the cluster has no such replica here; delete the directory yourself",
                fields: [("folder", directory)])
        }
        let configuration = local.configuration(of: topic, image: image)
        if let known = local.state.withLock({ $0.replicas[id] }) {
            return try resume(
                id, directory: directory, logDirectory: logDirectory, known: known,
                configuration: LogConfiguration(configuration, of: id, topicId: topic.id), checkpoints: checkpoints)
        }
        guard try logDirectory.isComplete(directory), local.state.withLock({ $0.failed[id] == nil }) else {
            return local.logger.warning(
                "log",
                message:
                    "ignored the copy of a folder move: it is incomplete and its log is missing; delete the directory yourself",
                fields: [("folder", directory)])
        }
        try logDirectory.rename(directory, to: logDirectory.directory(of: id))
        try logDirectory.unmark(logDirectory.directory(of: id))
        local.load(id, image: image, directory: logDirectory, checkpoints: checkpoints, configuration: configuration)
        local.logger.warning(
            "log", message: "completed a folder move that the last stop had interrupted",
            fields: [("partition", "\(id)"), ("to", logDirectory.path)])
    }

    /// Continues a copy whose original log is on this node.
    private func resume(
        _ id: TopicPartition, directory: String, logDirectory: LogDirectory,
        known: (partition: Partition, folder: LogDirectory),
        configuration: LogConfiguration, checkpoints: LogDirectory.Checkpoints
    ) throws(StorageError) {
        guard known.folder !== logDirectory, local.state.withLock({ $0.futures.byPartition[id] == nil }) else {
            return remove(directory, of: id, logDirectory: logDirectory)
        }
        do throws(StorageError) {
            try logDirectory.unmark(directory)
            let copy = try openFuture(
                id, in: directory, logDirectory: logDirectory, configuration: configuration, checkpoints: checkpoints)
            known.partition.log.pauseCompaction(true)
            local.state.withLock {
                $0.futures.byPartition[id] = FutureReplica(
                    log: copy, logDirectory: logDirectory, replica: known.partition)
            }
        } catch {
            if case .file = error { throw error }
            // The original log is intact, and a client can request the move again.
            local.logger.error(
                "log", message: "removed a damaged copy and cancelled its folder move",
                fields: [("partition", "\(id)"), ("reason", "\(error)")])
            remove(directory, of: id, logDirectory: logDirectory)
        }
    }
}

extension LocalReplicas {
    package var futures: FutureReplicas { FutureReplicas(local: self) }
}
