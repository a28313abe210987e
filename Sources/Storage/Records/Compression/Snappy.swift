// The Snappy codec, using libsnappy. Kafka clients send two formats:
//
//     framed (Java):    82 53 4e 41 50 50 59 00 | version int32 | compatible int32 | { length int32, block } ...
//     raw (librdkafka): one block
//
// All integers are big-endian. In concatenated streams, the frame header may reappear between blocks. A block starts
// with its decompressed size. Three compressed bytes expand to at most 64, so a larger claimed size is rejected before
// any memory is allocated.

import Bytes
import CSnappy

/// A snappy decompression stream, block by block.
final class Snappy: DecompressionStream {
    private static let magic: [UInt8] = [0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0]
    private static let headerSize = 16
    /// The first four bytes of the frame header when read as a block length.
    private static let magicLength: Int32 = -2_108_469_695
    private static let blockSize = 32 * 1024

    private var rest: ByteSlice
    private let isFramed: Bool
    private let limit: Int
    private var block = ByteSlice.empty

    init(_ bytes: ByteSlice, limit: Int) {
        isFramed = bytes.count >= Snappy.headerSize && bytes.prefix(8).array == Snappy.magic
        rest = bytes
        self.limit = limit
    }

    func read(into memory: Memory, at offset: Int) throws(CompressionError) -> Int {
        while block.isEmpty {
            guard !rest.isEmpty else { return 0 }
            block = isFramed ? try nextFramed() : try Snappy.decompress(rest, limit: limit)
            if !isFramed { rest = .empty }
        }
        let chunk = block.prefix(memory.capacity - offset)
        memory.copy(chunk, to: offset)
        block = block.dropFirst(chunk.count)
        return chunk.count
    }

    private func nextFramed() throws(CompressionError) -> ByteSlice {
        guard rest.count >= 4 else { throw .truncated(.snappy) }
        let length = rest.load(Int32.self, at: 0)
        if length == Snappy.magicLength {
            guard rest.count >= Snappy.headerSize else { throw .truncated(.snappy) }
            guard rest.prefix(8).array == Snappy.magic else { throw .malformed(.snappy, "frame header") }
            rest = rest.dropFirst(Snappy.headerSize)
            return .empty
        }
        guard length >= 0 else { throw .malformed(.snappy, "block length \(length)") }
        guard rest.count - 4 >= Int(length) else { throw .truncated(.snappy) }
        let source = rest[4..<4 + Int(length)]
        rest = rest.dropFirst(4 + Int(length))
        return try Snappy.decompress(source, limit: limit)
    }

    /// Decompresses one block. The factor 22 is the maximum expansion, 64 / 3, rounded up.
    private static func decompress(_ source: ByteSlice, limit: Int) throws(CompressionError) -> ByteSlice {
        // Safety: the ranges stay valid during the calls, and the output has the size that the library requires.
        var length = 0
        let lengthStatus = unsafe source.withUnsafeBytes { bytes in
            unsafe snappy_uncompressed_length(
                bytes.baseAddress?.assumingMemoryBound(to: CChar.self), bytes.count, &length)
        }
        guard lengthStatus == SNAPPY_OK else { throw .malformed(.snappy, "block length") }
        guard length <= source.count * 22 else {
            throw .malformed(.snappy, "a block declares an impossibly large decompressed size")
        }
        guard length <= limit else { throw .tooLarge(limit: limit) }
        let memory = Memory(capacity: length)
        let result = unsafe memory.withMutableBytes(in: 0..<length) { target in
            unsafe source.withUnsafeBytes { bytes in
                unsafe snappy_uncompress(
                    bytes.baseAddress?.assumingMemoryBound(to: CChar.self), bytes.count,
                    target.baseAddress?.assumingMemoryBound(to: CChar.self), &length)
            }
        }
        guard result == SNAPPY_OK else { throw .malformed(.snappy, "block") }
        return ByteSlice(memory, offset: 0, count: length)
    }

    /// Compresses to the framed format, in 32 KiB blocks.
    static func compress(_ bytes: ByteSlice) throws(CompressionError) -> ByteSlice {
        let blocks = (bytes.count + blockSize - 1) / blockSize
        let bound = blocks * (4 + snappy_max_compressed_length(blockSize))
        var writer = ByteWriter(capacity: headerSize + bound)
        writer.write(magic)
        writer.writeInteger(Int32(1))
        writer.writeInteger(Int32(1))
        var rest = bytes
        while !rest.isEmpty {
            let block = try compressBlock(rest.prefix(blockSize))
            writer.writeInteger(Int32(truncatingIfNeeded: block.count))
            writer.write(block)
            rest = rest.dropFirst(blockSize)
        }
        return writer.finishSlice()
    }

    /// Compresses to the raw format.
    static func compressBlock(_ bytes: ByteSlice) throws(CompressionError) -> ByteSlice {
        var length = snappy_max_compressed_length(bytes.count)
        let memory = Memory(capacity: length)
        // Safety: both ranges stay valid during the call, and the output has the size that the library requires.
        let result = unsafe memory.withMutableBytes(in: 0..<length) { target in
            unsafe bytes.withUnsafeBytes { source in
                unsafe snappy_compress(
                    source.baseAddress?.assumingMemoryBound(to: CChar.self), source.count,
                    target.baseAddress?.assumingMemoryBound(to: CChar.self), &length)
            }
        }
        guard result == SNAPPY_OK else { throw .failed(.snappy, "snappy_compress") }
        return ByteSlice(memory, offset: 0, count: length)
    }
}
