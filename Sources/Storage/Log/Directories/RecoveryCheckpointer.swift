// Advances the recovery points and `RecoveryCheckpoint`s of one log directory in the background, which limits the data
// that startup reads after a crash. No request waits for it.
//
// Every round takes the logs with much new data, and every sixth round also those with little. A round issues one sync
// at a time, and many logs share one whole-disk sync, so that thousands of partitions do not flood the disk.

import Basics
import Environment

package struct RecoveryCheckpointer: Sendable {
    /// The pause between rounds.
    package static let interval: Duration = .seconds(5)
    private static let roundsPerSweep = 6
    /// Below this, scanning a log's new data costs less than maintaining its checkpoint.
    private static let minBytes = 64 << 10
    /// With this much new data, a log does not wait for a sweep. The limit is lower if the records are synced anyway.
    private static let maxUnsyncedBytes = 64 << 20
    private static let maxSyncedBytes = 1 << 20
    private static let maxLogsPerRound = 1024
    /// The limit for logs that need syncs of their own.
    private static let maxSeparateLogsPerRound = 64

    private typealias Prepared = (log: PartitionLog, checkpoint: PartitionLog.PreparedRecoveryCheckpoint)

    private let directory: LogDirectory
    private var roundsUntilSweep = RecoveryCheckpointer.roundsPerSweep
    /// The number of logs that the current sweep has taken.
    private var sweptCount = 0
    /// The directory's change version at the last sweep that found no work.
    private var idleVersion: Int?

    package init(_ directory: LogDirectory) { self.directory = directory }

    /// Runs one round, blocking on disk I/O. `saveRecoveryPoints` writes the directory's checkpoints. A log that fails
    /// is skipped, and the first error is thrown at the end.
    package mutating func runRound(
        _ logs: some Sequence<PartitionLog>, saveRecoveryPoints: () throws(StorageError) -> Void
    ) throws(StorageError) {
        var failure: StorageError?
        func attempt<Value>(_ body: () throws(StorageError) -> Value?) -> Value? {
            do throws(StorageError) {
                return try body()
            } catch {
                if error != .closed { failure = failure ?? error }
                return nil
            }
        }
        let selected = select(from: logs)
        var prepared: [Prepared] = []
        for log in selected {
            let checkpoint = attempt { () throws(StorageError) in try log.prepareRecoveryCheckpoint() }
            if let checkpoint { prepared.append((log, checkpoint)) }
        }
        var synced: [Prepared] = []
        if prepared.count >= LogDirectory.minFilesForDiskSync, let disk = directory.disk {
            try writeBack(prepared)
            var targets: [(log: PartitionLog, target: PartitionLog.SyncTarget)] = []
            for entry in prepared {
                let target = attempt { () throws(StorageError) in try entry.log.beginSync() }
                // The log may have moved to another disk since it was selected.
                guard entry.log.directory == directory.directory(of: entry.log.partition) else { continue }
                if let target { targets.append((entry.log, target)) }
                synced.append(entry)
            }
            try disk.storage.sync()
            for (log, target) in targets { log.endSync(target) }
        } else {
            for entry in prepared {
                let done: Void? = attempt { () throws(StorageError) in try entry.log.syncFiles(of: entry.checkpoint) }
                if done != nil { synced.append(entry) }
            }
        }
        if !synced.isEmpty { try saveRecoveryPoints() }
        for (log, checkpoint) in synced { _ = attempt { () throws(StorageError) in try log.commit(checkpoint) } }
        if let failure { throw failure }
    }

    /// Writes one log at a time to disk. A whole-disk sync would queue all their files at once, ahead of the syncs that
    /// producers wait for.
    private func writeBack(_ prepared: [Prepared]) throws(StorageError) {
        do throws(FileError) {
            for (log, checkpoint) in prepared { try log.writeBackFiles(of: checkpoint) }
        } catch {
            // The log may have moved to another disk since it was selected.
            if error.path.hasPrefix(directory.path + "/") { directory.health.fail(.file(error)) }
            throw .file(error)
        }
    }

    /// Returns the logs for this round, those with the most new data first. A sweep that exceeds the limits continues
    /// in the next round.
    private mutating func select(from logs: some Sequence<PartitionLog>) -> [PartitionLog] {
        let version = directory.health.changes.version()
        guard version != idleVersion else { return [] }
        roundsUntilSweep -= 1
        let isSweep = roundsUntilSweep <= 0
        var due: [(log: PartitionLog, bytes: Int)] = []
        var logCount = 0
        for log in logs {
            logCount += 1
            let bytes = log.bytesSinceRecoveryCheckpoint
            guard bytes >= Self.minBytes else { continue }
            let limit = log.unsyncedBytes < bytes / 2 ? Self.maxSyncedBytes : Self.maxUnsyncedBytes
            if isSweep || bytes >= limit { due.append((log, bytes)) }
        }
        if isSweep, due.isEmpty { idleVersion = version }
        due.sort { $0.bytes != $1.bytes ? $0.bytes > $1.bytes : $0.log.partition < $1.log.partition }
        var selected: [PartitionLog] = []
        var separateCount = 0
        for (log, _) in due where selected.count < Self.maxLogsPerRound {
            if directory.disk == nil || (log.hasUnwrittenEpochs && log.recoveryPoint < log.endOffset) {
                guard separateCount < Self.maxSeparateLogsPerRound else { continue }
                separateCount += 1
            }
            selected.append(log)
        }
        guard isSweep else { return selected }
        // Busy logs become due again during a long sweep, so the count ends it.
        sweptCount += selected.count
        if selected.count == due.count || sweptCount >= logCount {
            roundsUntilSweep = Self.roundsPerSweep
            sweptCount = 0
        }
        return selected
    }
}
