// Handles log directories that fail or run out of space while others serve.

package import Basics
import Environment
import Log
import MetadataService
import Synchronization

extension LocalReplicas {
    /// Runs `body` for each log directory that is online, then throws the first failure.
    func eachOnline(_ body: (LogDirectory) throws(StorageError) -> Void) throws(StorageError) {
        var failure: StorageError?
        for directory in directories where !directory.health.isOffline {
            do throws(StorageError) {
                try body(directory)
            } catch {
                failure = failure ?? error
            }
        }
        if let failure { throw failure }
    }

    /// Runs `body` during the start. A failure of the file system takes the log directory offline, if the node can run
    /// without it.
    func takingOfflineAtStart(_ directory: LogDirectory, body: () throws(StorageError) -> Void) throws(StorageError) {
        guard !directory.health.isOffline else { return }
        do throws(StorageError) {
            try body()
        } catch .file(let error) where directories.count > 1 && !holdsMetadata(directory) {
            directory.health.fail(.file(error))
            logger.error(
                "log", message: "log directory is offline",
                fields: [("folder", directory.path), ("reason", "\(error)")])
        }
    }

    /// Ids of the log directories that are online.
    package var onlineDirectoryIds: [Uuid] {
        zip(directories, directoryIds).filter { !$0.0.health.isOffline }.map(\.1)
    }

    /// Measures the free space of the log directories. On the pool.
    func measureSpace(reserve: Int?, throttle: Int?) {
        for directory in directories where !directory.health.isOffline {
            do throws(FileError) {
                let space = try directory.fileSystem.space(directory.path)
                let limits = SpaceLimits(total: space.total, reserve: reserve, throttle: throttle)
                report(
                    directory, free: space.free, limits: limits,
                    verdicts: directory.health.measured(free: space.free, limits: limits))
            } catch {
                logger.error(
                    "log", message: "cannot measure the free space of a log directory",
                    fields: [("folder", directory.path), ("reason", "\(error)")])
            }
        }
    }

    private func report(
        _ directory: LogDirectory, free: Int, limits: SpaceLimits,
        verdicts: (before: SpaceLimits.Verdict, now: SpaceLimits.Verdict)
    ) {
        let fields = [("folder", directory.path), ("free", "\(free)"), ("reserve", "\(limits.reserve)")]
        switch verdicts {
        case (.refused, .refused), (.throttled, .throttled), (.open, .open): break
        case (_, .refused):
            logger.error(
                "log", message: "a log directory is nearly full: producers are rejected until there is free space",
                fields: fields)
        case (_, .throttled):
            logger.warning("log", message: "a log directory is getting full: producers are throttled", fields: fields)
        case (_, .open): logger.info("log", message: "a log directory has enough free space again", fields: fields)
        }
    }
}

extension LocalReplicas {
    /// How many replicas this node has files for; nil if that is not known.
    package var limit: Int? {
        environment.fileSystem.openFiles?.replicaLimit(open: state.withLock { $0.replicas.count })
    }

    /// Throws if another open log would leave no files for clients. The node then serves the logs that it can open. The
    /// others can be deleted, or opened after a start with a higher limit.
    func requireFiles(for directory: String) throws(StorageError) {
        guard let files = environment.fileSystem.openFiles, !files.hasCapacityForReplicas else { return }
        if handles.count > 0 {
            handles.closeAll()
            if environment.fileSystem.openFiles?.hasCapacityForReplicas ?? true { return }
        }
        throw .file(FileError(.tooManyOpenFiles, operation: "open", path: directory))
    }
}
