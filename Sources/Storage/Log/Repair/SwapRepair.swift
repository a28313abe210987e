// Repairs a log in which an interrupted compaction left a damaged `.swap` segment (`SegmentSwap`). A broker refuses to
// open such a log, because it cannot tell which segments hold which records.
//
// If the old segments, including `.deleted` files, still contain all records, they are restored. If they are gone, the
// compacted segment takes their place and is checked like any other.
//
// If the old segments exist but lack some records, the repair throws and the operator must choose. `LogRepair` runs
// this while no broker is using the directory.

import Basics
import Bytes
import Environment
import Records

struct SwapRepair {
    private let path: String
    private let base: Offset
    private let directory: String
    private let fileSystem: any FileSystem

    /// A segment that was to be replaced, or a later one.
    private struct Source {
        var base: Offset
        /// The offset after its last good batch.
        var end: Offset
        /// Its file has the suffix `.deleted`.
        var isDeleted: Bool
    }

    /// Returns nil unless `path` names a .log file with the suffix `.swap`.
    init?(_ path: String, in directory: String, fileSystem: any FileSystem) {
        guard let name = path.split(separator: "/").last,
            let file = SegmentFiles.parse(String(name), suffix: SegmentFiles.swapSuffix), file.kind == .log
        else { return nil }
        self.path = path
        base = file.base
        self.directory = directory
        self.fileSystem = fileSystem
    }

    /// Repairs the log and returns a description of the action taken. `reason` explains why the log could not be
    /// opened.
    func run(_ reason: String) throws(StorageError) -> String {
        let sources = try sources()
        guard sources.first?.base == base else {
            try SegmentSwap.rename(base, in: directory, from: SegmentFiles.swapSuffix, to: "", fileSystem: fileSystem)
            return "\(path) is damaged, but was swapped in because the original segments no longer exist"
        }
        guard try coversAllBatches(sources) else {
            let old = directory + "/" + SegmentFiles.name(base, kind: .log)
            throw .malformed(
                path: path,
                reason:
                    """
                    \(reason), and the original segments are missing records that this compacted segment \
                    contains. Move one of two files out of the directory and run the repair again: move \(old) to \
                    keep the compacted segment's valid records, or move \(path) to keep the original segments' \
                    records
                    """)
        }
        try restore(sources)
        let backupPath = try DamageBackups(directory, fileSystem: fileSystem).rename(path)
        for kind in SegmentFileKind.allCases {
            let index = directory + "/" + SegmentFiles.name(base, kind: kind) + SegmentFiles.swapSuffix
            try fileSystem.storage.removeIfPresent(index)
        }
        try fileSystem.storage.syncDirectory(directory)
        return
            """
            rolled back an interrupted compaction because its new segment is damaged; no records were lost; \
            backed up the segment as \(backupPath)
            """
    }

    /// The segments from `base` on, as they were before the replacement began.
    private func sources() throws(StorageError) -> [Source] {
        var isDeleted: [Offset: Bool] = [:]
        for entry in try fileSystem.storage.entries(directory) {
            if let file = SegmentFiles.parse(entry.name), file.kind == .log {
                isDeleted[file.base] = false
            } else if let file = SegmentFiles.parse(entry.name, suffix: SegmentFiles.deletedSuffix), file.kind == .log {
                isDeleted[file.base] = isDeleted[file.base] ?? true
            }
        }
        var found: [Source] = []
        for (base, isDeleted) in isDeleted.sorted(by: { $0.key < $1.key }) where base >= self.base {
            // The files of an earlier compaction may not have been removed yet.
            if isDeleted, let last = found.last, base < last.end { continue }
            let name =
                directory + "/" + SegmentFiles.name(base, kind: .log) + (isDeleted ? SegmentFiles.deletedSuffix : "")
            found.append(Source(base: base, end: try end(of: name, base: base), isDeleted: isDeleted))
        }
        return found
    }

    private func end(of path: String, base: Offset) throws(StorageError) -> Offset {
        let (file, size) = try fileSystem.storage.openWithSize(path)
        var scanner = SegmentScanner(file, offset: base, fileSize: size)
        var end = base
        while let batch = try scanner.next() { end = batch.header.nextOffset }
        return end
    }

    /// Whether `sources` cover every valid batch of the compacted segment except the last. No checksum covers the last
    /// batch's offset, so that offset may itself be the damage.
    private func coversAllBatches(_ sources: [Source]) throws(StorageError) -> Bool {
        let (file, size) = try fileSystem.storage.openWithSize(path)
        var walk = SegmentWalk(
            file, start: SegmentWalk.Start(position: 0, nextOffset: base), end: size, bound: Offset(.max),
            epochs: LeaderEpochs())
        var previous: BatchHeader?
        while let step = try walk.next() {
            guard case .batch(let batch, _) = step else { continue }
            if let previous,
                !sources.contains(where: { $0.base <= previous.baseOffset && previous.nextOffset <= $0.end })
            {
                return false
            }
            previous = batch.header
        }
        return true
    }

    /// Removes the `.deleted` suffix from the segments' files. Each .log file is renamed first, because startup removes
    /// orphaned indexes.
    private func restore(_ sources: [Source]) throws(StorageError) {
        for source in sources where source.isDeleted {
            for kind in SegmentFileKind.allCases where kind != .producerSnapshot {
                let path = directory + "/" + SegmentFiles.name(source.base, kind: kind)
                guard try fileSystem.storage.attributes(path + SegmentFiles.deletedSuffix) != nil else { continue }
                try fileSystem.storage.rename(path + SegmentFiles.deletedSuffix, to: path)
            }
        }
        try fileSystem.storage.syncDirectory(directory)
    }
}
