// Truncation of a log: a follower removes the records at the end that its leader does not have (KIP-101).
//
// Order: the recovery point falls, and readers see the shorter log; files are removed and truncated; then the log is
// loaded as after a crash at this end, which restores indexes, epochs, producers and aborted transactions as they were
// there. A response that is sending a removed range finds the file too short.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

extension PartitionLog {
    /// Removes all batches that have `offset` or a later one, and returns the new log end offset. It is lower than
    /// `offset` if that lay inside a batch. No write may be in progress. Before it appends anything, the caller must
    /// write the checkpoints of the recovery point and compaction: other records get the offsets. If it fails and
    /// `needsTruncationRetry`, it must be repeated.
    package func truncate(to offset: Offset) throws(StorageError) -> Offset {
        guard offset < endOffset || needsTruncationRetry else { return endOffset }
        try withMaintenanceLock { () throws(StorageError) in
            try truncateFailedWriteFiles()
            let point = try truncationPoint(at: max(offset, view.segments[0].base))
            let active = try view.segments[point.segment].file()
            for segment in view.segments[point.segment...] { segment.closeFiles() }
            try truncating { () throws(StorageError) in
                lowerEnd(to: point)
                try removeFiles(behind: point, file: active)
                adopt(try reopened(from: min(startOffset, point.end)))
            }
        }
        return endOffset
    }

    /// Where a truncated log ends.
    private struct TruncationPoint {
        /// Index of the last segment that stays, and its size afterwards.
        var segment: Int
        var size: Int
        var end: Offset
    }

    private func truncationPoint(at offset: Offset) throws(StorageError) -> TruncationPoint {
        let view = view
        let index = PartitionLog.segmentIndex(holding: offset, in: view)
        var reading = SegmentReading(self, index: index, in: view, wait: .mayBlock)
        guard let found = try locate(offset, reading: &reading) else {
            if let lost = reading.passed, lost.offsets.contains(offset) {
                return TruncationPoint(
                    segment: index, size: lost.bytes.lowerBound, end: min(offset, lost.offsets.lowerBound))
            }
            return TruncationPoint(segment: index, size: view.size(of: index), end: offset)
        }
        return TruncationPoint(segment: index, size: found.position, end: min(offset, found.header.baseOffset))
    }

    private func lowerEnd(to point: TruncationPoint) {
        durableEnd.min(point.end.rawValue, ordering: .acquiringAndReleasing)
        readers.withLock { readers in
            readers.published.segments.removeLast(readers.published.segments.count - 1 - point.segment)
            readers.published.end = point.end
            readers.published.activeSize = point.size
            readers.published.startOffset = min(readers.published.startOffset, point.end)
            readers.published.truncationCount += 1
        }
        writer.withLock { $0.snapshots.removeAll { $0.offset > point.end } }
        durability.withLock { durability in
            durability.directorySyncedAt = nil
            durability.closedAt = nil
            durability.compaction.cleaned = durability.compaction.cleaned.map { min($0, point.end) }
        }
    }

    /// Removes the segments after `point`, the indexes of the segment that is truncated, and producer snapshots above
    /// the end. Truncates the segment last: an interruption leaves a longer log, never a gap.
    private func removeFiles(behind point: TruncationPoint, file: any File) throws(StorageError) {
        let active = view.active
        for entry in try fileSystem.storage.entries(directory).reversed() {
            guard let file = SegmentFiles.parse(entry.name) else { continue }
            let isObsolete =
                switch file.kind {
                case .producerSnapshot: file.base > point.end
                case .log: file.base > active.base
                case .offsetIndex, .timeIndex, .transactionIndex: file.base >= active.base
                }
            if isObsolete { try fileSystem.storage.remove(directory + "/" + entry.name) }
        }
        try fileSystem.storage.syncDirectory(directory)
        try file.storage.truncate(to: point.size)
        try file.storage.sync()
    }

    /// Loads the log from its files. All writes since the last sync are there: no power failure came in between, and
    /// gaps are those of the leader's log.
    private func reopened(from start: Offset) throws(StorageError) -> PartitionLog {
        var loader = LogLoader(
            partition: partition, directory: directory, fileSystem: fileSystem, configuration: configuration,
            isClean: false, recoveryPoint: recoveryPoint, unsynced: .present, handles: handles)
        return try loader.load(startOffset: start)
    }

    private func adopt(_ loaded: PartitionLog) {
        let (tail, producers) = loaded.writer.withLock { ($0.tail, $0.producers) }
        var (view, epochs) = loaded.readers.withLock { ($0.published, $0.epochs) }
        epochs.truncate(to: view.end)
        writer.withLock { writer in
            writer.tail = tail
            writer.producers = producers
            storeFirstUnstable(of: producers)
        }
        // A batch that was damaged in the meantime may have ended the log earlier.
        durableEnd.min(view.end.rawValue, ordering: .acquiringAndReleasing)
        readers.withLock { readers in
            view.truncationCount = readers.published.truncationCount + 1
            readers.published = view
            readers.epochs = epochs
        }
    }
}
