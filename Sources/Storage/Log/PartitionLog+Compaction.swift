// The log's part in compaction: finds the cleanable segments and swaps in their replacements while reads continue.
//
// `CompactionRun` does the copying. The compaction progress is kept under the log's `durability` lock. Only records
// below both the last stable offset and the recovery point (the synced offset) are cleanable.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

extension PartitionLog {
    /// The state of compaction.
    package struct CompactionProgress: Sendable {
        /// The log is compacted below this offset; nil if it was never compacted.
        package var cleanedOffset: Offset?
        /// Compaction is disabled for this log because a batch could not be read.
        package var isUncleanable = false
        /// Set while the log is being copied to another log directory. Compaction could otherwise remove records that
        /// supersede ones already copied.
        package var isPaused = false
        /// Set during a reclamation step, which uses the same temporary files as compaction.
        package var isReclaiming = false
        /// The number of times the log has moved to another log directory.
        let moveCount: Int

        package init() { self.init(moveCount: 0) }

        init(moveCount: Int) { self.moveCount = moveCount }
    }

    /// Restores the cleaner offset from a checkpoint. Nil means that the log was never compacted.
    package func recordCompacted(below offset: Offset?) { durability.withLock { $0.compaction.cleanedOffset = offset } }

    /// Disables compaction because a batch cannot be read. The flag is not persisted; a restart or move clears it.
    package func recordUncleanable() { durability.withLock { $0.compaction.isUncleanable = true } }

    /// Records that `run` has compacted everything below `offset`. Does nothing if the log was moved or truncated
    /// since the run began, because it may now have other records below `offset`.
    package func recordCompacted(below offset: Offset, by run: CompactionRun) {
        maintenanceLock.withLock { _ in
            guard compaction.moveCount == run.moveCount, view.truncationCount == run.truncationCount else { return }
            recordCompacted(below: offset)
        }
    }

    /// Prevents new compactions from starting, or allows them again.
    package func pauseCompaction(_ isPaused: Bool) { durability.withLock { $0.compaction.isPaused = isPaused } }

    package var compaction: CompactionProgress { durability.withLock { $0.compaction } }

    /// The part of the log that may be compacted. `stable` is the last stable offset.
    package func cleanableRange(stable: Offset, now: Timestamp) throws(StorageError) -> CleanableRange {
        let view = view
        let configuration = configuration
        return CleanableRange(
            try compactionInfo(view, withIndexes: false), configuration: configuration, startOffset: view.startOffset,
            cleaned: compaction.cleanedOffset, stable: min(stable, recoveryPoint), now: now)
    }

    func compactionInfo(_ view: ReadView, withIndexes: Bool) throws(StorageError) -> [CompactionSegmentInfo] {
        let needsAge = configuration.compactionLagMilliseconds > 0
        let needsFirstTimestamp = configuration.compactionLagMaxMilliseconds < .max
        var all: [CompactionSegmentInfo] = []
        for index in view.segments.indices {
            var metadata = CompactionSegmentInfo(needsAge ? try metadata(of: index, in: view) : view.info(of: index))
            let segment = view.segments[index]
            if needsFirstTimestamp, metadata.segment.size >= BatchHeader.size {
                metadata.firstTimestamp = try segment.firstTimestamp(isSealed: !metadata.segment.isActive)
            }
            if withIndexes, !metadata.segment.isActive {
                metadata.offsetIndexBytes = try fileSize(segment.path(.offsetIndex))
                metadata.timeIndexBytes = try fileSize(segment.path(.timeIndex))
            }
            all.append(metadata)
        }
        return all
    }

    private func fileSize(_ path: String) throws(StorageError) -> Int {
        try fileSystem.storage.attributes(path)?.size ?? 0
    }

    /// The last batch of each known producer.
    func lastBatches() -> [Int64: CompactionRules.LastBatch] {
        producers.producers.reduce(into: [:]) { batches, entry in
            batches[entry.key] = CompactionRules.LastBatch(
                offset: entry.value.batches.last?.lastOffset, epoch: entry.value.epoch)
        }
    }

    /// Replaces the `old` segments with the compacted segment of `size` bytes at `offsets`. Returns the old files'
    /// `.deleted` paths, which the caller removes later. Throws `.closed` if the old segments are no longer in the log.
    /// A failure once renaming has begun disables maintenance (such as retention and compaction) on this log, and the
    /// next startup completes or undoes the swap.
    func swap(
        _ old: [Segment], with offsets: Range<Offset>, size: Int, reclamation: Segment.ReclamationState = .untouched
    ) throws(StorageError) -> [String] {
        var hasBegun = false
        do {
            return try withMaintenanceLock { () throws(StorageError) in
                guard let range = position(of: old) else { throw .closed }
                // Reclamation keeps the last batch, so it leaves no new gap.
                if reclamation != .emptied {
                    try recordCompactionGap(offsets.upperBound..<view.segments[range.upperBound].base)
                }
                try PartitionLog.pinOpen(old)
                hasBegun = true
                return try swapFiles(old, base: offsets.lowerBound, size: size, range: range, reclamation: reclamation)
            }
        } catch {
            Coverage.mark("log: a compaction swap fails midway", if: hasBegun)
            if hasBegun { endMaintenance() }
            throw error
        }
    }

    /// Opens the files of `segments`, so that readers can use them until the broker restarts if the swap fails midway.
    /// After an error, such as a lack of file descriptors, none stays open.
    private static func pinOpen(_ segments: [Segment]) throws(StorageError) {
        do throws(StorageError) {
            for segment in segments { try segment.openAll() }
        } catch {
            for segment in segments { segment.closeAll() }
            throw error
        }
    }

    private func swapFiles(
        _ old: [Segment], base: Offset, size: Int, range: Range<Int>, reclamation: Segment.ReclamationState
    ) throws(StorageError) -> [String] {
        let end = view.segments[range.upperBound].base
        try SegmentSwap.rename(
            base, in: directory, from: SegmentFiles.cleanedSuffix, to: SegmentFiles.swapSuffix, fileSystem: fileSystem)
        for segment in old { segment.invalidatePaths() }
        let paths = try markDeleted(old[...]) { $0 > base && $0 < end }
        try SegmentSwap.rename(base, in: directory, from: SegmentFiles.swapSuffix, to: "", fileSystem: fileSystem)
        let new = Segment(
            sealedAt: size, base: base, in: LocalSegmentStore(directory: directory, fileSystem: fileSystem),
            isVerified: true, handles: handles)
        new.state.withLock { $0.reclamation = reclamation }
        // The range is still valid: appends only add segments after it, and removals need the maintenance lock.
        readers.withLock { $0.published.segments.replaceSubrange(range, with: [new]) }
        return paths
    }

    /// The indices of `segments`, or nil unless they are all still in the log, consecutive and sealed.
    private func position(of segments: [Segment]) -> Range<Int>? {
        let all = view.segments
        guard let first = segments.first, let start = all.firstIndex(where: { $0 === first }),
            start + segments.count < all.count, zip(all[start...], segments).allSatisfy({ $0 === $1 })
        else { return nil }
        return start..<start + segments.count
    }
}
