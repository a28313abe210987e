// Deletes old data in the background: checks all logs every `log.retention.check.interval.ms`, and deletes files and
// directories some time after they were marked as deleted. While a log directory lacks space, its deleted files go
// within seconds. The pool does all blocking work, one check at a time.

package import Basics
import Configuration
import Environment
import Log
import MetadataService
import Partitions
import Synchronization

/// A renamed file or directory, and the time of its deletion.
private struct Removal {
    var path: String
    var isDirectory: Bool
    var due: Instant
    /// The file system of the log. It rejects the deletion if the path belongs to another log by now.
    var files: any FileSystem
}

/// The clock for retention, and the files that wait for their deletion.
package final class LogMaintenance: Sendable {
    private struct State {
        var clock = RetentionClock()
        var wasDoubted = false
        var removals: [Removal] = []
    }

    private let environment: Environment
    private let logger: Logger
    private let directories: [DirectoryHealth]
    private let state: Mutex<State>
    /// Held during a retention check.
    let passLock = Mutex(())

    /// `lastAlive` is the last time at which the node is known to have run; nil at its first start.
    init(environment: Environment, logger: Logger, directories: [DirectoryHealth], lastAlive: Timestamp?) {
        self.environment = environment
        self.logger = logger
        self.directories = directories
        var first = State()
        if let lastAlive { first.clock = RetentionClock(lastAlive: lastAlive, monotonic: environment.clock.now) }
        state = Mutex(first)
    }

    /// Returns the time for retention, which ignores a sudden jump of the wall clock.
    package func time() -> Timestamp {
        let (time, isNewlyDoubted) = state.withLock { state in
            let time = state.clock.read(wall: environment.clock.wallClock, monotonic: environment.clock.now)
            defer { state.wasDoubted = state.clock.isJumpSuspected }
            return (time, state.clock.isJumpSuspected && !state.wasDoubted)
        }
        if isNewlyDoubted {
            logger.warning(
                "log",
                message:
                    "the wall clock has jumped ahead: retention and delayed records ignore the jump for an hour; check the clock of this machine",
                fields: [("wall", "\(environment.clock.wallClock)"), ("expected", "\(time)")])
        }
        return time
    }

    /// Returns `time()` while the wall clock is doubted, else nil.
    func timeIfDoubted() -> Timestamp? {
        let time = time()
        return state.withLock { $0.clock.isJumpSuspected } ? time : nil
    }

    // MARK: Removals

    /// Deletes renamed files after `delay`, through the file system of their log.
    func remove(files: [String], through fileSystem: any FileSystem, after delay: Duration) {
        let due = environment.clock.now + delay
        state.withLock { state in
            state.removals += files.map { Removal(path: $0, isDirectory: false, due: due, files: fileSystem) }
        }
    }

    /// Deletes a renamed directory with its contents after `delay`.
    func remove(directory: String, after delay: Duration) {
        let due = environment.clock.now + delay
        let removal = Removal(path: directory, isDirectory: true, due: due, files: environment.fileSystem)
        state.withLock { $0.removals.append(removal) }
    }

    /// Returns a function that says whether a removal is due: its time has come, or its log directory lacks space.
    /// Readers of a renamed file have it open.
    private func expiryTest() -> (Removal) -> Bool {
        let now = environment.clock.now
        let short = directories.filter(\.lacksSpace).map { $0.path + "/" }
        return { removal in removal.due <= now || short.contains { removal.path.hasPrefix($0) } }
    }

    /// Whether a removal is due.
    var hasExpiredRemovals: Bool {
        let isDue = expiryTest()
        return state.withLock { $0.removals.contains(where: isDue) }
    }

    /// Deletes the files and directories that are due. On the pool.
    func removeExpired() {
        let isDue = expiryTest()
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

    private func remove(_ removal: Removal) throws(FileError) {
        if removal.isDirectory {
            for entry in try removal.files.entries(removal.path) {
                try removal.files.remove(removal.path + "/" + entry.name)
            }
        }
        try removal.files.remove(removal.path)
    }
}

extension LocalReplicas {
    /// Deletes the segments of all logs that retention allows. On the pool; `loop` writes the appends that wait while a
    /// segment rolls.
    func applyRetention(appendingOn loop: any EventLoop) {
        maintenance.passLock.withLock { _ in applyRetention(to: all(), loop: loop) }
    }

    /// Deletes the segments below the log start offset in log directories that lack space, unless a retention check is
    /// running.
    func freeDeletedSpace(appendingOn loop: any EventLoop) {
        _ = maintenance.passLock.withLockIfAvailable { _ in
            let deleted = all().filter { entry in
                guard entry.folder.health.lacksSpace else { return false }
                let view = entry.partition.log.view
                return view.startOffset > view.segments[0].base
            }
            if !deleted.isEmpty { applyRetention(to: deleted, loop: loop) }
        }
    }

    private func applyRetention(
        to entries: [(id: TopicPartition, partition: Partition, folder: LogDirectory)], loop: any EventLoop
    ) {
        let now = maintenance.time()
        var shortened: [(partition: Partition, folder: LogDirectory)] = []
        for entry in entries
        where logFailure(
            "cannot check a log for old segments", id: entry.id,
            body: { () throws(StorageError) in
                try self.moveStart(of: entry.partition, now: now, loop: loop)
            }) == true
        {
            shortened.append((entry.partition, entry.folder))
        }
        for directory in directories {
            let here = shortened.filter { $0.folder === directory }.map(\.partition)
            if !here.isEmpty { removeSegments(of: here, in: directory) }
        }
    }

    /// Syncs the sealed segments that a crash left unsynced. Until then they keep their files open, and each start
    /// checks them.
    func syncSealedSegments() {
        let logs = all().map(\.partition.log).filter(\.hasUnsyncedSealed)
        if !logs.isEmpty { syncSealed(logs) }
    }

    /// Deletes the segments below the log start offsets, after the checkpoints have these offsets. The files of records
    /// that `areDone` go at once, and without a word.
    func removeSegments(of shortened: [Partition], in directory: LogDirectory, areDone: Bool = false) {
        do {
            try writeCheckpoints(of: directory)
        } catch {
            return logger.error(
                "log", message: "cannot write the checkpoints of a log directory; keeping its old segments",
                fields: [("folder", directory.path), ("reason", "\(error)")])
        }
        for partition in shortened {
            _ = logFailure("cannot delete old segments", id: partition.id) { () throws(StorageError) in
                let log = partition.log
                let files = log.fileSystem
                let paths = try log.removeBelowStart()
                self.maintenance.remove(
                    files: paths, through: files, after: areDone ? .zero : log.configuration.fileDeleteDelay)
                guard !areDone else { return }
                let start = log.startOffset
                self.logger.info(
                    "log", message: "deleted old segments",
                    fields: [("partition", "\(partition.id)"), ("start", "\(start)")])
            }
        }
    }

    /// Raises the log start offset as retention asks; returns false if no segment can go.
    private func moveStart(
        of partition: Partition, now: Timestamp, loop: any EventLoop
    ) throws(StorageError) -> Bool {
        let log = partition.log
        guard var expiry = try log.expiry(now: now, highWatermark: partition.highWatermark) else { return false }
        if expiry.includesActive, try !partition.rollIfIdle(appendingOn: loop) {
            // The active segment gets new records, so only the segments before it may go.
            expiry.startOffset = min(expiry.startOffset, log.view.active.base)
        }
        // The log is synced first, so that its durable end cannot lie below the new start.
        try log.sync()
        return try log.advanceStart(for: expiry)
    }

    func logFailure<Result>(
        _ what: String, id: TopicPartition, body: () throws(StorageError) -> Result
    ) -> Result? {
        do {
            return try body()
        } catch .closed {
            return nil
        } catch {
            logger.error("log", message: what, fields: [("partition", "\(id)"), ("reason", "\(error)")])
            return nil
        }
    }
}

extension ReplicaService {
    /// Begins the background work on the logs. Inside the controller's loop, once the node serves.
    func startMaintenance() {
        let configuration = node.configuration
        CompactionDriver(service: self, loop: node.controllerLoop).begin()
        let interval = Duration.milliseconds(configuration[BrokerKeys.logRetentionCheckIntervalMs])
        // The first check comes early, for nodes that restart more often than the interval.
        scheduleRetention(
            after: min(interval, .milliseconds(configuration[BrokerKeys.logInitialTaskDelayMs])), every: interval)
        node.every(.seconds(1)) {
            let replicas = self.local
            let loop = self.node.controllerLoop
            let pool = self.node.environment.pool
            if replicas.directories.contains(where: \.health.lacksSpace) {
                pool.run { replicas.freeDeletedSpace(appendingOn: loop) }
            }
            if replicas.hasQueues.load(ordering: .relaxed) {
                pool.run { replicas.deleteCompletedRecords(in: self.view, appendingOn: loop) }
            }
            guard replicas.maintenance.hasExpiredRemovals else { return }
            pool.run { replicas.maintenance.removeExpired() }
        }
        node.every(.seconds(60)) {
            let handles = self.local.handles
            if handles.count > 0 { self.node.environment.pool.run { handles.closeUnused() } }
        }
    }

    /// Checks again after the last check has ended.
    private func scheduleRetention(after delay: Duration, every interval: Duration) {
        let loop = node.controllerLoop
        _ = loop.schedule(at: loop.now + delay) {
            guard !self.node.isStopping else { return }
            self.node.environment.pool.run {
                self.local.applyRetention(appendingOn: loop)
                loop.post { self.scheduleRetention(after: interval, every: interval) }
            }
        }
    }
}
