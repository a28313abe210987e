// The deduplication index: the `martlet-id` header values recently appended to a log. It is not persisted, but rebuilt
// from the local log with estimated arrival times after a restart or leader change. A batch in the log counts even if
// its producer got an error.
//
// The ID of a transactional record takes effect when the transaction commits.
//
// The leader's `Deduplicator` updates and queries the index before each append. An ID is remembered for `window`
// milliseconds after its arrival. A duplicate can be missed if its ID was evicted from a full table, or lies beyond the
// bounded scan that builds a new one.

package import Basics
import Bytes
package import Records

/// Valid for one leader epoch, during which the log is never truncated. Methods that take the log may block on disk
/// I/O.
package struct DeduplicationIndex: Sendable {
    package static let idHeader = "martlet-id"
    /// The header holding the time, in milliseconds, at which the leader received a record. Added when the record's own
    /// timestamp is too far off.
    package static let arrivalHeader = "martlet-seen-at"
    /// A new index scans the log backward in steps, over at most `maxScanOffsets` offsets in total and at most `maxGap`
    /// consecutive offsets without an ID.
    private static let maxScanOffsets: Int64 = 10_000_000
    private static let maxGap: Int64 = 1_000_000
    private static let scanStep: Int64 = 10_000
    /// The default of `transaction.max.timeout.ms`.
    private static let maxTransactionTimeoutMs: Int64 = 900_000

    package let ids: DeduplicationTable
    private let hash: SipHash
    /// The offset up to which the log has been indexed; nil before the first scan.
    private var end: Offset?

    package init(ids: DeduplicationTable, hash: SipHash) {
        self.ids = ids
        self.hash = hash
    }

    /// A record's timestamp can serve as its arrival time if the two differ by at most this many milliseconds.
    private var maxSkew: Int64 { min(max(ids.window / 10, 1000), 60_000) }

    /// Returns the hash of the record's ID, or nil if it has none.
    package func digest(of record: Record) -> SipHash.Digest? {
        record.header(DeduplicationIndex.idHeader).flatMap { $0.isEmpty ? nil : hash.digest($0) }
    }

    /// Whether a record arriving now needs `arrivalHeader` set. A record copied by another program may carry a stale
    /// value, which must be replaced.
    package func needsArrivalHeader(_ record: Record, at now: Timestamp) -> Bool {
        !(now.milliseconds - maxSkew...now.milliseconds + maxSkew).contains(record.timestamp.milliseconds)
            || record.header(DeduplicationIndex.arrivalHeader) != nil
    }

    /// An upper bound on the arrival time of a record in the log.
    private func arrival(of record: Record, atMost limit: Timestamp) -> Timestamp {
        if let time = record.header(DeduplicationIndex.arrivalHeader).flatMap({ Int64($0.prefix(20).string) }) {
            return min(limit, Timestamp(milliseconds: time))
        }
        let recordTime = min(limit, record.timestamp).milliseconds
        return min(limit, Timestamp(milliseconds: record.isLogAppendTime ? recordTime : recordTime + maxSkew))
    }

    // MARK: Reading

    /// Indexes the records appended since the last call. `arrival` is their arrival time, if known.
    package mutating func catchUp(_ log: PartitionLog, arrival: Timestamp?, now: Timestamp) throws(StorageError) {
        ids.expire(at: now)
        defer { ids.reportForgotten() }
        if end == nil { end = try firstOffset(in: log, after: ids.windowStart(at: now), now: now) }
        var next = max(end ?? .zero, log.localStartOffset)
        while next < log.endOffset {
            let limit = if let arrival { arrival } else { min(now, try log.lastModified(at: next)) }
            let batches = try DeduplicationIndex.read(log, next: &next)
            for batch in batches { add(batch, atMost: limit, isExact: arrival != nil, now: now) }
            end = next
        }
    }

    /// Indexes one batch. `limit` is its arrival time if `isExact`, and otherwise an upper bound.
    private func add(_ batch: RecordBatch, atMost limit: Timestamp, isExact: Bool, now: Timestamp) {
        let producer = batch.header.producerId
        guard !batch.header.isControl else {
            let isCommit = TransactionMarker(batch)?.isCommit ?? false
            let arrivalTime = min(limit, batch.header.maxTimestamp)
            return ids.endTransaction(of: producer, commitTime: isCommit ? arrivalTime : nil, now: now)
        }
        _ = try? batch.selectRecords { record, _ in
            guard let digest = digest(of: record) else { return false }
            if batch.header.isTransactional {
                ids.addOpen(digest, producer: producer, now: now)
            } else {
                ids.add(digest, arrival: isExact ? limit : arrival(of: record, atMost: limit), now: now)
            }
            return false
        }
    }

    /// Finds the offset at which a new index starts, by scanning backward until the IDs are too old or too numerous.
    private func firstOffset(in log: PartitionLog, after start: Timestamp, now: Timestamp) throws(StorageError)
        -> Offset
    {
        let lowest = max(log.localStartOffset, log.endOffset + -DeduplicationIndex.maxScanOffsets)
        var first = log.endOffset
        var firstWithIds = log.endOffset
        var count = 0
        var oldest = start
        while first > lowest, count <= ids.maxIdCount, firstWithIds - first < DeduplicationIndex.maxGap {
            let limit = min(now, try log.lastModified(at: first + -1))
            guard limit > oldest else { break }
            let range = max(lowest, first + -DeduplicationIndex.scanStep)..<first
            var next = range.lowerBound
            var newest: Timestamp?
            while next < first {
                for batch in try DeduplicationIndex.read(log, next: &next) where range.contains(batch.header.baseOffset)
                {
                    // A transaction's IDs take effect at its commit, so its records may be older than the window.
                    if batch.header.isControl {
                        oldest = Timestamp(
                            milliseconds: start.milliseconds - DeduplicationIndex.maxTransactionTimeoutMs)
                    }
                    _ = try? batch.selectRecords { record, _ in
                        guard record.header(DeduplicationIndex.idHeader) != nil else { return false }
                        count += 1
                        newest = max(newest ?? .none, arrival(of: record, atMost: limit))
                        return false
                    }
                }
            }
            first = range.lowerBound
            guard let newest else { continue }
            firstWithIds = first
            if newest <= oldest { break }
        }
        return min(firstWithIds, log.firstUnstableOffset ?? firstWithIds)
    }

    /// Reads batches from one segment, starting at `next`, and advances `next` past them. Skips damaged and deleted
    /// records.
    private static func read(_ log: PartitionLog, next: inout Offset) throws(StorageError) -> [RecordBatch] {
        let found: [LoggedBatch]
        do throws(LogReadError) {
            found = try log.batches(
                from: next, limit: log.endOffset, maxRecords: Int(scanStep), maxBytes: 1 << 20, access: .mayBlock)
        } catch {
            if case .storage(let error) = error, case .file = error { throw error }
            if case .storage(.closed) = error { throw .closed }
            next = max(next + 1, log.localStartOffset)
            return []
        }
        next = found.last?.header.nextOffset ?? log.endOffset
        return try found.map { batch throws(StorageError) in try batch.read() }
    }
}

extension PartitionLog {
    /// The modification time of the segment containing `offset`.
    fileprivate func lastModified(at offset: Offset) throws(StorageError) -> Timestamp {
        let view = view
        return try view.segments[PartitionLog.segmentIndex(holding: offset, in: view)].lastModified()
    }
}
