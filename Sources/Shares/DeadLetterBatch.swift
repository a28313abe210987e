// The records of dead letters (KIP-1191). Their headers say which record was given up, and why. The settings of the group decide
// whether they have its content, too.

import Basics
import Bytes
import Log
import Records
import WireProtocol

/// Encodes dead letters. Any thread may call.
struct DeadLetterBatch: Sendable {
    /// Bytes of a batch with several letters, whatever its topic allows.
    private static let bytesMax = 1 << 20
    /// Room for the header of the batch.
    private static let overhead = 100

    let log: PartitionLog
    let range: ClosedRange<Int64>
    let topic: String
    let partition: Int32
    let groupId: String
    let deliveryCount: Int16
    let cause: DeadLetterCause
    let copiesRecords: Bool
    let isCommittedOnly: Bool
    let bytesMax: Int
    let time: Timestamp

    private struct Content {
        var key: ByteSlice?
        var value: ByteSlice?
        var headers: [RecordHeader]
    }

    struct Encoded: Sendable {
        /// Nil if none of the offsets has a record.
        var records: RecordsField?
        var count: Int
        /// The last offset that needs no further letter.
        var last: Int64
        /// The first record whose letter has no content, since the topic takes no letter of its size.
        var omitted: Int64?
    }

    @Sendable
    func encoded() -> Result<Encoded, StorageError> {
        do throws(StorageError) {
            return .success(try encode())
        } catch {
            return .failure(error)
        }
    }

    /// Returns the letters for the first records of the range, as many as fit into a batch. Throws if records cannot be read now, but
    /// perhaps later.
    private func encode() throws(StorageError) -> Encoded {
        let limit = min(bytesMax, DeadLetterBatch.bytesMax) - DeadLetterBatch.overhead
        var builder = RecordBatchBuilder()
        var (omitted, count) = (Int64?.none, 0)
        // What no member has had may be no record, but the end of a transaction, or part of an aborted one.
        let mayBeNoRecord = deliveryCount == 0
        var (last, next) = (range.lowerBound, range.lowerBound)
        var contents: [Int64: Content] = [:]
        var readEnd = range.lowerBound
        while next <= range.upperBound {
            if copiesRecords || mayBeNoRecord, next >= readEnd { (contents, readEnd) = try read(from: next) }
            guard contents[next] != nil || !mayBeNoRecord else {
                (last, next) = (next, next + 1)
                continue
            }
            var content = (copiesRecords ? contents[next] : nil) ?? Content(key: nil, value: nil, headers: [])
            var headers = content.headers + provenance(of: next)
            var size = RecordBatchBuilder.sizeMax(key: content.key, value: content.value, headers: headers)
            if size > bytesMax - DeadLetterBatch.overhead {
                omitted = omitted ?? next
                // The topic takes no record of this size: the letter only names it.
                content = Content(key: nil, value: nil, headers: [])
                headers = provenance(of: next)
                size = RecordBatchBuilder.sizeMax(key: nil, value: nil, headers: headers)
            }
            // The first letter may have all bytes that the topic allows.
            guard count == 0 || builder.byteCount + size <= limit else { break }
            builder.append(timestamp: time, key: content.key, value: content.value, headers: headers)
            (last, next, count) = (next, next + 1, count + 1)
        }
        let records = count == 0 ? nil : RecordsField.bytes((try? builder.finish()) ?? .empty)
        return Encoded(records: records, count: count, last: last, omitted: omitted.flatMap { $0 <= last ? $0 : nil })
    }

    /// Reads the records of the batches from `offset` on, and returns the offset after them. The letters of deleted and damaged
    /// records have no content.
    private func read(from offset: Int64) throws(StorageError) -> (contents: [Int64: Content], end: Int64) {
        let limit = range.upperBound + 1
        let batches: [LoggedBatch]
        do throws(LogReadError) {
            batches = try log.batches(
                from: Offset(offset), limit: Offset(limit), recordsMax: Int(limit - offset), bytesMax: DeadLetterBatch.bytesMax,
                .mayBlock)
        } catch {
            switch error {
            case .storage(.file(let error)): throw .file(error)
            case .storage(.closed): throw .closed
            case .storage(.inBucket): throw .inBucket
            case .storage, .damaged, .offsetOutOfRange: return ([:], offset + 1)
            }
        }
        var contents: [Int64: Content] = [:]
        let end = batches.last?.header.nextOffset ?? Offset(offset + 1)
        let mayBeAborted = isCommittedOnly && batches.contains(where: \.header.isTransactional)
        let aborted = mayBeAborted ? try log.abortedTransactions(in: Offset(offset)..<end) : []
        for batch in batches where !batch.isVoid(by: aborted) {
            let content: RecordBatch
            do throws(StorageError) {
                content = try batch.read()
            } catch .corrupt {
                continue
            }
            guard var reader = try? RecordReader(content, expansionLimit: .max) else { continue }
            while let record = try? reader.next() {
                guard range.contains(record.offset.rawValue) else { continue }
                contents[record.offset.rawValue] = Content(
                    key: record.key, value: record.value, headers: record.headers.map(withoutTtl))
            }
        }
        return (contents, end.rawValue)
    }

    /// A dead letter does not expire, nor does the record when it is brought back.
    private func withoutTtl(_ header: RecordHeader) -> RecordHeader {
        header.key == RecordTraits.ttlHeader ? RecordHeader(key: "__dlq.errors.ttl", value: header.value) : header
    }

    private func provenance(of offset: Int64) -> [RecordHeader] {
        let reason =
            switch cause {
            case .rejected: "Offset rejected by client."
            case .tooManyDeliveries: "Offset delivery count exceeded the threshold."
            case .expired: "Record expired."
            case .overflow: "Queue exceeded its length limit."
            }
        return [
            ("topic", topic), ("partition", "\(partition)"), ("offset", "\(offset)"), ("group", groupId),
            ("delivery.count", "\(deliveryCount)"), ("message", reason),
        ].map { RecordHeader(key: "__dlq.errors.\($0)", value: ByteSlice(Array($1.utf8))) }
    }
}
