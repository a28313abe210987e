// Crash-safe replacement of segments with their compacted copy. File name suffixes record the progress, and the
// partition directory is synced after each step:
//
//     step | new files          | old files | recovery at startup
//     -----+--------------------+-----------+-----------------------------------------------------------
//     1    | .cleaned           | unchanged | remove the new files, which may be incomplete
//     2    | .cleaned and .swap | unchanged | remove the new files, which are only partly renamed
//     3    | .swap              | unchanged | remove the old segments that the new one covers; rename it
//     4    | .swap              | .deleted  | as in step 3, for the remaining old segments
//     5    | .swap and final    | .deleted  | rename the remaining new files; rebuild missing indexes
//     6    | final              | .deleted  | remove the old files
//
// The protocol matches Kafka's, so either broker can open the other's log directories. A .swap file belongs to step 2
// if its base offset is at or above that of a .cleaned file. In steps 2 and 5, the .log file is renamed first.
//
// `PartitionLog` performs a swap. This file has the rename step and the startup recovery, which `LogLoader` runs.

import Basics
import Bytes
import Environment
import Records

enum SegmentSwap {
    /// Steps 2 and 5: changes the suffix of the files of the segment at `base`, and syncs the partition directory.
    static func rename(
        _ base: Offset, in directory: String, from old: String, to new: String, fileSystem: any FileSystem
    ) throws(StorageError) {
        for kind in SegmentFileKind.allCases where kind != .producerSnapshot {
            let path = directory + "/" + SegmentFiles.name(base, kind: kind)
            guard try fileSystem.storage.attributes(path + old) != nil else { continue }
            try fileSystem.storage.rename(path + old, to: path + new)
        }
        try fileSystem.storage.syncDirectory(directory)
    }

    private struct SwapListing {
        var cleaned: [(name: String, base: Offset)] = []
        var swaps: [(name: String, base: Offset, kind: SegmentFileKind)] = []
        var others: [(name: String, base: Offset)] = []
    }

    private static func listFiles(_ directory: String, fileSystem: any FileSystem) throws(StorageError) -> SwapListing {
        var found = SwapListing()
        for entry in try fileSystem.storage.entries(directory) {
            if let file = SegmentFiles.parse(entry.name, suffix: SegmentFiles.cleanedSuffix) {
                found.cleaned.append((entry.name, file.base))
            } else if let file = SegmentFiles.parse(entry.name, suffix: SegmentFiles.swapSuffix) {
                found.swaps.append((entry.name, file.base, file.kind))
            } else if let file = SegmentFiles.parse(entry.name) {
                found.others.append((entry.name, file.base))
            }
        }
        return found
    }

    /// The file operations that complete or undo interrupted swaps.
    private struct SwapRecoveryPlan {
        /// New files that may be incomplete, and are removed.
        var unfinished: [String]
        /// Files of old segments, which are removed.
        var replaced: [String]
        /// The base offsets of the new segments.
        var bases: [Offset]
        /// The offsets that the new segments span.
        var offsets: [Range<Offset>]
    }

    /// Returns nil if there is nothing to finish. Throws if a new segment is damaged.
    private static func plan(_ directory: String, fileSystem: any FileSystem) throws(StorageError) -> SwapRecoveryPlan?
    {
        let found = try listFiles(directory, fileSystem: fileSystem)
        guard !found.cleaned.isEmpty || !found.swaps.isEmpty else { return nil }
        let unfinished = found.cleaned.map(\.base).min()
        let isValid = { (base: Offset) in unfinished.map { base < $0 } ?? true }
        let invalid = found.cleaned.map(\.name) + found.swaps.filter { !isValid($0.base) }.map(\.name)
        let swaps = found.swaps.filter { isValid($0.base) }
        var replaced: [Range<Offset>] = []
        let logs = found.others.compactMap { SegmentFiles.parse($0.name)?.kind == .log ? $0.base : nil }.sorted()
        for swap in swaps where swap.kind == .log {
            guard let last = try lastBatch(of: directory + "/" + swap.name, base: swap.base, fileSystem: fileSystem)
            else {
                replaced.append(swap.base..<swap.base)
                continue
            }
            let range = swap.base..<last.batch.header.nextOffset
            try verifyLastBatch(last, replacing: range, of: logs, directory: directory, fileSystem: fileSystem)
            replaced.append(range)
        }
        return SwapRecoveryPlan(
            unfinished: invalid,
            replaced: found.others.filter { file in replaced.contains { $0.contains(file.base) } }.map(\.name),
            bases: Set(swaps.map(\.base)).sorted(), offsets: replaced)
    }

    /// Returns the offsets of the segments that `recover` would put in place, or throws its error. Changes nothing.
    static func check(_ directory: String, fileSystem: any FileSystem) throws(StorageError) -> [Range<Offset>] {
        try plan(directory, fileSystem: fileSystem)?.offsets ?? []
    }

