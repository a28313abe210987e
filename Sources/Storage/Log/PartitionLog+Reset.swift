// Full truncation, which empties a log and resets it to a new offset. A follower does this when the leader has deleted
// the records it needs next.
//
// Files are removed newest first, so an interruption leaves a shorter log and never a gap. The new segment is then
// created and published. Reads in progress continue with the old files, which they hold open.
//
// Only local files are removed, not tiered storage objects. If a reset fails midway, the log rejects writes until a
// retry succeeds.

package import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// Deletes all records, leaving an empty log at `offset`. No write may be in progress. The caller must write the
    /// recovery point, log start offset and cleaner checkpoints before the next append.
    ///
    /// `saveCheckpoints` is called before any file changes, as in `truncate`.
    package func truncateFully(
        startingAt offset: Offset, saveCheckpoints: () throws(StorageError) -> Void = { () throws(StorageError) in }
    ) throws(StorageError) {
        guard SegmentFiles.validBaseOffsets.contains(offset) else {
            throw .malformed(path: directory, reason: "invalid log start offset \(offset)")
        }
        try resetToEmpty(saveCheckpoints: saveCheckpoints) { () throws(StorageError) in
            (
                try createSegment(at: offset),
                InitialLogState(startOffset: offset, offset: offset, epochs: LeaderEpochs())
            )
        }
    }

    /// Removes all segment files, then continues with the segment and initial state that `initialize` returns.
    func resetToEmpty(
        saveCheckpoints: () throws(StorageError) -> Void,
        initialize: () throws(StorageError) -> (Segment, InitialLogState)
    ) throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            try truncateFailedWriteFiles()
            for segment in view.segments { segment.invalidatePaths() }
            try truncating { () throws(StorageError) in
                atomicRecoveryPoint.min(startOffset.rawValue, ordering: .acquiringAndReleasing)
                try checkpointBeforeTruncation(saveCheckpoints)
                try removeAllFiles()
                let (segment, initialState) = try initialize()
                resetState(with: segment, initialState: initialState)
            }
        }
    }

    private func resetState(with segment: Segment, initialState: InitialLogState) {
        writer.withLock { writer in
            writer.tail = LogTail(at: segment.base)
            writer.producers = initialState.producers
            writer.pendingSnapshots = []
            storeFirstUnstable(of: writer.producers)
        }
        enforceProducerLimit()
        durability.withLock { durability in
            durability.writtenEpochs = nil
            durability.directorySyncedAt = nil
            durability.closedAt = nil
            durability.compaction.cleanedOffset = nil
        }
        // Lower the recovery point before changing the log end offset and raise it afterward, so that it never exceeds
        // the end.
        atomicRecoveryPoint.min(segment.base.rawValue, ordering: .acquiringAndReleasing)
        readers.withLock { readers in
            readers.epochs = initialState.epochs
            readers.published = ReadView(
                segments: [segment], end: segment.base, activeSize: 0, startOffset: initialState.startOffset,
                truncationCount: readers.published.truncationCount + 1,
                hasRemoteRecords: initialState.startOffset < segment.base)
        }
        raiseRecoveryPoint(to: segment.base)
    }

    private func removeAllFiles() throws(StorageError) {
        try RecoveryCheckpoint.remove(in: directory, fileSystem: fileSystem)
        try CompactionGaps.remove(in: directory, fileSystem: fileSystem)
        for entry in try fileSystem.storage.entries(directory).reversed() where SegmentFiles.parse(entry.name) != nil {
            try fileSystem.storage.remove(directory + "/" + entry.name)
        }
        try fileSystem.storage.removeIfPresent(directory + "/" + LeaderEpochs.fileName)
        try fileSystem.storage.syncDirectory(directory)
        guard view.hasRemoteRecords || configuration.remoteId != nil else { return }
        try fileSystem.storage.removeIfPresent(directory + "/" + TieringMarkerFiles.localStartName)
        try fileSystem.storage.syncDirectory(directory)
    }
}
