// Restart of a log at a later offset: a follower does this when its leader has deleted the records that it needs next.
//
// Order: the files are removed, the newest first, so that an interruption leaves a shorter log and never a gap; then
// the new segment is created, and readers see it. Reads that have begun go on with the old files, which they have open.

package import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// Deletes all records. The log is empty afterwards, and begins and ends at `offset`. No write may be in progress.
    /// Before it appends anything, the caller must write the checkpoints of the recovery point, the log start offset
    /// and compaction.
    package func truncateFully(startingAt offset: Offset) throws(StorageError) {
        guard SegmentFiles.bases.contains(offset) else {
            throw .malformed(path: directory, reason: "no log can begin at offset \(offset)")
        }
        try restartEmpty { () throws(StorageError) in
            (try beginSegment(at: offset), LogBeginning(startOffset: offset, offset: offset, epochs: LeaderEpochs()))
        }
    }

    /// Removes all files, and goes on with the segment that `begin` makes.
    func restartEmpty(_ begin: () throws(StorageError) -> (Segment, LogBeginning)) throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            try truncateFailedWriteFiles()
            for segment in view.segments { segment.closeFiles() }
            try truncating { () throws(StorageError) in
                try removeAllFiles()
                let (segment, beginning) = try begin()
                restart(with: segment, beginning: beginning)
            }
        }
    }

    private func restart(with segment: Segment, beginning: LogBeginning) {
        writer.withLock { writer in
            writer.tail = LogTail(at: segment.base)
            writer.producers = beginning.producers
            writer.snapshots = []
            storeFirstUnstable(of: writer.producers)
        }
        durability.withLock { durability in
            durability.writtenEpochs = nil
            durability.directorySyncedAt = nil
            durability.closedAt = nil
            durability.compaction.cleaned = nil
        }
        // Lowered before the log end offset and raised after it: at no time does it lie beyond the end.
        durableEnd.min(segment.base.rawValue, ordering: .acquiringAndReleasing)
        readers.withLock { readers in
            readers.epochs = beginning.epochs
            readers.published = Published(
                segments: [segment], end: segment.base, activeSize: 0, startOffset: beginning.startOffset,
                truncationCount: readers.published.truncationCount + 1,
                reachesBucket: beginning.startOffset < segment.base)
        }
        raiseRecoveryPoint(to: segment.base)
    }

    private func removeAllFiles() throws(StorageError) {
        for entry in try fileSystem.storage.entries(directory).reversed() where SegmentFiles.parse(entry.name) != nil {
            try fileSystem.storage.remove(directory + "/" + entry.name)
        }
        try fileSystem.storage.syncDirectory(directory)
        guard view.reachesBucket || configuration.remoteId != nil else { return }
        try fileSystem.storage.removeIfPresent(directory + "/" + BucketFiles.localStartName)
        try fileSystem.storage.syncDirectory(directory)
    }
}
