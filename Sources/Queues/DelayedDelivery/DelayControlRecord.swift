// The control records of a delay log, an internal partition that holds delayed records until they are due at their
// target (a topic partition or an AMQP exchange). They are not Kafka transaction markers: each is the value of an
// ordinary record without a key. See `Docs/reference/storage-format.md` for the layout.
//
// A delayed batch has a header control record, followed by the delayed records with their due times as timestamps.
// Every other batch holds only control records.

package import Basics
package import Bytes
package import DataPath
package import Records
package import Transactions

/// Adjacent records in one batch: the first record's offset, and their byte position and size within the batch.
package struct RecordSpan: Hashable, Sendable {
    package var offset: Int64
    var position: Int32
    package var size: Int32
}

/// Due records that are sent to their target as one batch. The release is logged first, so any later leader resends the
/// same records with the same producer ID and sequence number, and the target deduplicates them.
package struct Release: Hashable, Sendable {
    var producerId: Int64
    var sequence: Int32
    var count: Int32 = 0
    var firstDue: Int64
    /// The due time and offset of the last record in the release. None of the target's records up to this key is still
    /// pending.
    var last = DueKey.first
    package var spans: [RecordSpan] = []

    package init(producerId: Int64, sequence: Int32, firstDue: Int64) {
        self.producerId = producerId
        self.sequence = sequence
        self.firstDue = firstDue
    }

    var byteCount: Int { spans.reduce(0) { $0 + Int($1.size) } }

    package mutating func add(_ entry: DueEntry) {
        if let span = spans.last, entry.key.offset == last.offset + 1, entry.position == span.position + span.size {
            spans[spans.count - 1].size += entry.size
        } else {
            spans.append(RecordSpan(offset: entry.key.offset, position: entry.position, size: entry.size))
        }
        count += 1
        last = entry.key
    }
}

/// The first record of a delayed batch.
package struct DelayedBatchHeader: Hashable, Sendable {
    /// The metadata offset that a broker must reach before it may conclude that the target was deleted.
    var metadataOffset: Offset
    /// Negative for a non-idempotent producer.
    var producerId: Int64
    var epoch: Int16
    var sequence: Int32
    var count: Int32
    var dueRange: ClosedRange<Int64>
    /// The records belong to the atomic commit of this producer ID and epoch, and wait for its `commitEnded`.
    var isInCommit = false
}

package struct DelayControlRecord: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        case delayHeader(DelayedBatchHeader)
        case release(Release)
        /// The last release needs no resend: the target stored it or was deleted, or a log repair removed its records.
        case releaseCompleted
        /// Cancels the pending records at these offsets.
        case cancel([Int64])
        /// Cancels all of the target's earlier records.
        case cancelAll
        /// These queues have stored their copies of an exchange's unfinished release. The record must be alone in its
        /// batch, because older releases ignore the rest of a batch after an unknown record.
        case queuesServed(producerId: Int64, sequence: Int32, queues: [Uuid])
        /// An atomic commit is decided. If it was aborted, a `cancel` precedes this record, which must be the last in
        /// its batch.
        case commitEnded(CommitId)

        fileprivate var kind: Int8 {
            switch self {
            case .delayHeader: 1
            case .release: 2
            case .releaseCompleted: 3
            case .cancel: 4
            case .cancelAll: 5
            case .queuesServed: 6
            case .commitEnded: 7
            }
        }
    }

    package var target: DelayTarget
    package var content: Content

    package init(_ target: DelayTarget, content: Content) {
        self.target = target
        self.content = content
    }

    /// Returns nil if the bytes are malformed or come from a newer Martlet version.
    package init?(_ bytes: ByteSlice) {
        var reader = ByteReader(bytes)
        do throws(DecodeError) {
            let kind: Int8 = try reader.next()
            target = try reader.readTarget()
            switch kind {
            case 1: content = .delayHeader(try reader.readDelayHeader())
            case 2: content = .release(try reader.readRelease())
            case 3: content = .releaseCompleted
            case 4: content = .cancel(try (0..<reader.remaining / 8).map { _ throws(DecodeError) in try reader.next() })
            case 5: content = .cancelAll
            case 6:
                content = try .queuesServed(
                    producerId: reader.next(), sequence: reader.next(),
                    queues: (0..<reader.remaining / 16).map { _ throws(DecodeError) in try reader.readUuid("queue") })
            case 7: content = .commitEnded(try reader.readCommitId())
            default: return nil
            }
        } catch {
            return nil
        }
    }

    package var encoded: ByteSlice {
        var writer = ByteWriter(capacity: 96)
        writer.writeInteger(content.kind)
        writer.write(target)
        switch content {
        case .delayHeader(let delayHeader):
            for number in [
                delayHeader.metadataOffset.rawValue, delayHeader.producerId, delayHeader.dueRange.lowerBound,
                delayHeader.dueRange.upperBound,
            ] {
                writer.writeInteger(number)
            }
            writer.writeInteger(delayHeader.epoch)
            for number in [delayHeader.sequence, delayHeader.count] { writer.writeInteger(number) }
            if delayHeader.isInCommit { writer.writeInteger(Int8(1)) }
        case .release(let release):
            for number in [release.producerId, release.firstDue, release.last.due, release.last.offset] {
                writer.writeInteger(number)
            }
            for number in [release.sequence, release.count] { writer.writeInteger(number) }
            for span in release.spans {
                writer.writeInteger(span.offset)
                writer.writeInteger(span.position)
                writer.writeInteger(span.size)
            }
        case .cancel(let offsets):
            for offset in offsets { writer.writeInteger(offset) }
        case .queuesServed(let producerId, let sequence, let queues):
            writer.writeInteger(producerId)
            writer.writeInteger(sequence)
            for queue in queues { writer.writeUuid(queue) }
        case .commitEnded(let id): writer.write(id)
        case .releaseCompleted, .cancelAll: break
        }
        return writer.finishSlice()
    }
}

