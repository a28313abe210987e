// Encodes new record batches, for clients and for the broker's own records. Compaction and recompression rewrite an
// existing `RecordBatch` instead.
//
// Records are appended in offset order. `finish` writes the header and computes the checksum.

package import Basics
package import Bytes

/// Encodes one batch.
package struct RecordBatchBuilder: ~Copyable {
    package let baseOffset: Offset
    package var leaderEpoch = LeaderEpoch.none
    package var producerId: Int64 = -1
    package var producerEpoch: Int16 = -1
    package var baseSequence: Int32 = -1
    package var isTransactional = false
    package var isControl = false
    /// Overrides the last offset delta, for example in an empty batch that covers an offset gap.
    package var lastOffsetDelta: Int32?

    package private(set) var recordCount: Int32 = 0
    private var baseTimestamp: Timestamp?
    private var maxTimestamp = Timestamp.none
    /// Starts with space for the header.
    private var records: ByteWriter

    /// Creates a builder for records starting at `baseOffset`, preallocating `capacity` bytes for them.
    package init(baseOffset: Offset = .zero, capacity: Int = 1024) {
        self.baseOffset = baseOffset
        records = ByteWriter(payloadCapacity: capacity)
    }

    /// The size of the batch so far, without compression.
    package var byteCount: Int { records.count }

    /// Returns an upper bound on the encoded size of a record. The 36 bytes are the attributes byte, a 10-byte varlong
    /// and five 5-byte varints. Each header adds two varints.
    package static func maxSize(key: ByteSlice?, value: ByteSlice?, headers: [RecordHeader] = []) -> Int {
        let headerBytes = headers.reduce(0) { $0 + 10 + $1.key.utf8.count + ($1.value?.count ?? 0) }
        return 36 + (key?.count ?? 0) + (value?.count ?? 0) + headerBytes
    }

    /// Appends a record, with the next offset.
    package mutating func append(timestamp: Timestamp, key: ByteSlice?, value: ByteSlice?, headers: [RecordHeader] = [])
    {
        beginRecord(timestamp, bodySize: RecordBatchBuilder.bodySize(key, value: value, headers: headers))
        records.writeLengthPrefixed(key)
        records.writeLengthPrefixed(value)
        records.writeVarint(Int32(truncatingIfNeeded: headers.count))
        for header in headers { records.write(header) }
    }

    /// Appends a record whose key, value and headers are encoded already (`RawRecord.body`).
    package mutating func append(timestamp: Timestamp, body: ByteSlice) {
        beginRecord(timestamp, bodySize: body.count)
        records.write(body)
    }

    private mutating func beginRecord(_ timestamp: Timestamp, bodySize: Int) {
        let base = baseTimestamp ?? timestamp
        baseTimestamp = base
        let timestampDelta = timestamp.milliseconds &- base.milliseconds
        records.writeVarint(
            Int32(truncatingIfNeeded: 1 + sizeOfVarlong(timestampDelta) + sizeOfVarint(recordCount) + bodySize))
        records.writeInteger(Int8(0))
        records.writeVarlong(timestampDelta)
        records.writeVarint(recordCount)
        maxTimestamp = max(maxTimestamp, timestamp)
        recordCount += 1
    }

    private static func bodySize(_ key: ByteSlice?, value: ByteSlice?, headers: [RecordHeader]) -> Int {
        func sizeOfField(_ part: ByteSlice?) -> Int {
            guard let part else { return 1 }
            return sizeOfVarint(Int32(truncatingIfNeeded: part.count)) + part.count
        }
        var size = sizeOfField(key) + sizeOfField(value) + sizeOfVarint(Int32(truncatingIfNeeded: headers.count))
        for header in headers {
            let length = header.key.utf8.count
            size += sizeOfVarint(Int32(truncatingIfNeeded: length)) + length + sizeOfField(header.value)
        }
        return size
    }

    /// Returns the batch uncompressed. The caller must have kept its size within the limit.
    package consuming func finishUncompressed() -> RecordBatch {
        guard let bytes = try? finish(), let batch = RecordBatch(bytes) else {
            preconditionFailure("failed to encode an uncompressed batch")
        }
        return batch
    }

    /// Returns the encoded batch. Throws `tooLarge` if its size does not fit into the length field.
    ///
    /// Attribute flag 16 marks a transactional batch, and 32 a control batch. The CRC at byte 17 covers everything from
    /// byte 21 on, so it is patched in last.
    package consuming func finish(
        _ compression: CompressionType = .none, level: Int? = nil
    ) throws(CompressionError) -> ByteSlice {
        var attributes = Int16(truncatingIfNeeded: compression.rawValue)
        if isTransactional { attributes |= 16 }
        if isControl { attributes |= 32 }
        let lastDelta = lastOffsetDelta ?? max(recordCount - 1, 0)
        let batch = try RecordBatchBuilder.pack(records.finishSlice(), with: compression, level: level)
        var position = 0
        func write(_ field: some FixedWidthInteger & BitwiseCopyable) {
            batch.patch(field, at: position)
            position += field.bitWidth / 8
        }
        write(baseOffset.rawValue)
        write(try BatchHeader.length(of: batch.dropFirst(BatchHeader.size)))
        write(leaderEpoch.rawValue)
        write(BatchHeader.currentMagic)
        write(UInt32(0))
        write(attributes)
        write(lastDelta)
        write((baseTimestamp ?? .none).milliseconds)
        write(maxTimestamp.milliseconds)
        write(producerId)
        write(producerEpoch)
        write(baseSequence)
        write(recordCount)
        batch.patch(batch.dropFirst(21).crc32c(), at: 17)
        return batch
    }

    /// An uncompressed batch stays in its block, so that a large message is not in memory twice.
    private static func pack(
        _ batch: ByteSlice, with compression: CompressionType, level: Int?
    ) throws(CompressionError) -> ByteSlice {
        guard compression != .none else { return batch.compacted() }
        let payload = try compression.compress(batch.dropFirst(BatchHeader.size), level: level)
        var writer = ByteWriter(payloadCapacity: payload.count)
        writer.write(payload)
        return writer.finishSlice()
    }
}

extension ByteWriter {
    /// Leaves space for a batch header. Inlining this would make the builder's initializer copy the builder twice.
    @inline(never)
    fileprivate init(payloadCapacity: Int) {
        self.init(capacity: BatchHeader.size + payloadCapacity)
        skip(BatchHeader.size)
    }

    mutating func write(_ header: RecordHeader) {
        writeVarint(Int32(truncatingIfNeeded: header.key.utf8.count))
        write(utf8: header.key)
        writeLengthPrefixed(header.value)
    }

    /// Writes bytes with a varint length, -1 for null.
    mutating func writeLengthPrefixed(_ part: ByteSlice?) {
        guard let part else { return writeVarint(-1) }
        writeVarint(Int32(truncatingIfNeeded: part.count))
        write(part)
    }
}
