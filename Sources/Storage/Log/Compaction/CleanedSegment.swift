// Writes the output segment of log compaction to files with the suffix `.cleaned`. Batches keep their offsets. After
// `finish` has synced the files, `SegmentSwap` swaps them in for the old segments.
//
// `CompactionRun` and queue reclamation drive the writer. `LogRepair` also uses it to rewrite a segment without its
// damaged batches.

import Basics
import Bytes
import Environment
import Records

/// The writer of one compacted segment.
struct CleanedSegment {
    /// Batches are buffered and written once about this many bytes have accumulated.
    private static let maxBufferedBytes = 1 << 20

    let base: Offset
    private let directory: String
    private let fileSystem: any FileSystem
    private let configuration: LogConfiguration
    private let file: any File
    /// Tracks the output's size and end offset, and decides which batches get index entries.
    private var tail: LogTail
    private var offsets = OffsetIndex()
    private var times = TimeIndex()
    private var bufferedBatches: [ByteSlice] = []
    private var bufferedBytes = 0
    private var writtenBytes = 0
    /// Set by the caller when it drops or rewrites a batch, so that an unchanged copy can be discarded.
    var isChanged = false
    /// The output exceeds the maximum segment file size and must be discarded. This can happen because recompression
    /// may make batches larger.
    private(set) var isOversized = false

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

    /// From the base offset to the end of the last batch.
    var offsetRange: Range<Offset> { base..<tail.endOffset }

    /// Buffers `batch`. Throws if its offsets are out of order. Once the size limit is exceeded, sets `isOversized` and
    /// ignores this and all later batches.
    mutating func append(_ batch: RecordBatch) throws(StorageError) {
        guard !isOversized else { return }
        guard tail.isContinued(by: batch.header) else {
            throw .corrupt(
                path: file.path, position: tail.segmentSize, reason: "offset \(batch.header.baseOffset) is out of order"
            )
        }
        guard tail.segmentSize + batch.bytes.count <= configuration.maxFileBytes else {
            isOversized = true
            return
        }
        // Never roll: `CompactionGroups` has already decided which batches belong to this segment.
        let placement = tail.advance(batch.header, configuration: configuration, mayRoll: false)
        if let entry = placement.offsetEntry { offsets.append(entry) }
        if let entry = placement.timeEntry { times.append(entry) }
        bufferedBatches.append(batch.bytes)
        bufferedBytes += batch.bytes.count
        if bufferedBytes >= CleanedSegment.maxBufferedBytes { try flush() }
    }

    private mutating func flush() throws(StorageError) {
        guard !bufferedBatches.isEmpty else { return }
        try file.storage.write(bufferedBatches, at: writtenBytes)
        writtenBytes += bufferedBytes
        bufferedBatches = []
        bufferedBytes = 0
    }

    /// Writes the remaining batches and the indexes, and syncs everything. `aborted` becomes the transaction index.
    /// Returns the size of the .log file.
    mutating func finish(_ aborted: [AbortedTransaction]) throws(StorageError) -> Int {
        try flush()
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
        return writtenBytes
    }

    /// Removes the files.
    func discard() {
        for kind in SegmentFileKind.allCases {
            try? fileSystem.remove(directory + "/" + SegmentFiles.name(base, kind: kind) + SegmentFiles.cleanedSuffix)
        }
    }
}
