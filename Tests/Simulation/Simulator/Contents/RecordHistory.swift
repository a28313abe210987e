// The model of one partition: every record that was ever committed, and which of them a replica may have removed.

import Basics
import Bytes
import Log
import Records

struct StoredRecord: Equatable, CustomStringConvertible {
    enum Kind: Equatable {
        case plain
        case transactional(producer: Int64)
        case marker(producer: Int64, isCommit: Bool)
    }

    let offset: Offset
    let epoch: LeaderEpoch
    let timestamp: Timestamp
    let kind: Kind
    /// Nil for a marker.
    let key: [UInt8]?
    let value: [UInt8]?

    var isMarker: Bool { if case .marker = kind { true } else { false } }
    var isTombstone: Bool { !isMarker && value == nil }

    static func all(in batch: RecordBatch) throws(RecordError) -> [StoredRecord] {
        let header = batch.header
        var kind: Kind = header.isTransactional ? .transactional(producer: header.producerId) : .plain
        if let marker = TransactionMarker(batch) {
            kind = .marker(producer: header.producerId, isCommit: marker.isCommit)
        }
        var reader = try RecordReader(batch, maxDecompressedBytes: 1 << 24)
        var records: [StoredRecord] = []
        while let record = try reader.next() {
            records.append(
                StoredRecord(
                    offset: record.offset, epoch: header.leaderEpoch, timestamp: record.timestamp, kind: kind,
                    key: header.isControl ? nil : record.key?.array, value: record.value?.array))
        }
        return records
    }

    var description: String {
        func text(_ bytes: [UInt8]?) -> String {
            bytes.map { String(decoding: $0.filter { (32..<127).contains($0) }, as: UTF8.self) } ?? "null"
        }
        return "\(text(key))=\(text(value)) at \(offset) (\(kind), epoch \(epoch), time \(timestamp))"
    }
}

final class RecordHistory {
    struct Entry {
        let record: StoredRecord
        /// The true time at which the record was found to be committed.
        let committedAt: Int64
        /// The marker that ends the record's transaction.
        fileprivate(set) var marker: StoredRecord?

        var isAborted: Bool { if case .marker(_, isCommit: false)? = marker?.kind { true } else { false } }
        var isUndecided: Bool { if case .transactional = record.kind { marker == nil } else { false } }
    }

    /// Everything that the topic's settings have ever allowed.
    var rules: CleanupRules
    private let clocks: WallClocks
    /// By offset. A record that was removed before any inspection is nil.
    private var entries: [Entry?] = []
    /// The offsets of each key's records.
    private var offsets: [[UInt8]: [Offset]] = [:]
    var maxLogEnd = Offset.zero
    private var maxBytesPerOffset: Int64 = 0
    private var deletableEnd = Offset.zero

    init(rules: CleanupRules, clocks: WallClocks) {
        self.rules = rules
        self.clocks = clocks
    }

    var end: Offset { Offset(Int64(entries.count)) }

    subscript(offset: Offset) -> Entry? { offset < end ? entries[Int(offset.rawValue)] : nil }

    func entries(from start: Offset, to limit: Offset) -> [Entry] {
        entries.prefix(Int(limit.rawValue)).dropFirst(Int(start.rawValue)).compactMap(\.self)
    }

    /// Notes a batch, which counts toward `retention.bytes` even if it is never committed.
    func noteAppend(_ header: BatchHeader) {
        maxBytesPerOffset = max(
            maxBytesPerOffset, Int64(header.byteCount) / (header.nextOffset - header.baseOffset) + 1)
    }

    /// Adds a committed record. Returns a different record that was committed at its offset, or nil.
    func commit(_ record: StoredRecord) -> StoredRecord? {
        if let known = self[record.offset]?.record { return known == record ? nil : known }
        let index = Int(record.offset.rawValue)
        while entries.count <= index { entries.append(nil) }
        entries[index] = Entry(record: record, committedAt: clocks.trueTime)
        if let key = record.key { offsets[key, default: []].append(record.offset) }
        switch record.kind {
        case .plain: break
        case .transactional(let producer):
            let marker = entries[index...].lazy.compactMap(\.?.record).first { $0.ends(producer) }
            entries[index]?.marker = marker
        case .marker(let producer, _):
            for earlier in (0..<index).reversed() {
                guard let other = entries[earlier]?.record else { continue }
                if other.ends(producer) { break }
                if other.kind == .transactional(producer: producer) { entries[earlier]?.marker = record }
            }
        }
        return nil
    }

    // MARK: Compaction

    /// Whether a later record with the same key may have replaced this one.
    func isSuperseded(_ record: StoredRecord) -> Bool {
        guard let later = record.key.flatMap({ offsets[$0] }) else { return false }
        return later.reversed().contains { $0 > record.offset && self[$0]?.isAborted == false }
    }

    func mayCompactAway(_ entry: Entry) -> Bool {
        guard rules.isCompacted else { return false }
        if entry.isAborted || isSuperseded(entry.record) { return true }
        guard entry.record.isMarker || entry.record.isTombstone else { return false }
        return clocks.maxTime(since: entry.committedAt) >= rules.tombstoneRetentionMs
    }

    // MARK: Retention

    /// The highest log start offset that retention and a deletion up to `requested` allow. Nil if all records may go.
    func maxStartOffset(requested: Offset) -> Offset? {
        deletableEnd = max(deletableEnd, requested)
        guard rules.hasRetention else { return deletableEnd }
        while deletableEnd < end {
            if let entry = self[deletableEnd], !mayExpire(entry) { return deletableEnd }
            deletableEnd = deletableEnd + 1
        }
        return nil
    }

    private func mayExpire(_ entry: Entry) -> Bool {
        let maxLaterBytes = (maxLogEnd - entry.record.offset) * maxBytesPerOffset
        return clocks.latest - entry.record.timestamp.milliseconds > rules.retentionMs
            || maxLaterBytes >= rules.retentionBytes || mayCompactAway(entry)
    }
}

extension StoredRecord {
    fileprivate func ends(_ producer: Int64) -> Bool { if case .marker(producer, _) = kind { true } else { false } }
}
