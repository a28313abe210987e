// Decoding of the records of one batch.
//
// Uncompressed records are views of the batch. Compressed records are views of a block into which the reader
// decompresses. It uses the block again unless a record that the caller still has is in it. So the memory is that of
// one block, whatever the size of the batch. The block grows only for a larger record, as the bytes arrive.

package import Basics
package import Bytes

/// The errors of the records of a batch.
package enum RecordError: Error, Equatable, Sendable {
    /// The compression type is unknown.
    case unknownCompression(Int)
    case compression(CompressionError)
    /// The record with this index, from 0, cannot be decoded.
    case malformed(index: Int, DecodeError)
    /// The number of records in the header is negative.
    case negativeCount(Int32)
    /// The offset of a record is above the greatest possible one.
    case impossibleOffset(Offset)
    /// The header has `claimed` records, but the batch ends after `found`.
    case tooFew(claimed: Int, found: Int)
    /// There are bytes after the last record.
    case tooMany(claimed: Int)
}

/// A cursor over the records of a batch.
package struct RecordReader {
    /// The size of the block.
    package static let blockCapacity = 64 * 1024

    let header: BatchHeader
    private let decompressor: Decompressor?
    /// The block for decompressed bytes; nil for an uncompressed batch.
    private var block: Memory?
    /// The cursor in the block, or in the uncompressed records.
    var cursor: ByteReader
    private(set) var isDrained: Bool
    /// Records read so far.
    package internal(set) var index = 0
    /// Those of the records of which a summary was read.
    var seen = OwnHeaders()

    /// The number of decompressed bytes so far; all bytes of an uncompressed batch.
    package var expandedCount: Int { decompressor?.count ?? header.byteCount - BatchHeader.size }

    /// Begins to read `batch`, whose decompressed size is at most `expansionLimit`.
    package init(_ batch: borrowing RecordBatch, expansionLimit: Int) throws(RecordError) {
        header = batch.header
        guard let type = CompressionType(rawValue: header.compressionId) else {
            throw .unknownCompression(header.compressionId)
        }
        guard header.recordCount >= 0 else { throw .negativeCount(header.recordCount) }
        guard header.baseOffset >= .zero, header.baseOffset.rawValue < .max - Int64(Int32.max) else {
            throw .impossibleOffset(header.baseOffset)
        }
        isDrained = type == .none
        guard type != .none else {
            decompressor = nil
            cursor = ByteReader(batch.payload)
            return
        }
        do throws(CompressionError) {
            decompressor = try Decompressor(type, bytes: batch.payload, limit: expansionLimit)
        } catch {
            throw .compression(error)
        }
        cursor = ByteReader(.empty)
    }

    /// Returns the next record; nil after the last one. Throws if bytes are missing or left over.
    package mutating func next() throws(RecordError) -> Record? {
        guard let shape = try nextShape() else { return nil }
        return Record(shape, bytes: cursor.bytes, in: header)
    }

    /// The bytes in which the positions of the last shape count.
    var content: ByteSlice { cursor.bytes }

    /// Returns the shape of the next record; nil after the last one.
    mutating func nextShape() throws(RecordError) -> RecordShape? {
        guard let length = try nextLength() else { return nil }
        return try readShape(length)
    }

    /// Reads the length of the next record; nil after the last one.
    mutating func nextLength() throws(RecordError) -> Int? {
        guard index < Int(header.recordCount) else {
            if try fill(1) { throw .tooMany(claimed: Int(header.recordCount)) }
            return nil
        }
        guard try fill(1) else { throw .tooFew(claimed: Int(header.recordCount), found: index) }
        _ = try fill(5)
        return try readLength()
    }

    /// Reads the record after its length.
    mutating func readShape(_ length: Int) throws(RecordError) -> RecordShape {
        guard try fill(length) else {
            throw malformed(cursor.failure(.truncated(needed: length, remaining: cursor.remaining), "record"))
        }
        let shape: RecordShape
        do throws(DecodeError) {
            shape = try RecordShape(&cursor, length: length)
        } catch {
            throw malformed(error)
        }
        index += 1
        return shape
    }

    /// Reads the next record if it is well-formed, in memory and short, as most are. Otherwise returns nil and reads
    /// nothing.
    mutating func nextSummary() -> RecordSummary? {
        guard index < Int(header.recordCount), let summary = cursor.readShortRecord(&seen) else { return nil }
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
            guard !isDrained, let decompressor else { return false }
            var held = cursor.bytes.offset + cursor.position..<cursor.bytes.offset + cursor.bytes.count
            cursor = ByteReader(.empty)
            let target = reserveCapacity(&held, needed: needed)
            block = target
            do throws(CompressionError) {
                let added = try decompressor.read(into: target, at: held.upperBound)
                isDrained = added == 0
                cursor = ByteReader(ByteSlice(target, offset: held.lowerBound, count: held.count + added))
            } catch {
                throw .compression(error)
            }
        }
        return true
    }

    /// Returns a block with free space after `held`, the unread bytes of the present block: the same block if it has
    /// space, or if no record uses it and `held` can move to its start; otherwise a new one.
    private mutating func reserveCapacity(_ held: inout Range<Int>, needed: Int) -> Memory {
        let isOurs = isKnownUniquelyReferenced(&block)
        if isOurs, held.isEmpty { held = 0..<0 }
        if let block, held.upperBound < block.capacity { return block }
        let target: Memory
        if let block, isOurs, held.lowerBound > 0 {
            target = block
        } else {
            target = Memory(capacity: max(RecordReader.blockCapacity, min(needed, held.count * 2)))
        }
        if let block { target.copy(ByteSlice(block, offset: held.lowerBound, count: held.count), to: 0) }
        held = 0..<held.count
        return target
    }
}
