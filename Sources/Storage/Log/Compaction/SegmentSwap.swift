// Replacement of segments by the compacted one. The file names show which steps were done. The partition directory is
// synced after each step:
//
//     step | names on disk                           | what the next start does
//     -----+-----------------------------------------+------------------------------------------------------------
//     1    | new: .cleaned           old: unchanged  | removes the new files: they may be incomplete
//     2    | new: .cleaned and .swap old: unchanged  | removes the new files: some are not renamed
//     3    | new: .swap              old: unchanged  | removes the old segments below the end of the new, renames the new
//     4    | new: .swap              old: .deleted   | as in step 3, with the old segments that are left
//     5    | new: .swap and final    old: .deleted   | renames the other new files, rebuilds missing indexes
//     6    | new: final              old: .deleted   | removes the old files
//
// The rules are those of Kafka, so that either can open the other's log directories. A .swap file whose base offset is
// not below that of a .cleaned file belongs to step 2. In steps 2 and 5 the .log file is renamed first.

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

    private struct Found {
        var cleaned: [(name: String, base: Offset)] = []
        var swaps: [(name: String, base: Offset, kind: SegmentFileKind)] = []
        var others: [(name: String, base: Offset)] = []
    }

    private static func find(_ directory: String, fileSystem: any FileSystem) throws(StorageError) -> Found {
        var found = Found()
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

    /// How interrupted replacements are finished.
    private struct Plan {
        /// New files that may be incomplete, and are removed.
        var unfinished: [String]
        /// Files of old segments, which are removed.
        var replaced: [String]
        /// The base offsets of the new segments.
        var bases: [Offset]
    }

    /// Returns nil if there is nothing to finish. Throws if a new segment is damaged.
    private static func plan(_ directory: String, fileSystem: any FileSystem) throws(StorageError) -> Plan? {
        let found = try find(directory, fileSystem: fileSystem)
        guard !found.cleaned.isEmpty || !found.swaps.isEmpty else { return nil }
        let unfinished = found.cleaned.map(\.base).min()
        let isValid = { (base: Offset) in unfinished.map { base < $0 } ?? true }
        let invalid = found.cleaned.map(\.name) + found.swaps.filter { !isValid($0.base) }.map(\.name)
        let swaps = found.swaps.filter { isValid($0.base) }
        var replaced: [Range<Offset>] = []
        let logs = found.others.compactMap { SegmentFiles.parse($0.name)?.kind == .log ? $0.base : nil }.sorted()
        for swap in swaps where swap.kind == .log {
            guard let last = try lastBatch(of: directory + "/" + swap.name, base: swap.base, fileSystem: fileSystem)
            else { continue }
            let range = swap.base..<last.batch.header.nextOffset
            try require(last, replacing: range, of: logs, directory: directory, fileSystem: fileSystem)
            replaced.append(range)
        }
        return Plan(
            unfinished: invalid,
            replaced: found.others.filter { file in replaced.contains { $0.contains(file.base) } }.map(\.name),
            bases: Set(swaps.map(\.base)).sorted())
    }

    /// Throws the error that `recover` would throw. Changes nothing.
    static func check(_ directory: String, fileSystem: any FileSystem) throws(StorageError) {
        _ = try plan(directory, fileSystem: fileSystem)
    }

    /// Whether `name` may be a file of an interrupted replacement. Without one `recover` has nothing to do.
    static func mayBeUnfinished(_ name: String) -> Bool {
        name.hasSuffix(SegmentFiles.cleanedSuffix) || name.hasSuffix(SegmentFiles.swapSuffix)
    }

    /// Finishes or undoes interrupted replacements. To be called before the log is loaded.
    static func recover(_ directory: String, fileSystem: any FileSystem) throws(StorageError) {
        guard let plan = try plan(directory, fileSystem: fileSystem) else { return }
        try remove(plan.unfinished, directory: directory, fileSystem: fileSystem)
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

    private struct Last {
        var batch: RecordBatch
        var path: String
        var position: Int
    }

    /// Returns the last batch of a .log file. Throws if any batch is damaged.
    private static func lastBatch(
        of path: String, base: Offset, fileSystem: any FileSystem
    ) throws(StorageError) -> Last? {
        var scanner = try scanner(of: path, base: base, fileSystem: fileSystem)
        var last: Last?
        while let batch = try scanner.next() {
            last = Last(batch: batch, path: path, position: scanner.position - batch.bytes.count)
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

    /// The offset of the last batch decides which old segments are removed, and no checksum covers it. So this throws,
    /// before anything is removed, unless the last of those segments has the batch, too. `logs` has the base offsets of
    /// all segments.
    private static func require(
        _ last: Last, replacing range: Range<Offset>, of logs: [Offset], directory: String, fileSystem: any FileSystem
    ) throws(StorageError) {
        guard let old = logs.last(where: { range.contains($0) }), old > range.lowerBound else { return }
        var scanner = try scanner(
            of: directory + "/" + SegmentFiles.name(old, kind: .log), base: old, fileSystem: fileSystem)
        while let batch = try scanner.next() {
            guard batch.header.lastOffset >= last.batch.header.lastOffset else { continue }
            if (try? isRemaining(last.batch, of: batch)) ?? false { return }
            throw misplaced(last)
        }
        // An interrupted removal may have removed some of the old segments. The last segment of a log is never
        // replaced.
        guard scanner.cause == nil, old != logs.last else { throw misplaced(last) }
    }

    private static func misplaced(_ last: Last) -> StorageError {
        .corrupt(
            path: last.path, position: last.position,
            reason:
                "the last batch has offset \(last.batch.header.baseOffset), but the segments to be replaced have no such batch"
        )
    }

    /// Whether `batch` can be `old` after compaction, which keeps the offsets, the producer and the content of records.
    private static func isRemaining(_ batch: RecordBatch, of old: RecordBatch) throws(RecordError) -> Bool {
        let new = batch.header
        let previous = old.header
        guard new.baseOffset == previous.baseOffset, new.lastOffsetDelta == previous.lastOffsetDelta,
            new.producerId == previous.producerId, new.producerEpoch == previous.producerEpoch,
            new.baseSequence == previous.baseSequence, new.isControl == previous.isControl
        else { return false }
        var kept = try RecordReader(batch, expansionLimit: .max)
        guard let record = try kept.next() else { return true }
        var all = try RecordReader(old, expansionLimit: .max)
        while let other = try all.next() {
            guard other.offset == record.offset else { continue }
            return other.timestamp == record.timestamp && other.key == record.key && other.value == record.value
        }
        return false
    }
}
