// Log retention and delayed file deletion. All logs are checked every `log.retention.check.interval.ms`. Deleted files
// and directories are renamed first and removed after a delay, or within seconds if their log directory is low on
// space. All blocking work runs on the log directory's maintenance queue (`DirectoryWork`).

package import Basics
import Configuration
import Environment
import Log
import MetadataService
import Partitions
import Synchronization

/// A renamed file or directory that is scheduled for deletion.
private struct PendingFileRemoval {
    var path: String
    var isDirectory: Bool
    var due: Instant
    /// The owning log's file system, which rejects the deletion if the path now belongs to another log.
    var files: any FileSystem
}

/// Holds the retention clock and the list of files awaiting deletion.
package final class LogMaintenance: Sendable {
    private struct State {
        var clock = RetentionClock()
        var wasJumpSuspected = false
        var removals: [PendingFileRemoval] = []
    }

    private let environment: Environment
    private let logger: Logger
    private let state: Mutex<State>

    /// `lastAlive` is the last time the node is known to have been running, or nil on its first startup.
    init(environment: Environment, logger: Logger, lastAlive: Timestamp?) {
        self.environment = environment
        self.logger = logger
        var first = State()
        if let lastAlive { first.clock = RetentionClock(lastAlive: lastAlive, monotonic: environment.clock.now) }
        state = Mutex(first)
    }

    /// Returns the current time for retention and other expiry. A sudden forward jump of the wall clock is ignored for
    /// an hour, so that a wrong clock does not delete records at once.
    package func time() -> Timestamp {
        let (time, isNewJump) = state.withLock { state in
            let time = state.clock.read(wall: environment.clock.wallClock, monotonic: environment.clock.now)
            defer { state.wasJumpSuspected = state.clock.isJumpSuspected }
            return (time, state.clock.isJumpSuspected && !state.wasJumpSuspected)
        }
        if isNewJump {
            logger.warning(
                "log",
                message:
                    """
                    the wall clock has jumped ahead: retention and delayed delivery will ignore the jump for an \
                    hour; check the system clock
                    """,
                fields: [("wall", "\(environment.clock.wallClock)"), ("expected", "\(time)")])
        }
        return time
    }

    /// Returns `time()` while a wall clock jump is being ignored, and nil otherwise.
    func timeIfJumpSuspected() -> Timestamp? {
        let time = time()
        return state.withLock { $0.clock.isJumpSuspected } ? time : nil
    }

    // MARK: Removals

    /// Schedules renamed files for deletion after `delay`, through the file system of their log. `removeExpired`
    /// deletes them.
    func scheduleRemoval(files: [String], through fileSystem: any FileSystem, after delay: Duration) {
        let due = environment.clock.now + delay
        state.withLock { state in
            state.removals += files.map {
                PendingFileRemoval(path: $0, isDirectory: false, due: due, files: fileSystem)
            }
        }
    }

    /// Schedules a renamed directory and its files for deletion after `delay`.
    func scheduleRemoval(directory: String, after delay: Duration) {
        let due = environment.clock.now + delay
        let removal = PendingFileRemoval(path: directory, isDirectory: true, due: due, files: environment.fileSystem)
        state.withLock { $0.removals.append(removal) }
    }

    /// Returns a predicate that is true for a removal in `directory` if its delay has elapsed or the directory is low on
    /// space. Deleting early is safe, because any reader of a renamed file already has it open.
    private func makeExpiryPredicate(for directory: DirectoryHealth) -> (PendingFileRemoval) -> Bool {
        let now = environment.clock.now
        let isLowOnSpace = directory.isLowOnSpace
        let prefix = directory.path + "/"
        return { removal in (isLowOnSpace || removal.due <= now) && removal.path.hasPrefix(prefix) }
    }

    /// Whether a removal in `directory` is due.
    func hasExpiredRemovals(in directory: DirectoryHealth) -> Bool {
        let isDue = makeExpiryPredicate(for: directory)
        return state.withLock { $0.removals.contains(where: isDue) }
    }

    /// Deletes the files and directories in `directory` that are due. Runs on the thread pool.
    func removeExpired(in directory: DirectoryHealth) {
        let isDue = makeExpiryPredicate(for: directory)
        let due = state.withLock { state in
            let due = state.removals.filter(isDue)
            state.removals.removeAll(where: isDue)
            return due
        }
        for removal in due {
            do throws(FileError) {
                try remove(removal)
            } catch  where error.kind == .notFound || error.kind == .closed || error.kind == .offline {
                // The directory was renamed or deleted meanwhile, or its log directory is offline.
            } catch {
                logger.error(
                    "log", message: "cannot delete a file that is marked as deleted",
                    fields: [("path", removal.path), ("reason", "\(error)")])
            }
        }
    }

    private func remove(_ removal: PendingFileRemoval) throws(FileError) {
        if removal.isDirectory {
            for entry in try removal.files.entries(removal.path) {
                try removal.files.remove(removal.path + "/" + entry.name)
            }
        }
        try removal.files.remove(removal.path)
    }
}