    /// Whether `name` may belong to an interrupted swap. If no file does, `recover` can be skipped.
    static func mayBeUnfinished(_ name: String) -> Bool {
        name.hasSuffix(SegmentFiles.cleanedSuffix) || name.hasSuffix(SegmentFiles.swapSuffix)
    }

    /// Completes or undoes interrupted swaps. Must be called before the log is loaded.
    static func recover(_ directory: String, fileSystem: any FileSystem) throws(StorageError) {
        guard let plan = try plan(directory, fileSystem: fileSystem) else { return }
        Coverage.mark("startup: undo an interrupted compaction", if: !plan.unfinished.isEmpty)
        try remove(plan.unfinished, directory: directory, fileSystem: fileSystem)
        Coverage.mark("startup: finish an interrupted compaction", if: !plan.bases.isEmpty)
        try remove(plan.replaced, directory: directory, fileSystem: fileSystem)
        for base in plan.bases {
            try rename(base, in: directory, from: SegmentFiles.swapSuffix, to: "", fileSystem: fileSystem)
        }
    }

    private static func remove(
        _ names: [String], directory: String, fileSystem: any FileSystem
    ) throws(StorageError) {
        guard !names.isEmpty else { return }
        for name in names { try fileSystem.storage.remove(directory + "/" + name) }
        try fileSystem.storage.syncDirectory(directory)
    }

    private struct LocatedBatch {
        var batch: RecordBatch
        var path: String
        var position: Int
    }

    /// Returns the last batch of a .log file. Throws if any batch is damaged.
    private static func lastBatch(
        of path: String, base: Offset, fileSystem: any FileSystem
    ) throws(StorageError) -> LocatedBatch? {
        var scanner = try scanner(of: path, base: base, fileSystem: fileSystem)
        var last: LocatedBatch?
        while let batch = try scanner.next() {
            last = LocatedBatch(batch: batch, path: path, position: scanner.position - batch.bytes.count)
        }
        guard let cause = scanner.cause else { return last }
        throw .corrupt(path: path, position: scanner.position, reason: cause.description)
    }

    private static func scanner(
        of path: String, base: Offset, fileSystem: any FileSystem
    ) throws(StorageError) -> SegmentScanner {
        let file = try fileSystem.storage.open(path, mode: .read)
        return SegmentScanner(file, offset: base, fileSize: try file.storage.size())
    }

    /// Checks the new segment's last batch against the last old segment in `range`, and throws if they conflict. That
    /// batch's offset determines which old segments are removed, and no checksum covers it, so it must be verified
    /// before any removal. No check is needed if only the segment with the same base offset is replaced. `logs` lists
    /// the base offsets of all segments.
    private static func verifyLastBatch(
        _ last: LocatedBatch, replacing range: Range<Offset>, of logs: [Offset], directory: String,
        fileSystem: any FileSystem
    ) throws(StorageError) {
        guard let old = logs.last(where: { range.contains($0) }), old > range.lowerBound else { return }
        var scanner = try scanner(
            of: directory + "/" + SegmentFiles.name(old, kind: .log), base: old, fileSystem: fileSystem)
        while let batch = try scanner.next() {
            guard batch.header.lastOffset >= last.batch.header.lastOffset else { continue }
            if (try? isCompactedForm(last.batch, of: batch)) ?? false { return }
            throw unmatchedBatchError(last)
        }
        // An interrupted removal may have removed some of the old segments. The last segment of a log is never
        // replaced.
        guard scanner.cause == nil, old != logs.last else { throw unmatchedBatchError(last) }
    }

    private static func unmatchedBatchError(_ last: LocatedBatch) -> StorageError {
        .corrupt(
            path: last.path, position: last.position,
            reason:
                """
                the last batch has offset \(last.batch.header.baseOffset), but the segments to be replaced have \
                no such batch
                """
        )
    }

    /// Whether `batch` could be the result of compacting `old`. Compares the offsets, the producer fields and the first
    /// retained record, all of which compaction preserves.
    private static func isCompactedForm(_ batch: RecordBatch, of old: RecordBatch) throws(RecordError) -> Bool {
        let new = batch.header
        let previous = old.header
        guard new.baseOffset == previous.baseOffset, new.lastOffsetDelta == previous.lastOffsetDelta,
            new.producerId == previous.producerId, new.producerEpoch == previous.producerEpoch,
            new.baseSequence == previous.baseSequence, new.isControl == previous.isControl
        else { return false }
        var kept = try RecordReader(batch, maxDecompressedBytes: .max)
        guard let record = try kept.next() else { return true }
        var all = try RecordReader(old, maxDecompressedBytes: .max)
        while let other = try all.next() {
            guard other.offset == record.offset else { continue }
            return other.timestamp == record.timestamp && other.key == record.key && other.value == record.value
        }
        return false
    }
}