extension ByteWriter {
    mutating func write(_ target: DelayTarget) {
        writeUuid(target.id)
        writeInteger(target.partition)
    }
}

extension ByteReader {
    mutating func next<Value: FixedWidthInteger & BitwiseCopyable>() throws(DecodeError) -> Value {
        try readInteger(Value.self, "number")
    }

    mutating func readTarget() throws(DecodeError) -> DelayTarget {
        DelayTarget(try readUuid("target"), partition: try next())
    }

    fileprivate mutating func readDelayHeader() throws(DecodeError) -> DelayedBatchHeader {
        let (metadataOffset, producerId, first, last): (Int64, Int64, Int64, Int64) = try (
            next(), next(), next(), next()
        )
        return try DelayedBatchHeader(
            metadataOffset: Offset(metadataOffset), producerId: producerId, epoch: next(), sequence: next(),
            count: next(), dueRange: first...max(first, last), isInCommit: remaining > 0)
    }

    fileprivate mutating func readRelease() throws(DecodeError) -> Release {
        let (producerId, firstDue, due, offset): (Int64, Int64, Int64, Int64) = try (next(), next(), next(), next())
        var release = Release(producerId: producerId, sequence: try next(), firstDue: firstDue)
        release.count = try next()
        release.last = DueKey(due: due, offset: offset)
        while remaining > 0 {
            let span = try RecordSpan(offset: next(), position: next(), size: next())
            guard span.position >= 0, span.size >= 0 else { throw failure(.negativeLength(Int(span.size)), "span") }
            release.spans.append(span)
        }
        return release
    }
}

/// Encodes and decodes the batches of a delay log.
package enum DelayLogBatch {
    static func encode(_ controlRecords: [DelayControlRecord], at offset: Offset, time: Timestamp) -> RecordBatch {
        var builder = RecordBatchBuilder(baseOffset: offset)
        for controlRecord in controlRecords { builder.append(timestamp: time, key: nil, value: controlRecord.encoded) }
        return builder.finishUncompressed()
    }

    /// Encodes a delayed batch, raising due times to at least `minDueTime`.
    static func encode(_ delayedBatch: DelayedBatch, at offset: Offset, minDueTime: Int64) -> RecordBatch {
        let header = delayedBatch.records.header
        let bytes = delayedBatch.records.bytes
        func due(_ record: RawRecord) -> Int64 {
            max(minDueTime, header.baseTimestamp.milliseconds &+ record.timestampDelta)
        }
        var count = Int32(0)
        var first = Int64.max
        var last = Int64.min
        for record in RawRecords(bytes, from: BatchHeader.size) {
            count += 1
            first = min(first, due(record))
            last = max(last, due(record))
        }
        let delayHeader = DelayedBatchHeader(
            metadataOffset: delayedBatch.metadataOffset, producerId: header.producerId, epoch: header.producerEpoch,
            sequence: header.baseSequence, count: count, dueRange: first...max(first, last),
            isInCommit: header.isTransactional)
        var builder = RecordBatchBuilder(baseOffset: offset, capacity: bytes.count + 128 + 4 * Int(count))
        builder.append(
            timestamp: Timestamp(milliseconds: first), key: nil,
            value: DelayControlRecord(delayedBatch.target, content: .delayHeader(delayHeader)).encoded)
        for record in RawRecords(bytes, from: BatchHeader.size) {
            builder.append(timestamp: Timestamp(milliseconds: due(record)), body: bytes[record.body])
        }
        return builder.finishUncompressed()
    }

    /// The control records in `bytes`, which start with a batch header.
    package static func controlRecords(in bytes: ByteSlice) -> [DelayControlRecord] {
        var controlRecords: [DelayControlRecord] = []
        for record in RawRecords(bytes, from: BatchHeader.size) {
            guard let controlRecord = record.keyAndValue(in: bytes)?.value.flatMap({ DelayControlRecord($0) }) else {
                break
            }
            controlRecords.append(controlRecord)
            if case .delayHeader = controlRecord.content { break }
        }
        return controlRecords
    }

    /// Calls `visit` for each delayed record in the batch.
    package static func forEachEntry(of batch: RecordBatch, visit: (DueEntry, RawRecord) -> Void) {
        let time = batch.header.baseTimestamp.milliseconds
        let offset = batch.header.baseOffset.rawValue
        for record in RawRecords(batch.bytes, from: BatchHeader.size) where record.offsetDelta > 0 {
            let key = DueKey(due: time &+ record.timestampDelta, offset: offset + Int64(record.offsetDelta))
            let position = Int32(clamping: record.range.lowerBound)
            let size = Int32(clamping: record.range.count)
            visit(DueEntry(key: key, position: position, size: size), record)
        }
    }
}
