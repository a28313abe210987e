// Compaction of a log: which segments may be compacted, and the replacement of segments while readers use them.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

extension PartitionLog {
    /// The state of compaction.
    package struct CompactionProgress: Sendable {
        /// Everything below was compacted; nil if nothing was.
        package var cleaned: Offset?
        /// A batch could not be read: the log is not compacted any more.
        package var isUncleanable = false
        /// The log is being copied to another log directory. Compaction would remove records that replace copied ones.
        package var isPaused = false
        /// How often the log was moved to another log directory.
        let moveCount: Int

        package init() { self.init(moveCount: 0) }

        init(moveCount: Int) { self.moveCount = moveCount }
    }

    /// Records what a checkpoint says: everything below `offset` was compacted, or nothing if it is nil.
    package func recordCompacted(below offset: Offset?) { durability.withLock { $0.compaction.cleaned = offset } }

    /// Records that a batch cannot be read: no compaction begins any more.
    package func recordUncleanable() { durability.withLock { $0.compaction.isUncleanable = true } }

    /// Records that `run` has compacted everything below `offset`. Does nothing if the log was moved since the run
    /// began.
    package func recordCompacted(below offset: Offset, by run: CompactionRun) {
        durability.withLock { durability in
            if durability.compaction.moveCount == run.moveCount { durability.compaction.cleaned = offset }
        }
    }

    /// Prevents that a compaction begins, or allows it again.
    package func pauseCompaction(_ isPaused: Bool) { durability.withLock { $0.compaction.isPaused = isPaused } }

    package var compaction: CompactionProgress { durability.withLock { $0.compaction } }

    /// The part of the log that may be compacted. `stable` is the last stable offset.
    package func cleanableRange(stable: Offset, now: Timestamp) throws(StorageError) -> CleanableRange {
        let view = view
        let configuration = configuration
        return CleanableRange(
            try compactionInfo(view, withIndexes: false), configuration: configuration, startOffset: view.startOffset,
            cleaned: compaction.cleaned, stable: min(stable, recoveryPoint), now: now)
    }

    func compactionInfo(_ view: Published, withIndexes: Bool) throws(StorageError) -> [CompactionSegmentInfo] {
        let needsFirstTimestamp = configuration.compactionLagMaxMilliseconds < .max
        var all: [CompactionSegmentInfo] = []
        for index in view.segments.indices {
            var metadata = CompactionSegmentInfo(try metadata(of: index, in: view))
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
        producers.producers.mapValues { producer in
            CompactionRules.LastBatch(offset: producer.batches.last?.lastOffset, epoch: producer.epoch)
        }
    }

    /// Replaces the segments `old` by the compacted one at `base`, which has `size` bytes. Returns the paths of the old
    /// files, which readers may still have open. Throws `.closed` if the old segments are not in the log any more. A
    /// failure after the first rename ends the maintenance of the log: the next start finishes the replacement.
    func swap(_ old: [Segment], with base: Offset, size: Int) throws(StorageError) -> [String] {
        var hasBegun = false
        do {
            return try withMaintenanceLock { () throws(StorageError) in
                guard let range = position(of: old) else { throw .closed }
                hasBegun = true
                return try swapNames(old, base: base, size: size, range: range)
            }
        } catch {
            if hasBegun { endMaintenance() }
            throw error
        }
    }

    private func swapNames(
        _ old: [Segment], base: Offset, size: Int, range: Range<Int>
    ) throws(StorageError) -> [String] {
        let end = view.segments[range.upperBound].base
        try SegmentSwap.rename(
            base, in: directory, from: SegmentFiles.cleanedSuffix, to: SegmentFiles.swapSuffix, fileSystem: fileSystem)
        // If a later step fails, readers use the open files until the next start.
        for segment in old { try segment.openAll() }
        for segment in old { segment.closeFiles() }
        let paths = try markDeleted(old[...]) { $0 > base && $0 < end }
        try SegmentSwap.rename(base, in: directory, from: SegmentFiles.swapSuffix, to: "", fileSystem: fileSystem)
        let new = Segment(
            sealedAt: size, base: base, in: LocalSegmentStore(directory: directory, fileSystem: fileSystem),
            isChecked: true,
            handles: handles)
        // Appends add segments after the range, and removals need the maintenance lock: the range has not moved.
        readers.withLock { $0.published.segments.replaceSubrange(range, with: [new]) }
        return paths
    }

    /// The indices of `segments`; nil unless the log has them all, one after the other, before the active segment.
    private func position(of segments: [Segment]) -> Range<Int>? {
        let all = view.segments
        guard let first = segments.first, let start = all.firstIndex(where: { $0 === first }),
            start + segments.count < all.count,
            zip(all[start...], segments).allSatisfy({ $0 === $1 })
        else { return nil }
        return start..<start + segments.count
    }
}
