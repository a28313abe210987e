// Batches with a part of their records, as compaction writes them, and as a leader stores them without delayed records
// and without second copies.
//
// The remaining records are copied without decoding keys, values and headers. The header keeps base offset, last
// offset, producer, sequence number and leader epoch, so that the batch covers the same offsets as before. Only a
// delete horizon (KIP-534) changes the timestamp deltas, since it replaces the base timestamp.

package import Basics
package import Bytes

/// The records of a batch that are kept, and their properties.
package struct RecordSelection: Sendable {
    /// Whether each record is kept, in order.
    package fileprivate(set) var kept: [Bool] = []
    package fileprivate(set) var keptCount = 0
    /// A kept record has no value.
    package fileprivate(set) var hasTombstone = false
    /// The greatest timestamp of the kept records.
    package fileprivate(set) var maxTimestamp = Timestamp.none

    package var isWhole: Bool { keptCount == kept.count }
    package var isEmpty: Bool { keptCount == 0 }
}

extension RecordBatch {
    /// Calls `stays` for each record, with its offset, its key, and whether it has a value.
    package func select(
        _ stays: (_ offset: Offset, _ key: ByteSlice?, _ hasValue: Bool) -> Bool
    ) throws(RecordError) -> RecordSelection {
        try selectShapes { shape, content in
            stays(header.baseOffset + Int64(shape.offsetDelta), shape.key.view(of: content), !shape.value.isNull)
        }
    }

    /// Calls `stays` for each record, with the timestamp that its producer has given it.
    package func selectRecords(_ stays: (Record, _ sent: Timestamp) -> Bool) throws(RecordError) -> RecordSelection {
        try selectShapes { shape, content in
            stays(
                Record(shape, bytes: content, in: header),
                Timestamp(milliseconds: header.baseTimestamp.milliseconds &+ shape.timestampDelta))
        }
    }

    private func selectShapes(_ stays: (RecordShape, ByteSlice) -> Bool) throws(RecordError) -> RecordSelection {
        // The reader decompresses block by block, so the size needs no limit.
        var reader = try RecordReader(self, expansionLimit: .max)
        var selection = RecordSelection()
        selection.kept.reserveCapacity(Int(min(header.recordCount, 1 << 16)))
        while let shape = try reader.nextShape() {
            let keeps = stays(shape, reader.content)
            selection.kept.append(keeps)
            guard keeps else { continue }
            selection.keptCount += 1
            selection.hasTombstone = selection.hasTombstone || shape.value.isNull
            selection.maxTimestamp = max(selection.maxTimestamp, header.timestamp(shape.timestampDelta))
        }
        return selection
    }

    /// Returns a produced batch with the selected records alone. Each of them gets the header that `added` returns for
    /// its index.
    package func reduced(
        to selection: RecordSelection, adding added: (Int) -> RecordHeader? = { _ in nil }
    ) throws(RecordError) -> RecordBatch {
        let bytes =
            selection.isEmpty
            ? emptied() : try encoded(keeping: selection, deleteHorizon: nil, expansionLimit: .max, adding: added)
        guard var created = RecordBatch(bytes) else { preconditionFailure("a batch that was just encoded is one") }
        created.hasTtl = hasTtl
        return created
    }

    /// Encodes a batch with the selected records and the same compression. `deleteHorizon` is the time when its
    /// tombstones may be removed; nil keeps the present one. Throws if the kept records have more than `expansionLimit`
    /// bytes.
    package func encoded(
        keeping selection: RecordSelection, deleteHorizon: Timestamp?, expansionLimit: Int,
        adding added: (Int) -> RecordHeader? = { _ in nil }
    ) throws(RecordError) -> ByteSlice {
        let base = deleteHorizon ?? header.baseTimestamp
        let shift = header.baseTimestamp.milliseconds &- base.milliseconds
        var reader = try RecordReader(self, expansionLimit: .max)
        var records = ByteWriter(capacity: max(0, header.byteCount - BatchHeader.size))
        while let shape = try reader.nextShape() {
            guard selection.kept[reader.index - 1] else { continue }
            guard records.count <= expansionLimit else { throw .compression(.tooLarge(limit: expansionLimit)) }
            if let header = added(reader.index - 1) {
                records.copy(shape, of: reader.content, adding: header)
            } else {
                records.copy(shape, of: reader.content, shift: shift)
            }
        }
        let type = CompressionType(rawValue: header.compressionId) ?? .none
        do throws(CompressionError) {
            let payload = try type.compress(records.finishSlice())
            return rebuilt(
                payload, length: try BatchHeader.length(of: payload),
                attributes: deleteHorizon == nil ? header.attributes : header.attributes | 64, base: base,
                max: selection.maxTimestamp, count: Int32(truncatingIfNeeded: selection.keptCount))
        } catch {
            throw .compression(error)
        }
    }

    /// Encodes a batch without records, with the same offsets, producer and sequence number.
    package func emptied() -> ByteSlice {
        rebuilt(
            .empty, length: BatchHeader.lengthWithoutRecords, attributes: header.attributes & ~(7 | 64), base: .none,
            max: header.maxTimestamp, count: 0)
    }

    private func rebuilt(
        _ payload: ByteSlice, length: Int32, attributes: Int16, base: Timestamp, max time: Timestamp, count: Int32
    ) -> ByteSlice {
        var writer = ByteWriter(capacity: BatchHeader.size + payload.count)
        writer.write(bytes.prefix(BatchHeader.size))
        writer.write(payload)
        let batch = writer.finishSlice()
        batch.patch(length, at: 8)
        batch.patch(attributes, at: 21)
        batch.patch(base.milliseconds, at: 27)
        batch.patch(time.milliseconds, at: 35)
        batch.patch(count, at: 57)
        batch.patch(batch.dropFirst(21).crc32c(), at: 17)
        return batch
    }
}

extension ByteWriter {
    /// Copies a record of `content`, with one more header.
    fileprivate mutating func copy(_ shape: RecordShape, of content: ByteSlice, adding header: RecordHeader) {
        let head = content[shape.start..<shape.value.position + max(0, shape.value.count)]
        var headers = ByteWriter(capacity: 64 + shape.headers.count)
        headers.writeVarint(Int32(truncatingIfNeeded: shape.headerCount + 1))
        headers.write(content[shape.headers])
        headers.write(header)
        writeVarint(Int32(truncatingIfNeeded: head.count + headers.count))
        write(head)
        write(headers.finishSlice())
    }

    /// Copies a record of `content`, with `shift` added to its timestamp delta.
    fileprivate mutating func copy(_ shape: RecordShape, of content: ByteSlice, shift: Int64) {
        let end = shape.headers.upperBound
        guard shift != 0 else {
            writeVarint(Int32(truncatingIfNeeded: end - shape.start))
            return write(content[shape.start..<end])
        }
        let delta = shape.timestampDelta &+ shift
        writeVarint(Int32(truncatingIfNeeded: 1 + sizeOfVarlong(delta) + end - shape.offsetStart))
        write(content[shape.start..<shape.start + 1])
        writeVarlong(delta)
        write(content[shape.offsetStart..<end])
    }
}
