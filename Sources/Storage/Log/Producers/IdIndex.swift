// Which values of the header `martlet-id` a log has got lately. The index learns them from the log alone, so it is the
// same after a restart and at a new leader, and a batch that was refused leaves nothing in it.
//
// Rule: the id of a transaction's record counts when the marker has committed it.

package import Basics
import Bytes
package import Records

/// For one leader epoch: the log is not truncated meanwhile. All calls that get the log may wait for the disk.
package struct IdIndex: Sendable {
    package static let idHeader = "martlet-id"
    /// When the leader got a record whose timestamp does not tell, in milliseconds.
    package static let seenHeader = "martlet-seen-at"
    package static let maxCount = 1_000_000
    /// A new index goes back in the log by steps: over no more than `maxDepth` offsets, and no more than `maxGap`
    /// without an id.
    private static let maxDepth: Int64 = 10_000_000
    private static let maxGap: Int64 = 1_000_000
    private static let step: Int64 = 10_000
    /// The default of `transaction.max.timeout.ms`.
    private static let maxTransaction: Int64 = 900_000

    package enum Finding: Hashable, Sendable {
        case new
        case seen
        /// The open transaction of this producer has it.
        case open(Int64)
    }

    private let window: Int64
    private let hash: SipHash
    private var ids: RecentIds
    /// The ids in open transactions with their producers, and by their producers. At most `maxCount`.
    private var owners: [SipHash.Digest: Int64] = [:]
    private var owned: [Int64: [SipHash.Digest]] = [:]
    /// The log is read up to here; nil at first.
    private var end: Offset?
    /// Ids that were forgotten within their window, for lack of room.
    package var lostCount = 0

    /// `window` is in milliseconds.
    package init(window: Int64, hash: SipHash, maxCount: Int = IdIndex.maxCount) {
        self.window = window
        self.hash = hash
        ids = RecentIds(maxCount: maxCount)
    }

    /// A timestamp tells when its record came if it differs by no more milliseconds.
    private var maxSkew: Int64 { min(max(window / 10, 1000), 60_000) }

    /// Nil for a record without an id.
    package func digest(of record: Record) -> SipHash.Digest? {
        record.header(IdIndex.idHeader).flatMap { $0.isEmpty ? nil : hash.digest($0) }
    }

    package func find(_ digest: SipHash.Digest, at now: Timestamp) -> Finding {
        if let producer = owners[digest] { return .open(producer) }
        return ids.time(of: digest).map { $0.milliseconds > now.milliseconds - window } ?? false ? .seen : .new
    }

    /// Whether a record that comes now needs `seenHeader`. One that a program has copied may have an old one.
    package func needsTime(_ record: Record, at now: Timestamp) -> Bool {
        !(now.milliseconds - maxSkew...now.milliseconds + maxSkew).contains(record.timestamp.milliseconds)
            || record.header(IdIndex.seenHeader) != nil
    }

    /// The latest time at which a record of the log can have come.
    private func arrival(of record: Record, atMost limit: Timestamp) -> Timestamp {
        if let time = record.header(IdIndex.seenHeader).flatMap({ Int64($0.prefix(20).string) }) {
            return min(limit, Timestamp(milliseconds: time))
        }
        let own = min(limit, record.timestamp).milliseconds
        return min(limit, Timestamp(milliseconds: record.isLogAppendTime ? own : own + maxSkew))
    }

    // MARK: Reading

    /// Reads what the log has got since the last call. That has come at `arrival`, if the caller knows it.
    package mutating func follow(_ log: PartitionLog, arrival: Timestamp?, now: Timestamp) throws(StorageError) {
        let oldest = Timestamp(milliseconds: now.milliseconds - window)
        ids.forget(through: oldest)
        if end == nil { end = try firstOffset(in: log, after: oldest, now: now) }
        var next = max(end ?? .zero, log.localStartOffset)
        while next < log.endOffset {
            let limit = if let arrival { arrival } else { min(now, try log.lastChange(at: next)) }
            let batches = try IdIndex.read(log, next: &next)
            for batch in batches { add(batch, after: oldest, atMost: limit, isExact: arrival != nil) }
            end = next
        }
    }

    /// The batch has come at `limit` if that `isExact`, and else no later.
    private mutating func add(_ batch: RecordBatch, after oldest: Timestamp, atMost limit: Timestamp, isExact: Bool) {
        let producer = batch.header.producerId
        guard !batch.header.isControl else {
            let isCommit = TransactionMarker(batch)?.isCommit ?? false
            let when = min(limit, batch.header.maxTimestamp)
            for digest in owned.removeValue(forKey: producer) ?? [] {
                owners[digest] = nil
                if isCommit, when > oldest, ids.add(digest, at: when) { lostCount += 1 }
            }
            return
        }
        _ = try? batch.selectRecords { record, _ in
            guard let digest = digest(of: record) else { return false }
            if !batch.header.isTransactional {
                let when = isExact ? limit : arrival(of: record, atMost: limit)
                if when > oldest,
                    ids.add(digest, at: when)
                {
                    lostCount += 1
                }
            } else if owners.count < IdIndex.maxCount {
                owners[digest] = producer
                owned[producer, default: []].append(digest)
            } else {
                lostCount += 1
            }
            return false
        }
    }

    /// Goes back from the end of the log until the ids are too old, or too many.
    private func firstOffset(in log: PartitionLog, after start: Timestamp, now: Timestamp) throws(StorageError)
        -> Offset
    {
        let lowest = max(log.localStartOffset, log.endOffset + -IdIndex.maxDepth)
        var first = log.endOffset
        var firstWithIds = log.endOffset
        var count = 0
        var oldest = start
        while first > lowest, count < IdIndex.maxCount, firstWithIds - first < IdIndex.maxGap {
            let limit = min(now, try log.lastChange(at: first + -1))
            guard limit > oldest else { break }
            let range = max(lowest, first + -IdIndex.step)..<first
            var next = range.lowerBound
            var newest: Timestamp?
            while next < first {
                for batch in try IdIndex.read(log, next: &next) where range.contains(batch.header.baseOffset) {
                    // The ids of a transaction count from its end.
                    if batch.header.isControl {
                        oldest = Timestamp(milliseconds: start.milliseconds - IdIndex.maxTransaction)
                    }
                    _ = try? batch.selectRecords { record, _ in
                        guard record.header(IdIndex.idHeader) != nil else { return false }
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

    /// Returns batches of one segment from `next` on, and moves `next` behind them. Damaged and deleted records have no
    /// ids.
    private static func read(_ log: PartitionLog, next: inout Offset) throws(StorageError) -> [RecordBatch] {
        let found: [LoggedBatch]
        do throws(LogReadError) {
            found = try log.batches(
                from: next, limit: log.endOffset, maxRecords: Int(step), maxBytes: 1 << 20, wait: .mayBlock)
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
    /// When the segment with `offset` was written last.
    fileprivate func lastChange(at offset: Offset) throws(StorageError) -> Timestamp {
        let view = view
        return try view.segments[PartitionLog.segmentIndex(holding: offset, in: view)].lastChange()
    }
}
