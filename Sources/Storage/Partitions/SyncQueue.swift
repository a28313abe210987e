// Group commit: the queue of partitions in one log directory that wait for a sync. One round at a time syncs all queued
// partitions; those that are added meanwhile wait for the next. Many partitions share one sync of the whole disk, a few
// are synced one by one.

package import Basics
package import Environment
package import Log
package import Synchronization

/// The syncs of one log directory. Any thread may call.
package final class SyncQueue: Sendable {
    private struct State {
        var due: [Partition] = []
        var isRunning = false
    }

    private let state = Mutex(State())
    private let pool: any Pool
    /// Nil if the kernel does not report every failed sync of the whole disk.
    private let disk: (any Disk)?
    private let clock: (any Clock)?
    private let onFailure: @Sendable (Partition, StorageError) -> Void
    /// Syncs so far, for the metrics.
    package let count = Atomic(0)
    private let durations = Mutex(Histogram())

    package init(
        pool: any Pool, disk: (any Disk)?, clock: (any Clock)? = nil,
        onFailure: @escaping @Sendable (Partition, StorageError) -> Void
    ) {
        self.pool = pool
        self.disk = disk
        self.clock = clock
        self.onFailure = onFailure
    }

    /// How long the syncs took.
    package var times: Histogram { durations.withLock { $0 } }

    /// Runs a sync, counts it and records its time.
    private func timed<Failure: Error>(_ sync: () throws(Failure) -> Void) throws(Failure) {
        count.add(1, ordering: .relaxed)
        let start = clock?.now
        defer { if let start, let end = clock?.now { durations.withLock { $0.add(end - start) } } }
        try sync()
    }

    /// Queues `partition` for the next round.
    package func add(_ partition: Partition) {
        let starts = state.withLock { state in
            if !state.due.contains(where: { $0 === partition }) { state.due.append(partition) }
            defer { state.isRunning = true }
            return !state.isRunning
        }
        if starts { pool.run { self.round() } }
    }

    private func round() {
        let group = state.withLock { state in
            assert(state.isRunning && !state.due.isEmpty, "one round of syncs runs at a time")
            let due = state.due
            state.due = []
            return due
        }
        sync(group)
        let isOver = state.withLock { state in
            state.isRunning = !state.due.isEmpty
            return state.due.isEmpty
        }
        if !isOver { pool.run { self.round() } }
    }

    private func sync(_ group: [Partition]) {
        var begun: [(partition: Partition, mark: PartitionLog.SyncMark)] = []
        for partition in group {
            attempt(partition) { () throws(StorageError) in
                if let mark = try partition.log.beginSync() {
                    begun.append((partition, mark))
                } else {
                    partition.completeSynced(upTo: partition.log.recoveryPoint)
                }
            }
        }
        if begun.count >= LogDirectory.minSharedSync, let disk { return sync(begun, disk: disk) }
        for (partition, mark) in begun {
            attempt(partition) { () throws(StorageError) in
                try timed { () throws(StorageError) in
                    if try partition.log.sync(mark) { partition.completeSynced(upTo: mark.end) }
                }
            }
        }
    }

    private func sync(_ begun: [(partition: Partition, mark: PartitionLog.SyncMark)], disk: any Disk) {
        do throws(FileError) {
            try timed { () throws(FileError) in try disk.sync() }
            for (partition, mark) in begun {
                if partition.log.endSync(mark) { partition.completeSynced(upTo: mark.end) }
            }
        } catch {
            for (partition, _) in begun { attempt(partition) { () throws(StorageError) in throw .file(error) } }
        }
    }

    private func attempt(_ partition: Partition, body: () throws(StorageError) -> Void) {
        do throws(StorageError) {
            try body()
        } catch {
            partition.rejectUnsynced(error)
            onFailure(partition, error)
        }
    }
}
