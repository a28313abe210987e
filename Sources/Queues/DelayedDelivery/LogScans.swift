// Scans of a delay log (an internal partition of delayed records), which `DelayLogLeader` runs on the thread pool. Long
// scans proceed in steps, so that syncs and client reads are not starved.
//
// A target is a destination partition or AMQP exchange, and a release is a batch of due records for it. Records are
// ordered by `DueKey`: due time, then offset. A chunk is a sparse index entry with the key range of consecutive
// batches.

import Basics
package import Bytes
import DataPath
import Log
import Records

protocol LogScan: Sendable {
    /// The memory to reserve while the scan runs.
    var memoryBytes: Int { get }

    /// Performs one step and returns whether the scan is complete.
    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool
}

/// Rebuilds the state by replaying a fully committed log.
struct StateLoadScan: LogScan {
    var state = DelayLogState()
    let end: Offset
    /// Only control records are read.
    let memoryBytes = 0

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        let batches = try log.nextBatches(of: max(state.end, log.startOffset)..<max(end, log.startOffset))
        for batch in batches { state.replay(try batch.controlRecords().records, of: batch.header) }
        if batches.isEmpty { state.end = end }
        return batches.isEmpty
    }
}

/// A query for one target's earliest records after a key.
package struct DueRecordQuery: Sendable {
    package let after: DueKey
    fileprivate let cancelled: Cancellations
    /// The target's records after the key that the scan has not seen yet.
    fileprivate var remaining: Int
    /// The earliest matches. Once it overflows, its horizon is the highest key still of interest.
    package var found: DueWindow

    init(_ target: TargetState, after: DueKey, count: Int, capacity: Int) {
        self.after = after
        cancelled = target.cancelled
        remaining = count
        found = DueWindow(capacity: capacity)
    }

    fileprivate func needs(_ chunk: DelayIndexChunk) -> Bool { remaining > 0 && chunk.lowest <= found.horizon }
}

/// Selects pending records to list or cancel.
package enum DelayFilter: Sendable, Equatable {
    case all
    case key(ByteSlice)
    case record(DelayId)
}

/// Runs queries, reading only the chunks that can contain matches, earliest first.
struct DueRecordSearch: LogScan {
    private(set) var queries: [DelayTarget: DueRecordQuery]
    private let filter: DelayFilter
    /// A condition in addition to the filter.
    var matches: (@Sendable (Record) -> Bool)?
    private var chunks: [DelayIndexChunk]
    private var isSorted = false
    let memoryBytes: Int

    init(_ queries: [DelayTarget: DueRecordQuery], in state: DelayLogState, filter: DelayFilter = .all) {
        self.queries = queries
        self.filter = filter
        chunks = state.chunks
        let entryCount = queries.values.reduce(0) { $0 + max(0, min($1.remaining, 2 * $1.found.capacity)) }
        memoryBytes = state.maxBatchBytes + entryCount * MemoryLayout<DueEntry>.stride
    }

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        if !exchange(&isSorted, with: true) {
            let after = queries.values.map(\.after).min() ?? .last
            chunks = chunks.filter { $0.highest > after }.sorted { $0.lowest > $1.lowest }
            if case .record(let id) = filter { chunks.removeAll { !$0.offsets.contains(id.offset) } }
        }
        var byteCount = 0
        while byteCount < PartitionLog.scanStepBytes {
            guard let chunk = chunks.popLast(), queries.values.contains(where: { $0.needs(chunk) }) else {
                for id in Array(queries.keys) { queries[id]?.found.trim() }
                return true
            }
            var rest = chunk.offsets
            while true {
                let batches = try log.nextBatches(of: rest)
                guard let last = batches.last else { break }
                for batch in batches { try search(batch) }
                rest = min(last.header.nextOffset, rest.upperBound)..<rest.upperBound
            }
            byteCount += chunk.byteCount
        }
        return false
    }

    private mutating func search(_ logged: LoggedBatch) throws(LogReadError) {
        let (controlRecords, head) = try logged.controlRecords()
        guard let controlRecord = controlRecords.first, case .delayHeader = controlRecord.content,
            var query = queries.removeValue(forKey: controlRecord.target)
        else { return }
        defer { queries[controlRecord.target] = query }
        let batch = try logged.readVerified(head)
        let filter = filter
        let matches = matches
        var reader = matches == nil ? nil : try? RecordReader(batch, maxDecompressedBytes: .max)
        // Skip the header control record, as `forEachEntry` does.
        _ = try? reader?.next()
        DelayLogBatch.forEachEntry(of: batch) { entry, record in
            let decoded = try? reader?.next()
            guard entry.key > query.after, !query.cancelled.contains(entry) else { return }
            query.remaining -= 1
            if let matches, entry.key > query.found.horizon || decoded.map(matches) != true { return }
            switch filter {
            case .key(let key) where record.keyAndValue(in: batch.bytes)?.key != key: break
            case .record(let id) where id.offset.rawValue != entry.key.offset: break
            default: query.found.offer(entry)
            }
        }
    }
}

