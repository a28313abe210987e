// What reads a waiting log on the pool. Long readings go piece by piece, so that syncs and the reads of clients come between.

import Basics
package import Bytes
import Log
import Operations
import Records

protocol Reading: Sendable {
    /// Reads the next piece. Returns whether that was the last one.
    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool
}

/// Makes the state of a log of which all is committed.
struct Loading: Reading {
    var state = WaitingState()
    let end: Offset

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        let batches = try log.piece(of: max(state.end, log.startOffset)..<max(end, log.startOffset))
        for batch in batches { state.replay(try batch.notes().notes, of: batch.header) }
        if batches.isEmpty { state.end = end }
        return batches.isEmpty
    }
}

/// The first records of one target behind a key.
package struct Wanted: Sendable {
    package let after: DueKey
    fileprivate let cancelled: Cancellations
    /// So many records of the target lie behind the key, and were not met yet.
    fileprivate var remaining: Int
    package var found: DueWindow

    init(_ target: TargetState, after: DueKey, count: Int, _ capacity: Int) {
        (self.after, cancelled, remaining, found) = (after, target.cancelled, count, DueWindow(capacity: capacity))
    }

    fileprivate func needs(_ chunk: Chunk) -> Bool { remaining > 0 && chunk.lowest <= found.horizon }
}

/// Which of the records that wait are meant.
package enum DelayFilter: Sendable, Equatable {
    case all
    case key(ByteSlice)
    case record(DelayId)
}

/// Reads only the chunks that can have what is wanted, the earliest first.
struct Search: Reading {
    private(set) var wanted: [DelayTarget: Wanted]
    private let filter: DelayFilter
    private var chunks: [Chunk]
    private var isSorted = false

    init(_ wanted: [DelayTarget: Wanted], in state: WaitingState, _ filter: DelayFilter = .all) {
        (self.wanted, self.filter, chunks) = (wanted, filter, state.chunks)
    }

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        if !exchange(&isSorted, with: true) {
            let after = wanted.values.map(\.after).min() ?? .last
            chunks = chunks.filter { $0.highest > after }.sorted { $0.lowest > $1.lowest }
            if case .record(let id) = filter { chunks.removeAll { !$0.offsets.contains(id.offset) } }
        }
        var byteCount = 0
        while byteCount < PartitionLog.pieceBytes {
            guard let chunk = chunks.popLast(), wanted.values.contains(where: { $0.needs(chunk) }) else {
                for id in Array(wanted.keys) { wanted[id]?.found.trim() }
                return true
            }
            var rest = chunk.offsets
            while case let batches = try log.piece(of: rest), let last = batches.last {
                for batch in batches { try search(batch) }
                rest = min(last.header.nextOffset, rest.upperBound)..<rest.upperBound
            }
            byteCount += chunk.byteCount
        }
        return false
    }

    private mutating func search(_ logged: LoggedBatch) throws(LogReadError) {
        let (notes, head) = try logged.notes()
        guard let note = notes.first, case .label = note.content, var one = wanted.removeValue(forKey: note.target) else { return }
        defer { wanted[note.target] = one }
        let (batch, filter) = (try logged.checked(head), filter)
        WaitingBatch.forEachEntry(of: batch) { entry, record in
            guard entry.key > one.after, !one.cancelled.contains(entry) else { return }
            one.remaining -= 1
            switch filter {
            case .key(let key) where record.parts(in: batch.bytes)?.key != key: break
            case .record(let id) where id.offset.rawValue != entry.key.offset: break
            default: one.found.offer(entry)
            }
        }
    }
}

/// Reads records into a batch without compression.
struct Gathering: Reading {
    private let release: Release
    private let time: Timestamp
    /// Nil if a repair has removed all the records.
    private(set) var batch: RecordBatch?

    init(_ release: Release, at time: Timestamp) { (self.release, self.time) = (release, time) }

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        var builder = RecordBatchBuilder(capacity: release.byteCount + 64)
        (builder.producerId, builder.producerEpoch, builder.baseSequence) = (release.producerId, 0, release.sequence)
        var holder: LoggedBatch?
        for span in release.spans {
            guard let bytes = try log.read(span, &holder) else { continue }
            for record in RawRecords(bytes, from: 0) { builder.append(timestamp: time, body: bytes[record.body]) }
        }
        if builder.recordCount > 0 { batch = builder.finishPlain() }
        return true
    }
}

/// Reads the beginnings of records, for people.
struct Sampling: Reading {
    private static let partMax = 200

    let entries: [DueEntry]
    private(set) var parts: [(key: ByteSlice?, value: ByteSlice?)] = []

    mutating func advance(in log: PartitionLog) throws(LogReadError) -> Bool {
        var (holder, byteCount) = (LoggedBatch?.none, 0)
        for entry in entries[parts.count...] where byteCount < PartitionLog.pieceBytes {
            let bytes =
                try log.read(RecordSpan(offset: entry.key.offset, position: entry.position, size: entry.size), &holder) ?? .empty
            var records = RawRecords(bytes, from: 0)
            let found = records.next()?.parts(in: bytes)
            func start(_ part: ByteSlice?) -> ByteSlice? { part.map { ByteSlice($0.prefix(Sampling.partMax).array) } }
            parts.append((start(found?.key), start(found?.value)))
            byteCount += bytes.count
        }
        return parts.count == entries.count
    }
}

extension PartitionLog {
    fileprivate static let pieceBytes = 2 << 20

    /// The first batches of `range`; none at its end.
    fileprivate func piece(of range: Range<Offset>) throws(LogReadError) -> [LoggedBatch] {
        guard !range.isEmpty else { return [] }
        return try batches(from: range.lowerBound, limit: range.upperBound, recordsMax: .max, bytesMax: Self.pieceBytes, .mayBlock)
    }

    /// `holder` is the batch of the span before. Returns nil if the log does not have the span.
    fileprivate func read(_ span: RecordSpan, _ holder: inout LoggedBatch?) throws(LogReadError) -> ByteSlice? {
        let offset = Offset(span.offset)
        func holds(_ batch: LoggedBatch?) -> Bool {
            batch.map { $0.header.baseOffset < offset && offset <= $0.header.lastOffset } ?? false
        }
        if !holds(holder) { holder = try batches(from: offset, limit: offset + 1, recordsMax: 1, bytesMax: 1, .mayBlock).first }
        guard holds(holder) else { return nil }
        return try holder?.bytes(Int(span.position)..<Int(span.position) + Int(span.size))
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

    /// Of a parcel it reads only the beginning, and returns that as `head`.
    fileprivate func notes() throws(LogReadError) -> (notes: [WaitingNote], head: ByteSlice) {
        let head = try bytes(0..<2048)
        let notes = WaitingBatch.notes(in: head)
        if head.count == header.byteCount { return (notes, head) }
        if case .label = notes.first?.content { return (notes, head) }
        return (WaitingBatch.notes(in: try checked(head).bytes), head)
    }

    /// Released records get a new checksum, which must not vouch for damaged ones.
    fileprivate func checked(_ head: ByteSlice) throws(LogReadError) -> RecordBatch {
        guard let batch = RecordBatch(head.count == header.byteCount ? head : try bytes(0..<header.byteCount)),
            batch.hasValidChecksum
        else {
            throw .storage(.malformed(path: "offset \(header.baseOffset)", reason: "the checksum of the batch is wrong"))
        }
        return batch
    }
}