extension LocalReplicas {
    /// Deletes expired segments from the logs in `directory`. Runs on the thread pool. Appends that queue up during a
    /// segment roll resume on `loop`.
    func applyRetention(in directory: LogDirectory, appendingOn loop: any EventLoop) {
        work(in: directory.health).passLock.withLock { _ in
            applyRetention(to: replicas(in: directory), in: directory, loop: loop)
        }
    }

    /// Compares the leader epochs of the newly opened logs in `directory` with their batches. Runs on the thread pool.
    func confirmEpochs(in directory: LogDirectory) {
        for replica in replicas(in: directory) {
            let isRebuilt = maintainLog(
                "cannot check a log's leader epochs", id: replica.id, body: replica.log.confirmEpochs)
            guard isRebuilt == true else { continue }
            logger.warning(
                "log", message: "rebuilt a leader epoch checkpoint that contradicted the batches",
                fields: [("partition", "\(replica.id)")])
        }
    }

    /// Applies retention early to the logs in `directory` that still store records below their start offset. Does
    /// nothing if a retention check is running.
    func freeDeletedSpace(in directory: LogDirectory, appendingOn loop: any EventLoop) {
        _ = work(in: directory.health).passLock.withLockIfAvailable { _ in
            let deleted = replicas(in: directory).filter { replica in
                let view = replica.log.view
                return view.startOffset > view.segments[0].base
            }
            applyRetention(to: deleted, in: directory, loop: loop)
        }
    }

    /// The replicas in `directory`, sorted.
    func replicas(in directory: LogDirectory) -> [Partition] {
        allReplicas { $0.directory === directory.health }.map(\.partition)
    }

    private func applyRetention(to replicas: [Partition], in directory: LogDirectory, loop: any EventLoop) {
        let now = maintenance.time()
        let trimmed = replicas.filter { replica in
            maintainLog("cannot check a log for old segments", id: replica.id) { () throws(StorageError) in
                try advanceStartForRetention(of: replica, now: now, loop: loop)
            } == true
        }
        if !trimmed.isEmpty { removeSegments(of: trimmed, in: directory) }
    }

    /// Syncs the sealed segments that a crash left unsynced. Until they are synced, their files stay open and every
    /// startup has to scan them.
    func syncSealedSegments() {
        for directory in directories {
            let logs = replicas(in: directory).map(\.log).filter(\.hasUnsyncedSealed)
            if !logs.isEmpty { syncSealed(logs, in: directory.health) }
        }
    }

    /// Checkpoints the log start offsets, then deletes the segments below them. `areConsumed` indicates consumed queue
    /// records, whose files are deleted without delay and without logging.
    func removeSegments(of trimmed: [Partition], in directory: LogDirectory, areConsumed: Bool = false) {
        do {
            try writeCheckpoints(of: directory, freeingSpaceIn: trimmed)
        } catch {
            return logger.error(
                "log", message: "cannot write a log directory's checkpoints; keeping its old segments",
                fields: [("folder", directory.path), ("reason", "\(error)")])
        }
        for partition in trimmed {
            _ = logFailure("cannot delete old segments", id: partition.id) { () throws(StorageError) in
                let log = partition.log
                let files = log.fileSystem
                let paths = try log.removeBelowStart()
                self.maintenance.scheduleRemoval(
                    files: paths, through: files, after: areConsumed ? .zero : log.configuration.fileDeleteDelay)
                guard !areConsumed else { return }
                let start = log.startOffset
                self.logger.info(
                    "log", message: "deleted old segments",
                    fields: [("partition", "\(partition.id)"), ("start", "\(start)")])
            }
        }
    }

    /// Writes the checkpoints even if the disk has no free block, provided that the indexes of the deleted segments of
    /// `trimmed` are large enough.
    private func writeCheckpoints(of directory: LogDirectory, freeingSpaceIn trimmed: [Partition]) throws(StorageError)
    {
        do throws(StorageError) {
            try writeCheckpoints(of: directory)
        } catch .file(let error) where error.kind == .noSpace {
            Coverage.mark("log: delete indexes to make space for a checkpoint")
            for partition in trimmed {
                _ = logFailure("cannot delete the indexes of old segments", id: partition.id) {
                    () throws(StorageError) in
                    try partition.log.discardIndexesBelowStart()
                }
            }
            try writeCheckpoints(of: directory)
        }
    }

