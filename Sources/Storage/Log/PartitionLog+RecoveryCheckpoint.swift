// Replaces a log's `RecoveryCheckpoint` while appends continue. The caller runs these steps in order, on a pool thread:
//
// 1. `prepareRecoveryCheckpoint` writes the index entries, and the checkpoint under a temporary name.
// 2. Those files and the log are synced, by `syncFiles(of:)` or by one whole-disk sync for many logs.
// 3. The log directory's recovery points are checkpointed.
// 4. `commit` renames the checkpoint.
//
// Index files only grow, so the previous checkpoint stays valid throughout, and after a power failure that undoes the
// rename. A truncation cancels a prepared checkpoint, and durably removes the current one before it changes any record
// that the checkpoint covers.

import Basics
import Bytes
import Environment
import Records
import Synchronization

extension PartitionLog {
    package struct PreparedRecoveryCheckpoint: Sendable {
        fileprivate let end: Offset
        fileprivate let segment: Segment
        fileprivate let size: Int
        fileprivate let fileSize: Int
        fileprivate let truncationCount: Int
        fileprivate let directory: String

        fileprivate var path: String { directory + "/" + RecoveryCheckpoint.fileName }
        fileprivate var temporaryPath: String { path + CheckpointFile.temporarySuffix }
    }

    /// The bytes of the active segment that a new checkpoint would save crash recovery from reading, less the size of
    /// the checkpoint itself.
    package var bytesSinceRecoveryCheckpoint: Int {
        let (active, size) = readers.withLock { ($0.published.active, $0.published.activeSize) }
        guard size > 0 else { return 0 }
        return active.state.withLock { max(0, size - $0.checkpointed.size - $0.checkpointed.fileSize) }
    }

    /// Whether the next sync must also replace `leader-epoch-checkpoint`, which a whole-disk sync cannot do for it.
    package var hasUnwrittenEpochs: Bool { durability.withLock { $0.writtenEpochs } != epochs }

    /// Returns nil if the active segment is empty, or if an append is just being published.
    package func prepareRecoveryCheckpoint() throws(StorageError) -> PreparedRecoveryCheckpoint? {
        try withMaintenanceLock { () throws(StorageError) in
            let view = view
            guard !needsTruncationRetry, let checkpoint = try captureState(of: view.active) else { return nil }
            try view.active.writeEntries()
            let content = checkpoint.encoded()
            let prepared = PreparedRecoveryCheckpoint(
                end: checkpoint.tail.endOffset, segment: view.active, size: checkpoint.tail.segmentSize,
                fileSize: content.count, truncationCount: view.truncationCount, directory: directory)
            try fileSystem.storage.open(prepared.temporaryPath, mode: .replace).storage.write([content], at: 0)
            return prepared
        }
    }

    private func captureState(of segment: Segment) throws(StorageError) -> RecoveryCheckpoint? {
        // An append adds to the indexes before it advances the tail. Reading the tail on both sides of the indexes
        // therefore shows that no entry is missing, and the positions show that none is ahead.
        let before = writer.withLock { $0.tail.endOffset }
        let (offsets, times, aborted) = segment.state.withLock { ($0.offsets, $0.times, $0.aborted) }
        var (tail, producers, replaced) = writer.withLock { ($0.tail, $0.producers, $0.replacedProducers) }
        guard let offsets, let times, let aborted, offsets.isGrowing, times.isGrowing, tail.endOffset == before,
            tail.segmentBase == segment.base, tail.segmentSize > 0,
            Int(offsets.entries.last?.position ?? 0) < tail.segmentSize,
            times.entries.last?.timestamp ?? .none <= tail.maxTimestamp
        else { return nil }
        producers.rollBack(to: tail.endOffset, replaced: replaced)
        return RecoveryCheckpoint(
            tail: tail, lastHeader: try segment.file().storage.read(at: tail.lastPosition, count: BatchHeader.size),
            offsets: offsets.prefixAfterWrite, times: times.prefixAfterWrite,
            aborted: aborted.filter { $0.lastOffset < before }, producers: producers)
    }

    /// Syncs the log and the files of `prepared`. The latter are synced without `maintenanceLock`, so that no request
    /// waits for them.
    package func syncFiles(of prepared: PreparedRecoveryCheckpoint) throws(StorageError) {
        try sync()
        do throws(StorageError) {
            try prepared.segment.syncIndexes()
            try fileSystem.storage.open(prepared.temporaryPath, mode: .update).storage.sync()
        } catch {
            // A truncation, move or deletion may have removed the files.
            throw try withMaintenanceLock { isCurrent(prepared) } ? error : .closed
        }
    }

    /// Starts writeback of the files of `prepared`, and waits for that of the records. A file that cannot be opened is
    /// left to the whole-disk sync that follows.
    func writeBackFiles(of prepared: PreparedRecoveryCheckpoint) throws(FileError) {
        for path in [prepared.temporaryPath, prepared.segment.path(.offsetIndex), prepared.segment.path(.timeIndex)] {
            guard let (file, size) = try? fileSystem.storage.openWithSize(path, mode: .update) else { continue }
            file.startWriteback(0..<size)
        }
        guard let records = try? prepared.segment.file() else { return }
        records.startWriteback(0..<prepared.size)
        try records.awaitWriteback(0..<prepared.size)
    }

    /// Does nothing if the log was truncated or moved since the checkpoint was prepared.
    package func commit(_ prepared: PreparedRecoveryCheckpoint) throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            guard isCurrent(prepared), prepared.end <= recoveryPoint else { return }
            try fileSystem.storage.rename(prepared.temporaryPath, to: prepared.path)
            prepared.segment.state.withLock { $0.checkpointed = (prepared.size, prepared.fileSize) }
        }
    }

    private func isCurrent(_ prepared: PreparedRecoveryCheckpoint) -> Bool {
        let view = view
        return view.truncationCount == prepared.truncationCount
            && view.segments[PartitionLog.segmentIndex(holding: prepared.segment.base, in: view)] === prepared.segment
    }
}
