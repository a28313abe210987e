// Closes the logs at shutdown, in three steps: `closeLanes`, `closeLogs` and `writeCleanShutdownMarkers`. When a disk
// holds many logs, closing them takes a single sync of the whole disk.
//
// Invariant: a closed log never changes, because the shutdown holds its append lane. Startup relies on this: after a
// clean shutdown, it trusts each log's indexes, leader epochs and producer snapshot.

import Basics
import Environment
package import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// A lane can be held indefinitely, for example by a truncation that is retried on a full disk.
    private static let laneTimeout = Duration.seconds(5)

    /// Waits for the writers of all logs, and excludes new ones. Runs on `loop`, after the last metadata image has been
    /// applied.
    func closeLanes(on loop: any EventLoop, completion: @escaping () -> Void) {
        let partitions = allReplicas().filter { !$0.directory.health.isOffline }.map(\.partition)
        var busy = Set(partitions.map(\.id))
        guard !busy.isEmpty else { return completion() }
        var pending: (() -> Void)? = {
            self.state.withLock { [busy] in $0.busyAtShutdown = busy }
            completion()
        }
        _ = loop.schedule(at: loop.now + Self.laneTimeout) { pending.take()?() }
        let onClosed = Confined(
            { (id: TopicPartition) in
                busy.remove(id)
                if busy.isEmpty { pending.take()?() }
            }, to: loop)
        for partition in partitions { partition.closeLane(on: loop) { [id = partition.id] in onClosed.value(id) } }
    }

    /// Closes all logs, but only syncs those that are still busy. If several errors occur, an out-of-space error has
    /// the lowest priority, because it only slows down the next startup. Blocks on disk I/O.
    package func closeLogs() throws(StorageError) {
        var failures: [StorageError] = []
        for run in compactions { abortCompaction(run) }
        for directory in directories { saveCompactionProgress(in: directory) }
        // Directory moves resume at the next startup.
        for id in futures.movingPartitions { futures.future(of: id)?.future.log.endMaintenance() }
        for entry in allReplicas() { entry.partition.log.endMaintenance() }
        let busy = state.withLock { $0.busyAtShutdown }
        for directory in directories where !directory.health.isOffline {
            var logs = allReplicas().filter { $0.directory === directory }.map(\.partition.log)
            failures += logs.filter { busy.contains($0.partition) }.compactMap(syncBusyLog)
            logs.removeAll { busy.contains($0.partition) }
            if logs.count >= LogDirectory.minFilesForDiskSync, let disk = directory.disk {
                failures += close(logs, batch: SyncBatch(directory.fileSystem, disk: disk))
            } else {
                failures += logs.compactMap { log in
                    catchingCloseError(log) { () throws(StorageError) in try log.close() }
                }
            }
        }
        do throws(StorageError) {
            try forEachOnlineDirectory { directory throws(StorageError) in try writeCheckpoints(of: directory) }
        } catch {
            failures.append(error)
        }
        state.withLock { $0.isClosed = true }
        if let failure = failures.first(where: { !$0.isOutOfResources }) ?? failures.first { throw failure }
    }

    private func syncBusyLog(_ log: PartitionLog) -> StorageError? {
        logger.warning(
            "log", message: "a log is still being written at shutdown: the next startup will run log recovery",
            fields: [("partition", "\(log.partition)")])
        return catchingCloseError(log) { () throws(StorageError) in try log.syncRecordsAtLeast() }
    }

    private func close(_ logs: [PartitionLog], batch: SyncBatch) -> [StorageError] {
        var failures: [StorageError] = []
        var marks: [(log: PartitionLog, mark: PartitionLog.SyncTarget)] = []
        for log in logs {
            let failure = catchingCloseError(log) { () throws(StorageError) in
                if let mark = try log.close(in: batch) { marks.append((log, mark)) }
            }
            if let failure { failures.append(failure) }
        }
        do {
            try batch.commit()
        } catch {
            logger.error("log", message: "cannot close a log", fields: [("reason", "\(error)")])
            return failures + [error]
        }
        for (log, mark) in marks { log.endSync(mark) }
        return failures
    }

    private func catchingCloseError(_ log: PartitionLog, body: () throws(StorageError) -> Void) -> StorageError? {
        do {
            try body()
            return nil
        } catch {
            // A full disk affects every log, so it is logged once instead of per log.
            if !error.isOutOfResources {
                logger.error(
                    "log", message: "cannot close a log",
                    fields: [("partition", "\(log.partition)"), ("reason", "\(error)")])
            }
            return error
        }
    }

    /// Writes a clean-shutdown marker in every online log directory whose logs were all recovered and closed. Each
    /// log's fingerprint (offset range and digest) is saved too, so that the next startup can detect lost records.
    package func writeCleanShutdownMarkers(brokerEpoch: Int64) throws(StorageError) {
        for directory in directories where !directory.health.isOffline {
            let (needsRecovery, ignored) = state.withLock { state in
                let hasQuarantined = state.quarantined.values.contains { $0.logDirectory === directory }
                let hasUnrecovered = !directory.isClean && state.hasIgnoredLogs(in: directory)
                let hasBusy = state.busyAtShutdown.contains { state.replicas[$0]?.directory === directory }
                return (hasQuarantined || hasUnrecovered || hasBusy, state.ignored)
            }
            if needsRecovery { continue }
            var fingerprints: [TopicPartition: LogFingerprint] = [:]
            for (id, logs) in ignored {
                fingerprints[id] = logs.first { $0.directory === directory }?.history.checkpoints.fingerprints?[id]
            }
            for entry in allReplicas() where entry.directory === directory {
                fingerprints[entry.id] = entry.partition.log.fingerprint
            }
            try directory.writeCleanShutdownMarker(brokerEpoch: brokerEpoch, fingerprints: fingerprints)
        }
    }
}