/// Reads a release's records into an uncompressed batch.
struct ReleaseBatchReader: LogScan {
    private let release: Release
    private let time: Timestamp
    /// Nil if a log repair has removed all the records.
    private(set) var batch: RecordBatch?
    /// The release's own reservation covers the read.
    let memoryBytes = 0

    init(_ release: Release, at time: Timestamp) {
        self.release = release
        self.time = time
    }

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        var builder = RecordBatchBuilder(capacity: release.byteCount + 64)
        builder.producerId = release.producerId
        builder.producerEpoch = 0
        builder.baseSequence = release.sequence
        var cachedBatch: LoggedBatch?
        for span in release.spans {
            guard let bytes = try log.read(span, cachedBatch: &cachedBatch) else { continue }
            var end = 0
            for record in RawRecords(bytes, from: 0) {
                builder.append(timestamp: time, body: bytes[record.body])
                end = record.range.upperBound
            }
            guard end == bytes.count else {
                throw .storage(.malformed(path: "offset \(span.offset)", reason: "a delayed record is damaged"))
            }
        }
        if builder.recordCount > 0 { batch = builder.finishUncompressed() }
        return true
    }
}

/// Reads key and value prefixes for listings.
struct RecordPreviewScan: LogScan {
    private static let maxPreviewBytes = 200

    let entries: [DueEntry]
    private(set) var previews: [(key: ByteSlice?, value: ByteSlice?)] = []

    var memoryBytes: Int { Int(entries.map(\.size).max() ?? 0) }

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        var cachedBatch: LoggedBatch?
        var byteCount = 0
        for entry in entries[previews.count...] where byteCount < PartitionLog.scanStepBytes {
            let bytes =
                try log.read(
                    RecordSpan(offset: entry.key.offset, position: entry.position, size: entry.size),
                    cachedBatch: &cachedBatch) ?? .empty
            var records = RawRecords(bytes, from: 0)
            let found = records.next()?.keyAndValue(in: bytes)
            func preview(_ part: ByteSlice?) -> ByteSlice? {
                part.map { ByteSlice($0.prefix(RecordPreviewScan.maxPreviewBytes).array) }
            }
            previews.append((preview(found?.key), preview(found?.value)))
            byteCount += bytes.count
        }
        return previews.count == entries.count
    }
}

extension PartitionLog {
    fileprivate static let scanStepBytes = 2 << 20

    /// Returns one scan step's batches from the start of `range`, or none if it is exhausted.
    fileprivate func nextBatches(of range: Range<Offset>) throws(LogReadError) -> [LoggedBatch] {
        guard !range.isEmpty else { return [] }
        return try batches(
            from: range.lowerBound, limit: range.upperBound, maxRecords: .max, maxBytes: Self.scanStepBytes,
            access: .mayBlock)
    }

    /// Returns nil if the span is not in the log. `cachedBatch` caches the previous span's batch.
    fileprivate func read(_ span: RecordSpan, cachedBatch: inout LoggedBatch?) throws(LogReadError) -> ByteSlice? {
        let offset = Offset(span.offset)
        func holds(_ batch: LoggedBatch?) -> Bool {
            batch.map { $0.header.baseOffset < offset && offset <= $0.header.lastOffset } ?? false
        }
        if !holds(cachedBatch) {
            cachedBatch = try batches(from: offset, limit: offset + 1, maxRecords: 1, maxBytes: 1, access: .mayBlock)
                .first
        }
        guard holds(cachedBatch) else { return nil }
        return try cachedBatch?.bytes(Int(span.position)..<Int(span.position) + Int(span.size))
    }
}

extension LoggedBatch {
    fileprivate func bytes(_ range: Range<Int>) throws(LogReadError) -> ByteSlice {
        do {
            return try read(range)
        } catch {
            throw .storage(error)
        }
    }

    /// Returns the control records and the batch's first bytes. For a delayed batch, only those bytes are read.
    fileprivate func controlRecords() throws(LogReadError) -> (records: [DelayControlRecord], head: ByteSlice) {
        let head = try bytes(0..<2048)
        let controlRecords = DelayLogBatch.controlRecords(in: head)
        if head.count == header.byteCount { return (controlRecords, head) }
        if case .delayHeader = controlRecords.first?.content { return (controlRecords, head) }
        return (DelayLogBatch.controlRecords(in: try readVerified(head).bytes), head)
    }

    /// Reads the whole batch and verifies its checksum. Released records get a new checksum, which would hide
    /// corruption.
    fileprivate func readVerified(_ head: ByteSlice) throws(LogReadError) -> RecordBatch {
        guard let batch = RecordBatch(head.count == header.byteCount ? head : try bytes(0..<header.byteCount)),
            batch.hasValidChecksum
        else {
            throw .storage(
                .malformed(path: "offset \(header.baseOffset)", reason: "batch checksum mismatch"))
        }
        return batch
    }
}
