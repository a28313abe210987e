// Syncs of a log: they make files durable and raise the recovery point.
//
// Invariant: everything below the recovery point is synced: batches, the indexes of sealed segments, and producer
// snapshots. The next start trusts it. A failed sync takes the log directory offline (`DirectoryFileSystem`), and
// nothing is synced there any more.

package import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// What one sync makes durable.
    package struct SyncMark: Sendable {
        let view: Published
        package let end: Offset
        /// Value of `appendedBytes` at the beginning of the sync.
        let bytes: Int
        let hasSnapshots: Bool
        let withActive: Bool
    }

    /// All records below this offset are synced.
    package var recoveryPoint: Offset { Offset(durableEnd.load(ordering: .acquiring)) }

    /// Syncs everything that is published at the time of the call, and raises the recovery point.
    package func sync() throws(StorageError) { try sync(withActive: true) }

    /// Syncs all segments but the active one, so that the start after a crash scans one segment only.
    package func syncSealed() throws(StorageError) { try sync(withActive: false) }

    private func sync(withActive: Bool) throws(StorageError) {
        guard let mark = try beginSync(withActive: withActive) else { return }
        try sync(mark)
    }

    /// Syncs the files of `mark`, one by one. Returns false if the log was truncated since `beginSync`.
    @discardableResult
    package func sync(_ mark: SyncMark) throws(StorageError) -> Bool {
        try maintenanceLock.withLock { _ throws(StorageError) in
            if !isRetired, isCurrent(mark) { try syncFiles(mark) }
        }
        return endSync(mark)
    }

    /// Writes the files that a sync needs, and returns what it makes durable; nil if everything is. The caller syncs
    /// the files by `sync(_:)`, or the whole disk for many logs at once and then calls `endSync` for each of them.
    package func beginSync(withActive: Bool = true) throws(StorageError) -> SyncMark? {
        // Without the maintenance lock, which may be held for as long as a disk takes.
        guard isSyncDue(withActive: withActive) else { return nil }
        return try maintenanceLock.withLock { _ throws(StorageError) in
            guard !isRetired else { return nil }
            let bytes = durability.withLock { durability in
                if withActive { durability.beginSync() }
                return withActive ? durability.appendedBytes : 0
            }
            // After the count of bytes, so that it holds all of them; before the snapshots, so that they hold all of
            // its segments.
            let view = view
            try writeEpochs(fileSystem)
            let hasSnapshots = try writeSnapshots(fileSystem)
            return SyncMark(
                view: view, end: withActive ? view.end : view.active.base, bytes: bytes, hasSnapshots: hasSnapshots,
                withActive: withActive)
        }
    }

    private func isSyncDue(withActive: Bool) -> Bool {
        let view = view
        return (withActive ? view.end : view.active.base) > recoveryPoint || needsDirectorySync(view)
            || writer.withLock { !$0.snapshots.isEmpty }
    }

    /// Whether files were created in the partition directory since its last sync. Between two rolls none are.
    private func needsDirectorySync(_ view: Published) -> Bool {
        view.active.base > durability.withLock { $0.directorySyncedAt } ?? .none
    }

    private func isCurrent(_ mark: SyncMark) -> Bool { mark.view.truncationCount == view.truncationCount }

    /// Raises the recovery point after everything of `mark` was synced. Returns false, and changes nothing, if the log
    /// was truncated since `beginSync`: other records may have the offsets now.
    @discardableResult
    package func endSync(_ mark: SyncMark) -> Bool {
        maintenanceLock.withLock { _ in
            guard isCurrent(mark) else { return false }
            durability.withLock { $0.endSync(mark) }
            raiseRecoveryPoint(to: mark.end)
            // The newest are last. Where one may be closed, those before it may be, too.
            for segment in mark.view.segments.dropLast().reversed() {
                guard !segment.mayClose else { break }
                segment.releaseSpace()
                segment.allowClosing()
            }
            return true
        }
    }

    /// Only while `maintenanceLock` is held, so that no truncation comes in between.
    func raiseRecoveryPoint(to offset: Offset) {
        precondition(offset <= endOffset, "a recovery point lies in the log")
        durableEnd.max(offset.rawValue, ordering: .acquiringAndReleasing)
    }

    private func syncFiles(_ mark: SyncMark) throws(StorageError) {
        let view = mark.view
        let point = recoveryPoint
        // Segments before this one were removed since, and have no names any more.
        let first = self.view.segments[0].base
        for (index, segment) in view.segments.enumerated() where segment.base >= first {
            let next = index + 1 < view.segments.count ? view.segments[index + 1].base : view.end
            // A segment that ends at the recovery point may have been synced while it was active, without indexes.
            guard next >= point, next <= mark.end else { continue }
            try segment.sync(withIndexes: index + 1 < view.segments.count)
        }
        guard mark.hasSnapshots || needsDirectorySync(view) else { return }
        try fileSystem.storage.syncDirectory(directory)
    }

    /// Bytes that were appended and are not known to be synced; 0 if the whole log is.
    package var unsyncedBytes: Int { recoveryPoint < endOffset ? durability.withLock { $0.unsyncedBytes } : 0 }

    /// When the oldest record was appended that is not known to be synced; nil if there is none.
    package var unsyncedSince: Instant? {
        guard recoveryPoint < endOffset else { return nil }
        return durability.withLock { durability in
            guard durability.unsyncedBytes > 0 else { return nil }
            return [durability.syncingSince, durability.unsyncedSince].compactMap(\.self).min()
        }
    }

    /// Whether sealed segments are not known to be synced, such as those that the last run of the node left in a crash.
    package var hasUnsyncedSealed: Bool { view.active.base > recoveryPoint }

    // MARK: Closing

    /// Writes the indexes of the active segment and a producer snapshot, and syncs everything. On a full disk it throws
    /// the error, after it has synced the records: only the next start takes longer.
    package func close() throws(StorageError) {
        let error = try syncingRecordsOnFullDisk { () throws(StorageError) in
            try writeEnd(fileSystem)
            try sync()
        }
        if let error { throw error }
    }

    /// Syncs everything that is published; on a full disk only the records.
    package func syncRecordsAtLeast() throws(StorageError) {
        _ = try syncingRecordsOnFullDisk { () throws(StorageError) in try sync() }
    }

    /// Runs `body`. If that fails because the disk is full, syncs the records and returns the error.
    private func syncingRecordsOnFullDisk(_ body: () throws(StorageError) -> Void) throws(StorageError) -> StorageError?
    {
        do throws(StorageError) {
            try body()
            return nil
        } catch {
            guard case .file(let reason) = error, reason.kind == .noSpace else { throw error }
            try syncRecords()
            return error
        }
    }

    private func syncRecords() throws(StorageError) {
        let view = view
        let everything = SyncMark(view: view, end: view.end, bytes: 0, hasSnapshots: false, withActive: true)
        try maintenanceLock.withLock { _ throws(StorageError) in try syncFiles(everything) }
    }

    /// Closes the log together with others: writes its files through `batch`. The caller commits the batch, and then
    /// calls `endSync` with the returned mark.
    package func close(in batch: SyncBatch) throws(StorageError) -> SyncMark? {
        try writeEnd(location.fileSystem.through(batch))
        return try beginSync()
    }

    private func writeEnd(_ fileSystem: any FileSystem) throws(StorageError) {
        try truncateFailedWrite()
        // A sync may be in progress, and write the same files.
        try maintenanceLock.withLock { _ throws(StorageError) in try writeEndFiles(fileSystem) }
    }

    private func writeEndFiles(_ fileSystem: any FileSystem) throws(StorageError) {
        let (tail, producers) = writer.withLock { ($0.tail, $0.producers) }
        if durability.withLock({ $0.closedAt }) != tail.endOffset {
            try view.active.writeIndexes(endingWith: tail.nextTimeEntry())
            if tail.endOffset > .zero { writer.withLock { $0.snapshots.append((tail.endOffset, producers)) } }
            _ = try writeSnapshots(fileSystem)
        }
        try writeEpochs(fileSystem)
        durability.withLock { $0.closedAt = tail.endOffset }
    }

    /// Writes the producer snapshots that rolls left. Returns whether there were any.
    private func writeSnapshots(_ fileSystem: any FileSystem) throws(StorageError) -> Bool {
        let due = writer.withLock { $0.snapshots }
        for (offset, producers) in due {
            try ProducerSnapshot.write(producers, at: offset, to: directory, fileSystem: fileSystem)
        }
        writer.withLock { $0.snapshots.removeAll { entry in due.contains { $0.offset == entry.offset } } }
        return !due.isEmpty
    }
}

extension PartitionLog.DurabilityState {
    var unsyncedBytes: Int { max(0, appendedBytes - syncedBytes) }

    /// The records that were appended so far are those of a sync from now on.
    fileprivate mutating func beginSync() {
        syncingSince = [syncingSince, unsyncedSince].compactMap(\.self).min()
        unsyncedSince = nil
    }

    fileprivate mutating func endSync(_ mark: PartitionLog.SyncMark) {
        directorySyncedAt = max(directorySyncedAt ?? .none, mark.view.active.base)
        syncedBytes = max(syncedBytes, mark.bytes)
        if mark.withActive { syncingSince = nil }
    }
}
