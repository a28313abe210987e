// What a waiting log has beside its delayed records. A note is the value of a record without a key. `Docs/data-files.md` has the layout.
//
// A batch is either a parcel: its label, and then its records with the time at which each is due as timestamp. Or it has only other notes.

import Basics
package import Bytes
package import Operations
package import Records

/// Records that lie next to each other in one batch.
package struct RecordSpan: Hashable, Sendable {
    package var offset: Int64
    var position: Int32
    package var size: Int32
}

/// Due records that go to their target as one batch. The log has this note before the target gets them, so that every later leader sends the
/// same records with the same producer id and sequence number, and the target takes them once.
package struct Release: Hashable, Sendable {
    var producerId: Int64
    var sequence: Int32
    var count: Int32 = 0
    var firstDue: Int64
    /// No record of the target up to this one waits any more.
    var last = DueKey.first
    package var spans: [RecordSpan] = []

    package init(producerId: Int64, sequence: Int32, firstDue: Int64) {
        (self.producerId, self.sequence, self.firstDue) = (producerId, sequence, firstDue)
    }

    var byteCount: Int { spans.reduce(0) { $0 + Int($1.size) } }

    package mutating func add(_ entry: DueEntry) {
        if let span = spans.last, entry.key.offset == last.offset + 1, entry.position == span.position + span.size {
            spans[spans.count - 1].size += entry.size
        } else {
            spans.append(RecordSpan(offset: entry.key.offset, position: entry.position, size: entry.size))
        }
        (count, last) = (count + 1, entry.key)
    }
}

/// What a parcel says of itself.
package struct ParcelLabel: Hashable, Sendable {
    var knownAt: Offset
    /// Negative for a sender that does not number its parcels.
    var producerId: Int64
    var epoch: Int16
    var sequence: Int32
    var count: Int32
    var dues: ClosedRange<Int64>
}

package struct WaitingNote: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        case label(ParcelLabel)
        case release(Release)
        /// The target has the last release.
        case arrived
        /// These records waited until now.
        case cancel([Int64])
        /// No earlier record waits any more.
        case cancelAll

        fileprivate var kind: Int8 {
            switch self {
            case .label: 1
            case .release: 2
            case .arrived: 3
            case .cancel: 4
            case .cancelAll: 5
            }
        }
    }

    package var target: DelayTarget
    package var content: Content

    package init(_ target: DelayTarget, _ content: Content) { (self.target, self.content) = (target, content) }

    /// Nil if the bytes are no note, or one of a later release.
    package init?(_ bytes: ByteSlice) {
        var reader = ByteReader(bytes)
        do throws(DecodeError) {
            let kind: Int8 = try reader.next()
            target = try reader.readTarget()
            switch kind {
            case 1: content = .label(try reader.readLabel())
            case 2: content = .release(try reader.readRelease())
            case 3: content = .arrived
            case 4: content = .cancel(try (0..<reader.remaining / 8).map { _ throws(DecodeError) in try reader.next() })
            case 5: content = .cancelAll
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
        case .label(let label):
            for number in [label.knownAt.rawValue, label.producerId, label.dues.lowerBound, label.dues.upperBound] {
                writer.writeInteger(number)
            }
            writer.writeInteger(label.epoch)
            for number in [label.sequence, label.count] { writer.writeInteger(number) }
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
        case .arrived, .cancelAll: break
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

    mutating func readTarget() throws(DecodeError) -> DelayTarget { DelayTarget(try readUuid("target"), partition: try next()) }

    fileprivate mutating func readLabel() throws(DecodeError) -> ParcelLabel {
        let (knownAt, producerId, first, last): (Int64, Int64, Int64, Int64) = try (next(), next(), next(), next())
        return try ParcelLabel(
            knownAt: Offset(knownAt), producerId: producerId, epoch: next(), sequence: next(), count: next(),
            dues: first...max(first, last))
    }

    fileprivate mutating func readRelease() throws(DecodeError) -> Release {
        let (producerId, firstDue, due, offset): (Int64, Int64, Int64, Int64) = try (next(), next(), next(), next())
        var release = Release(producerId: producerId, sequence: try next(), firstDue: firstDue)
        (release.count, release.last) = (try next(), DueKey(due: due, offset: offset))
        while remaining > 0 {
            let span = try RecordSpan(offset: next(), position: next(), size: next())
            guard span.position >= 0, span.size >= 0 else { throw failure(.negativeLength(Int(span.size)), "span") }
            release.spans.append(span)
        }
        return release
    }
}

/// The batches of a waiting log.
package enum WaitingBatch {
    static func of(_ notes: [WaitingNote], at offset: Offset, time: Timestamp) -> RecordBatch {
        var builder = RecordBatchBuilder(baseOffset: offset)
        for note in notes { builder.append(timestamp: time, key: nil, value: note.encoded) }
        return builder.finishPlain()
    }

    /// No record of the batch is due before `floor`.
    static func of(_ parcel: Parcel, at offset: Offset, floor: Int64) -> RecordBatch {
        let (header, bytes) = (parcel.records.header, parcel.records.bytes)
        func due(_ record: RawRecord) -> Int64 { max(floor, header.baseTimestamp.milliseconds &+ record.timestampDelta) }
        var (count, first, last) = (Int32(0), Int64.max, Int64.min)
        for record in RawRecords(bytes, from: BatchHeader.size) {
            (count, first, last) = (count + 1, min(first, due(record)), max(last, due(record)))
        }
        let label = ParcelLabel(
            knownAt: parcel.knownAt, producerId: header.producerId, epoch: header.producerEpoch, sequence: header.baseSequence,
            count: count, dues: first...max(first, last))
        var builder = RecordBatchBuilder(baseOffset: offset, capacity: bytes.count + 128 + 4 * Int(count))
        builder.append(
            timestamp: Timestamp(milliseconds: first), key: nil, value: WaitingNote(parcel.target, .label(label)).encoded)
        for record in RawRecords(bytes, from: BatchHeader.size) {
            builder.append(timestamp: Timestamp(milliseconds: due(record)), body: bytes[record.body])
        }
        return builder.finishPlain()
    }

    /// The notes in `bytes`, which begin with the header of a batch.
    package static func notes(in bytes: ByteSlice) -> [WaitingNote] {
        var notes: [WaitingNote] = []
        for record in RawRecords(bytes, from: BatchHeader.size) {
            guard let note = record.parts(in: bytes)?.value.flatMap({ WaitingNote($0) }) else { break }
            notes.append(note)
            if case .label = note.content { break }
        }
        return notes
    }

    /// Calls `visit` with each delayed record of a parcel.
    package static func forEachEntry(of batch: RecordBatch, _ visit: (DueEntry, RawRecord) -> Void) {
        let (time, offset) = (batch.header.baseTimestamp.milliseconds, batch.header.baseOffset.rawValue)
        for record in RawRecords(batch.bytes, from: BatchHeader.size) where record.offsetDelta > 0 {
            let key = DueKey(due: time &+ record.timestampDelta, offset: offset + Int64(record.offsetDelta))
            let (position, size) = (Int32(clamping: record.range.lowerBound), Int32(clamping: record.range.count))
            visit(DueEntry(key: key, position: position, size: size), record)
        }
    }
}