    /// Advances the log start offset according to the retention policy. Returns whether any segment can be deleted.
    private func advanceStartForRetention(
        of partition: Partition, now: Timestamp, loop: any EventLoop
    ) throws(StorageError) -> Bool {
        defer { partition.announceStartOffset() }
        let log = partition.log
        guard var expiry = try log.expiry(now: now, highWatermark: partition.highWatermark) else { return false }
        do throws(StorageError) {
            if expiry.includesActive, try !partition.rollIfIdle(appendingOn: loop) {
                // The active segment is being appended to, so only earlier segments can be deleted.
                expiry.startOffset = min(expiry.startOffset, log.view.active.base)
            }
            // Sync first, so that the durable end of the log is never below the new start offset.
            try log.sync()
        } catch .file(let error) where error.kind == .noSpace {
            // Deleting the segments that are synced already makes room for the next attempt.
            expiry.startOffset = min(expiry.startOffset, log.recoveryPoint, log.view.active.base)
            guard expiry.startOffset > log.localStartOffset else { throw .file(error) }
        }
        return try log.advanceStart(for: expiry)
    }

    /// Like `logFailure`, for a periodic pass. Skips a log that is being swapped to another log directory, because that
    /// disk may hang.
    func maintainLog<Result>(_ message: String, id: TopicPartition, body: () throws(StorageError) -> Result) -> Result?
    {
        moveLocks.isLocked(id) ? nil : logFailure(message, id: id, body: body)
    }

    /// Returns the result of `body`, or nil if it throws. The error is logged unless the log was simply closed.
    func logFailure<Result>(
        _ message: String, id: TopicPartition, body: () throws(StorageError) -> Result
    ) -> Result? {
        do {
            return try body()
        } catch .closed {
            return nil
        } catch {
            logger.error("log", message: message, fields: [("partition", "\(id)"), ("reason", "\(error)")])
            return nil
        }
    }
}

extension ReplicaService {
    /// Starts compaction, retention and file cleanup. Called on the controller loop once the node is serving.
    func startMaintenance() {
        let configuration = node.configuration
        CompactionDriver(service: self, loop: node.controllerLoop).start()
        let interval = Duration.milliseconds(configuration[BrokerKeys.logRetentionCheckIntervalMs])
        // Run the first check early, in case the node restarts more often than the interval.
        let firstDelay = min(interval, .milliseconds(configuration[BrokerKeys.logInitialTaskDelayMs]))
        for directory in local.directories {
            local.work(in: directory.health).maintenance.run { self.local.confirmEpochs(in: directory) }
            scheduleRetention(in: directory, after: firstDelay, every: interval)
            scheduleRecoveryCheckpoints(RecoveryCheckpointer(directory), of: directory)
        }
        let reclaimers = local.directories.map { QueueReclaimer(service: self, directory: $0.health) }
        node.every(.seconds(1)) {
            for queue in self.local.syncs { queue.retryFailed() }
            for directory in self.local.directories {
                directory.writeback?.trickle()
                // These tasks would pile up behind a hung one.
                if !directory.health.isStalled { self.startDeletions(in: directory) }
            }
            guard !self.local.activeQueues.isEmpty else { return }
            for reclaimer in reclaimers { reclaimer.startRound() }
        }
        node.every(.seconds(60)) {
            let handles = self.local.handles
            if handles.count > 0 { self.node.environment.pool(for: .maintenance).run { handles.closeUnused() } }
        }
    }

    /// Starts the deletions in `directory` that do not wait for the next retention pass.
    private func startDeletions(in directory: LogDirectory) {
        let replicas = local
        let loop = node.controllerLoop
        let pool = replicas.work(in: directory.health).maintenance
        if directory.health.isLowOnSpace { pool.run { replicas.freeDeletedSpace(in: directory, appendingOn: loop) } }
        if !replicas.activeQueues.isEmpty {
            pool.run { replicas.deleteCompletedRecords(in: directory, appendingOn: loop) }
        }
        if replicas.maintenance.hasExpiredRemovals(in: directory.health) {
            pool.run { replicas.maintenance.removeExpired(in: directory.health) }
        }
    }

    /// Schedules the next round of `checkpointer`. Rounds never overlap.
    private func scheduleRecoveryCheckpoints(_ checkpointer: RecoveryCheckpointer, of directory: LogDirectory) {
        let loop = node.controllerLoop
        _ = loop.schedule(at: loop.now + RecoveryCheckpointer.interval) {
            guard !self.node.isStopping, !directory.health.isOffline else { return }
            self.local.work(in: directory.health).maintenance.run {
                let next = self.local.advanceRecoveryPoints(of: directory, with: checkpointer)
                loop.post { self.scheduleRecoveryCheckpoints(next, of: directory) }
            }
        }
    }

    /// Schedules a retention pass. The interval is measured from the end of each pass, so passes never overlap.
    private func scheduleRetention(in directory: LogDirectory, after delay: Duration, every interval: Duration) {
        let loop = node.controllerLoop
        _ = loop.schedule(at: loop.now + delay) {
            guard !self.node.isStopping else { return }
            self.local.work(in: directory.health).maintenance.run {
                self.local.confirmEpochs(in: directory)
                self.local.applyRetention(in: directory, appendingOn: loop)
                loop.post { self.scheduleRetention(in: directory, after: interval, every: interval) }
            }
        }
    }
}
