// Log truncation, with which a follower removes trailing records that its leader does not have (KIP-101).
//
// First the recovery point is lowered and the shorter log is published. Then files are removed and truncated. Finally,
// the log is reloaded as in crash recovery, which rebuilds indexes, epochs, producer state and aborted transactions as
// of the new end. A response that is still sending a removed range hits the end of the file.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

extension PartitionLog {
    /// Removes all batches containing `offset` or later offsets. Returns the new log end offset, which is lower than
    /// `offset` if that was inside a batch. No write may be in progress.
    ///
    /// The offsets will be reused, so the caller must write the recovery point and cleaner checkpoints before the next
    /// append. If the call fails and `needsTruncationRetry` is true, it must be retried.
    ///
    /// `saveCheckpoints` is called before any file changes. Without it, a crash during the truncation can leave a log
    /// that ends below its checkpointed recovery point or high watermark, which startup reports as a loss.
    /// On a full disk, the truncation accepts that risk, because it may be what frees the space.
    ///
    /// The log is never truncated below its first local segment; that takes `truncateFully`.
    package func truncate(
        to offset: Offset, saveCheckpoints: () throws(StorageError) -> Void = { () throws(StorageError) in }
    ) throws(StorageError) -> Offset {
        guard offset < endOffset || needsTruncationRetry else { return endOffset }
        try withMaintenanceLock { () throws(StorageError) in
            try truncateFailedWriteFiles()
            let point = try truncationPoint(at: max(offset, view.segments[0].base))
            let active = try view.segments[point.segment].file()
            // Reads and retries need the indexes until the log is reloaded.
            if !needsTruncationRetry { try view.segments[point.segment].pinIndexes() }
            let checkpointedIndexes = readCheckpointedIndexes(before: point)
            for segment in view.segments[point.segment...] { segment.invalidatePaths() }
            try truncating { () throws(StorageError) in
                lowerEnd(to: point)
                try checkpointBeforeTruncation(saveCheckpoints)
                if checkpointedIndexes == nil { try RecoveryCheckpoint.remove(in: directory, fileSystem: fileSystem) }
                try forgetCompactionGaps(ifAnyAbove: point.end)
                try removeFiles(after: point, file: active)
                if let checkpointedIndexes { recreate(checkpointedIndexes) }
                adoptState(try reload(from: min(startOffset, point.end)))
            }
            try recordPresentCompactionGaps()
        }
        return endOffset
    }

    func checkpointBeforeTruncation(_ save: () throws(StorageError) -> Void) throws(StorageError) {
        do throws(StorageError) {
            try save()
        } catch {
            Coverage.mark("log: cannot checkpoint before a truncation")
            guard error.isOutOfResources else { throw error }
        }
    }

    /// Where a truncated log ends.
    private struct TruncationPoint {
        /// The index of the last remaining segment, and its new size.
        var segment: Int
        var size: Int
        var end: Offset
    }

    private func truncationPoint(at offset: Offset) throws(StorageError) -> TruncationPoint {
        let view = view
        let index = PartitionLog.segmentIndex(holding: offset, in: view)
        var cursor = SegmentCursor(self, index: index, in: view, access: .mayBlock)
        guard let found = try locate(offset, cursor: &cursor) else {
            if let damage = cursor.skippedDamage, damage.offsets.contains(offset) {
                return TruncationPoint(
                    segment: index, size: damage.bytes.lowerBound, end: min(offset, damage.offsets.lowerBound))
            }
            return TruncationPoint(segment: index, size: view.size(of: index), end: offset)
        }
        return TruncationPoint(segment: index, size: found.position, end: min(offset, found.header.baseOffset))
    }

    private typealias IndexCopy = (path: String, content: ByteSlice)

    /// Returns the index files with which the reload can resume at the recovery checkpoint, or nil if the truncation
    /// may remove records that the checkpoint covers.
    private func readCheckpointedIndexes(before point: TruncationPoint) -> [IndexCopy]? {
        let view = view
        let coveredSize = view.active.state.withLock { $0.checkpointed.size }
        guard !needsTruncationRetry, point.segment == view.segments.count - 1, coveredSize > 0,
            coveredSize <= point.size
        else { return nil }
        var copies: [IndexCopy] = []
        for path in [view.active.path(.offsetIndex), view.active.path(.timeIndex)] {
            guard let content = try? CheckpointFile.content(path, fileSystem: fileSystem) else { return nil }
            copies.append((path, content))
        }
        return copies
    }

    /// Writes new files, because the reload shortens them while readers still map the old ones. After a failed write,
    /// the checkpoint does not match, and the reload scans the whole segment.
    private func recreate(_ indexes: [IndexCopy]) {
        Coverage.mark("log: truncate above a recovery checkpoint")
        for (path, content) in indexes { try? fileSystem.open(path, mode: .replace).write([content], at: 0) }
    }

    /// Publishes the shorter log to readers before any file changes. Incrementing `truncationCount` invalidates the
    /// syncs and retention decisions in progress.
    private func lowerEnd(to point: TruncationPoint) {
        atomicRecoveryPoint.min(point.end.rawValue, ordering: .acquiringAndReleasing)
        readers.withLock { readers in
            readers.published.segments.removeLast(readers.published.segments.count - 1 - point.segment)
            readers.published.end = point.end
            readers.published.activeSize = point.size
            readers.published.startOffset = min(readers.published.startOffset, point.end)
            readers.published.truncationCount += 1
        }
        writer.withLock { $0.pendingSnapshots.removeAll { $0.offset > point.end } }
        durability.withLock { durability in
            durability.directorySyncedAt = nil
            durability.closedAt = nil
            durability.compaction.cleanedOffset = durability.compaction.cleanedOffset.map { min($0, point.end) }
        }
    }

    /// Removes the segments after `point`, the indexes of the segment that is truncated, and producer snapshots above
    /// the end. Truncates the segment last: an interruption leaves a longer log, never a gap.
    private func removeFiles(after point: TruncationPoint, file: any File) throws(StorageError) {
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

    /// Reloads the log from its files. All unsynced writes are present because no power failure intervened, so any
    /// offset gaps come from the leader's log.
    private func reload(from start: Offset) throws(StorageError) -> PartitionLog {
        var loader = LogLoader(
            partition: partition, directory: directory, fileSystem: fileSystem, configuration: configuration,
            isClean: false, recoveryPoint: recoveryPoint, unsynced: .present, handles: handles)
        loader.isReload = true
        loader.producerLimit = makeProducerReplayLimit()
        defer { loader.producerLimit?.finish() }
        return try loader.load(startOffset: start, mayBeInBucket: view.hasRemoteRecords)
    }

    private func adoptState(_ loaded: PartitionLog) {
        let tail = loaded.writer.withLock { $0.tail }
        var producers = loaded.producers
        producers.inheritRecency(from: self.producers)
        var (view, epochs) = loaded.readers.withLock { ($0.published, $0.epochs) }
        epochs.truncate(to: view.end)
        writer.withLock { writer in
            writer.tail = tail
            writer.producers = producers
            storeFirstUnstable(of: producers)
        }
        enforceProducerLimit()
        // Newly found damage may have made the reloaded log shorter than requested.
        atomicRecoveryPoint.min(view.end.rawValue, ordering: .acquiringAndReleasing)
        readers.withLock { readers in
            view.truncationCount = readers.published.truncationCount + 1
            readers.published = view
            readers.epochs = epochs
        }
    }
}
