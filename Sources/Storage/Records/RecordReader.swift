// Decodes the records of one batch.
//
// Uncompressed records are slices of the batch. Compressed records are slices of a decompression block, which is reused
// unless the caller still holds a record that points into it. Memory use is therefore one block, regardless of the
// batch size. The block grows only for a larger record, and only as its bytes are actually decompressed.

package import Basics
package import Bytes

/// An error in decoding a batch's records.
package enum RecordError: Error, Equatable, Sendable {
    /// The compression type is unknown.
    case unknownCompression(Int)
    case compression(CompressionError)
    /// The record with this index, from 0, cannot be decoded.
    case malformed(index: Int, DecodeError)
    /// The number of records in the header is negative.
    case negativeCount(Int32)
    /// The base offset is negative, or so large that a record offset could overflow.
    case impossibleOffset(Offset)
    /// The header has `claimed` records, but the batch ends after `found`.
    case tooFew(claimed: Int, found: Int)
    /// There are bytes after the last record.
    case tooMany(claimed: Int)
}

/// A cursor over the records of a batch.
package struct RecordReader {
    /// The initial size of the decompression block.
    package static let blockCapacity = 64 * 1024

    let header: BatchHeader
    private let decompressor: Decompressor?
    /// The block for decompressed bytes; nil for an uncompressed batch.
    private var block: Memory?
    /// The cursor in the block, or in the uncompressed records.
    var cursor: ByteReader
    /// Whether nothing is left to decompress, so that `cursor` holds all remaining bytes. Always true for an
    /// uncompressed batch.
    private(set) var isFullyBuffered: Bool
    /// Records read so far.
    package internal(set) var index = 0
    /// The broker-interpreted headers found in the records summarized so far.
    var headerFlags = BrokerHeaderFlags()

    /// The number of decompressed bytes so far; all bytes of an uncompressed batch.
    package var decompressedBytes: Int { decompressor?.count ?? header.byteCount - BatchHeader.size }

    /// Starts reading `batch`. Reading throws if it decompresses to more than `maxDecompressedBytes` bytes.
    package init(_ batch: borrowing RecordBatch, maxDecompressedBytes: Int) throws(RecordError) {
        header = batch.header
        guard let type = CompressionType(rawValue: header.compressionId) else {
            throw .unknownCompression(header.compressionId)
        }
        guard header.recordCount >= 0 else { throw .negativeCount(header.recordCount) }
        guard header.baseOffset >= .zero, header.baseOffset.rawValue < .max - Int64(Int32.max) else {
            throw .impossibleOffset(header.baseOffset)
        }
        isFullyBuffered = type == .none
        guard type != .none else {
            decompressor = nil
            cursor = ByteReader(batch.payload)
            return
        }
        do throws(CompressionError) {
            decompressor = try Decompressor(type, bytes: batch.payload, limit: maxDecompressedBytes)
        } catch {
            throw .compression(error)
        }
        cursor = ByteReader(.empty)
    }

    /// Returns the next record; nil after the last one. Throws if bytes are missing or left over.
    package mutating func next() throws(RecordError) -> Record? {
        guard let layout = try nextLayout() else { return nil }
        return Record(layout, bytes: cursor.bytes, in: header)
    }

    /// The buffer that the positions in the most recent `RecordFieldLayout` refer to.
    var content: ByteSlice { cursor.bytes }

    /// Returns the field layout of the next record, or nil after the last one.
    mutating func nextLayout() throws(RecordError) -> RecordFieldLayout? {
        guard let length = try nextLength() else { return nil }
        return try readLayout(length)
    }

    /// Reads the length of the next record, a varint of up to 5 bytes. Returns nil after the last record.
    mutating func nextLength() throws(RecordError) -> Int? {
        guard index < Int(header.recordCount) else {
            if try fill(1) { throw .tooMany(claimed: Int(header.recordCount)) }
            return nil
        }
        guard try fill(1) else { throw .tooFew(claimed: Int(header.recordCount), found: index) }
        _ = try fill(5)
        return try readLength()
    }

    /// Reads the rest of a record whose length prefix has been read.
    mutating func readLayout(_ length: Int) throws(RecordError) -> RecordFieldLayout {
        guard try fill(length) else {
            throw malformed(cursor.failure(.truncated(needed: length, remaining: cursor.remaining), "record"))
        }
        let layout: RecordFieldLayout
        do throws(DecodeError) {
            layout = try RecordFieldLayout(&cursor, length: length)
        } catch {
            throw malformed(error)
        }
        index += 1
        return layout
    }

    /// Fast path for the common case: reads the next record if it is short, well-formed and fully buffered. Otherwise
    /// returns nil and consumes nothing.
    mutating func nextSummary() -> RecordSummary? {
        guard index < Int(header.recordCount), let summary = cursor.readShortRecord(&headerFlags) else { return nil }
        index += 1
        return summary
    }

    private mutating func readLength() throws(RecordError) -> Int {
        let length: Int32
        do throws(DecodeError) {
            length = try cursor.readVarint("length")
        } catch {
            throw malformed(error)
        }
        guard length >= 0 else { throw malformed(cursor.failure(.negativeLength(Int(length)), "length")) }
        return Int(length)
    }

    func malformed(_ error: DecodeError) -> RecordError { .malformed(index: index, error) }

    /// Decompresses until the cursor has at least `needed` bytes. Returns false if there are fewer.
    mutating func fill(_ needed: Int) throws(RecordError) -> Bool {
        cursor.remaining >= needed ? true : try refill(needed)
    }

    private mutating func refill(_ needed: Int) throws(RecordError) -> Bool {
        while cursor.remaining < needed {
            guard !isFullyBuffered, let decompressor else { return false }
            var unread = cursor.bytes.offset + cursor.position..<cursor.bytes.offset + cursor.bytes.count
            cursor = ByteReader(.empty)
            let target = reserveCapacity(&unread, needed: needed)
            block = target
            do throws(CompressionError) {
                let added = try decompressor.read(into: target, at: unread.upperBound)
                isFullyBuffered = added == 0
                cursor = ByteReader(ByteSlice(target, offset: unread.lowerBound, count: unread.count + added))
            } catch {
                throw .compression(error)
            }
        }
        return true
    }

    /// Returns a block with free space after the unread bytes in `unread`. Reuses the current block if it has space, or
    /// if no record references it and the unread bytes can move to its start. Otherwise allocates a new block.
    private mutating func reserveCapacity(_ unread: inout Range<Int>, needed: Int) -> Memory {
        let isUniquelyReferenced = isKnownUniquelyReferenced(&block)
        if isUniquelyReferenced, unread.isEmpty { unread = 0..<0 }
        if let block, unread.upperBound < block.capacity { return block }
        let target: Memory
        if let block, isUniquelyReferenced, unread.lowerBound > 0 {
            target = block
        } else {
            target = Memory(capacity: max(RecordReader.blockCapacity, min(needed, unread.count * 2)))
        }
        if let block { target.copy(ByteSlice(block, offset: unread.lowerBound, count: unread.count), to: 0) }
        unread = 0..<unread.count
        return target
    }
}
