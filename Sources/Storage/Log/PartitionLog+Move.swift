// Moving a log to another log directory (KIP-113): a complete, synced copy of it there takes its place.
//
// Nothing is appended meanwhile. The maintenance lock is held, so that no sync, retention or compaction uses the old
// paths. Reads that have begun go on with the old files, which they have open.

package import Basics
import Environment
package import Records
import Synchronization

extension PartitionLog {
    /// Replaces the files of the log by those of the copy that `open` returns: it has the same records up to the same
    /// end, is synced, and was opened at its final path. `open` may rename partition directories. Throws `.closed`
    /// after `endMaintenance`, and what `open` throws; the log is unchanged then.
    package func move(_ open: () throws(StorageError) -> PartitionLog) throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            try truncateFailedWrite()
            let copy = try closingFiles(open)
            precondition(copy.endOffset == endOffset, "a copy ends where its log does")
            let tail = copy.writer.withLock { $0.tail }
            let closedAt = copy.durability.withLock { $0.closedAt }
            let location = copy.location
            let view = copy.view
            writer.withLock { writer in
                writer.tail = tail
                // The producers and epochs in memory hold for the copy, and may be more than its batches tell.
                writer.snapshots = [(tail.endOffset, writer.producers)]
            }
            durability.withLock { durability in
                durability.writtenEpochs = nil
                durability.directorySyncedAt = nil
                durability.closedAt = closedAt
                durability.syncedBytes = durability.appendedBytes
                durability.unsyncedSince = nil
                durability.syncingSince = nil
                // The copy may have records that compaction has removed from the log since.
                durability.compaction = CompactionProgress(moveCount: durability.compaction.moveCount + 1)
            }
            readers.withLock { readers in
                readers.location = location
                readers.published.segments = view.segments
                readers.published.activeSize = view.activeSize
                readers.published.reachesBucket = view.reachesBucket
                readers.published.startOffset = max(readers.published.startOffset, view.startOffset)
            }
            raiseRecoveryPoint(to: copy.recoveryPoint)
        }
    }

    /// Runs `open`, which renames the partition directory. Operations on the old path fail with `.closed`, from now on
    /// or, if `open` throws, until it returns.
    private func closingFiles(_ open: () throws(StorageError) -> PartitionLog) throws(StorageError) -> PartitionLog {
        let gate = location.fileSystem.gate
        gate.close()
        do throws(StorageError) {
            return try open()
        } catch {
            gate.open()
            throw error
        }
    }

    /// Returns whole batches of about `maxCount` bytes, and one at least, from the one that holds `offset` on; none at
    /// the end of the log. Blocks for the disk. Reads nothing from the bucket.
    package func batches(from offset: Offset, maxCount: Int) throws(StorageError) -> [RecordBatch] {
        try withSegments { view throws(StorageError) in try batches(view, from: offset, maxCount: maxCount) }
    }

    private func batches(_ view: Published, from offset: Offset, maxCount: Int) throws(StorageError) -> [RecordBatch] {
        guard offset < view.end else { return [] }
        guard !view.isInBucket(offset) else { throw .inBucket }
        for index in view.segments.indices[PartitionLog.segmentIndex(holding: offset, in: view)...] {
            var reading = SegmentReading(self, index: index, in: view, wait: .mayBlock)
            let found = try locate(offset, reading: &reading)
            if let damage = reading.passed, damage.offsets.contains(offset) {
                throw .corrupt(
                    path: reading.segment.path(.log), position: damage.bytes.lowerBound,
                    reason: damage.cause.description)
            }
            if let found { return try batches(of: index, in: view, from: found, maxCount: maxCount) }
        }
        return []
    }

    private func batches(
        of index: Int, in view: Published, from first: (position: Int, header: BatchHeader), maxCount: Int
    ) throws(StorageError) -> [RecordBatch] {
        let file = try view.segments[index].file()
        var scanner = SegmentScanner(
            file, from: first.position, offset: first.header.baseOffset, fileSize: view.size(of: index))
        var batches: [RecordBatch] = []
        while batches.isEmpty || scanner.position - first.position < maxCount, let batch = try scanner.next() {
            batches.append(batch)
        }
        if let cause = scanner.cause {
            // A truncation since the read began may have removed a part of the batch.
            let now = self.view
            guard now.end >= view.end, now.segments.contains(where: { $0 === view.segments[index] }) else { return [] }
            throw .corrupt(path: file.path, position: scanner.position, reason: cause.description)
        }
        return batches
    }
}
