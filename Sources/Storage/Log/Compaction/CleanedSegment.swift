// The segment that compaction writes, in files with the suffix `.cleaned`. The batches keep their offsets. `finish`
// syncs the files; then `SegmentSwap` replaces the old segments by it.

import Basics
import Bytes
import Environment
import Records

/// The writer of one compacted segment.
struct CleanedSegment {
    /// Batches are written together, about this many bytes at a time.
    private static let maxGathered = 1 << 20

    let base: Offset
    private let directory: String
    private let fileSystem: any FileSystem
    private let configuration: LogConfiguration
    private let file: any File
    private var tail: LogTail
    private var offsets = OffsetIndex()
    private var times = TimeIndex()
    private var gathered: [ByteSlice] = []
    private var gatheredCount = 0
    private var writtenCount = 0
    /// Whether the segment differs from its source.
    var isChanged = false
    /// The batches are larger than a segment may be, since compression may make them larger than before. The segment is
    /// discarded.
    private(set) var isOverfull = false

    init(
        at base: Offset, in directory: String, fileSystem: any FileSystem, configuration: LogConfiguration
    ) throws(StorageError) {
        self.base = base
        self.directory = directory
        self.fileSystem = fileSystem
        tail = LogTail(at: base)
        self.configuration = configuration
        let path = directory + "/" + SegmentFiles.name(base, kind: .log) + SegmentFiles.cleanedSuffix
        file = try fileSystem.storage.open(path, mode: .replace)
    }

    mutating func append(_ batch: RecordBatch) throws(StorageError) {
        guard !isOverfull else { return }
        guard tail.isContinued(by: batch.header) else {
            throw .corrupt(
                path: file.path, position: tail.segmentSize, reason: "offset \(batch.header.baseOffset) is out of order"
            )
        }
        guard tail.segmentSize + batch.bytes.count <= configuration.maxFileBytes else {
            isOverfull = true
            return
        }
        // `CompactionGroups` has decided which batches belong to this segment.
        let admission = tail.advance(batch.header, configuration: configuration, mayRoll: false)
        if let entry = admission.offsetEntry { offsets.append(entry) }
        if let entry = admission.timeEntry { times.append(entry) }
        gathered.append(batch.bytes)
        gatheredCount += batch.bytes.count
        if gatheredCount >= CleanedSegment.maxGathered { try write() }
    }

    private mutating func write() throws(StorageError) {
        guard !gathered.isEmpty else { return }
        try file.storage.write(gathered, at: writtenCount)
        writtenCount += gatheredCount
        gathered = []
        gatheredCount = 0
    }

    /// Writes the remaining batches and the indexes, and syncs everything. Returns the size of the segment.
    mutating func finish(_ aborted: [AbortedTransaction]) throws(StorageError) -> Int {
        try write()
        if let entry = tail.nextTimeEntry() { times.append(entry) }
        var contents = [(SegmentFileKind.offsetIndex, offsets.encoded()), (.timeIndex, times.encoded())]
        if !aborted.isEmpty { contents.append((.transactionIndex, TransactionIndex.encode(aborted))) }
        try file.storage.sync()
        for (kind, content) in contents {
            let path = directory + "/" + SegmentFiles.name(base, kind: kind) + SegmentFiles.cleanedSuffix
            let file = try fileSystem.storage.open(path, mode: .replace)
            try file.storage.write([content], at: 0)
            try file.storage.sync()
        }
        try fileSystem.storage.syncDirectory(directory)
        return writtenCount
    }

    /// Removes the files.
    func discard() {
        for kind in SegmentFileKind.allCases {
            try? fileSystem.remove(directory + "/" + SegmentFiles.name(base, kind: kind) + SegmentFiles.cleanedSuffix)
        }
    }
}
