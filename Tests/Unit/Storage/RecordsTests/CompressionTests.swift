import Basics
import Bytes
import Records
import Testing

@Suite struct CompressionTests {
    @Test(arguments: CompressionType.allCases)
    func `round-trips at every level and size`(type: CompressionType) throws {
        let levels: [Int?] = [nil] + (type.levels.map { [-99, 1, 5, 9, 12, 17, 22, 99, $0.lowerBound] } ?? [1])
        for size in [0, 1, 7, 4096, 32_768, 65_537, 300_000] {
            let bytes = compressible(size, seed: UInt64(size))
            for level in levels where size < 100_000 || level == nil {
                let compressed = try type.compress(bytes, level: level)
                #expect(try type.decompress(compressed, limit: size) == bytes)
                if type != .none, size > 10_000, level ?? 1 > 0 { #expect(compressed.count < bytes.count) }
            }
        }
    }

    @Test(arguments: ForeignStream.all)
    func `decompresses unusual stream variants from other libraries`(stream: ForeignStream) throws {
        let bytes = decodeBase64(stream.base64)
        #expect(try stream.compression.decompress(bytes, limit: 1 << 20) == text(ForeignStream.content))
    }

    @Test(arguments: CompressionType.allCases)
    func `rejects input larger than the maximum batch length`(type: CompressionType) {
        // The OS allocates pages on first write, and this buffer is never written.
        let bytes = ByteSlice(Memory(capacity: 1 << 31), offset: 0, count: 1 << 31)
        #expect(throws: CompressionError.tooLarge(limit: BatchHeader.maxPayloadBytes)) { try type.compress(bytes) }
    }

    @Test(arguments: CompressionType.allCases)
    func `streaming decompression gives the same output for any block size`(type: CompressionType) throws {
        let bytes = compressible(200_000, seed: 5)
        let compressed = try type.compress(bytes)
        for capacity in [1, 13, 4096, 1 << 20] {
            let decompressor = try Decompressor(type, bytes: compressed, limit: bytes.count)
            let block = Memory(capacity: capacity)
            let output = Memory(capacity: bytes.count)
            var count = 0
            while true {
                let added = try decompressor.read(into: block, at: 0)
                if added == 0 { break }
                output.copy(ByteSlice(block, offset: 0, count: added), to: count)
                count += added
            }
            #expect(ByteSlice(output, offset: 0, count: count) == bytes)
        }
    }

    @Test(arguments: CompressionType.allCases.dropFirst())
    func `rejects a decompression bomb without allocating beyond the limit`(type: CompressionType) throws {
        let zeros = ByteSlice([UInt8](repeating: 0, count: 20_000_000))
        let bomb = try type.compress(zeros)
        #expect(throws: CompressionError.tooLarge(limit: 1_000_000)) { try type.decompress(bomb, limit: 1_000_000) }
        #expect(try type.decompress(bomb, limit: 20_000_000).count == 20_000_000)
    }

    @Test func `rejects a snappy block with an impossible decompressed size`() {
        let malformed = ByteSlice([0xff, 0xff, 0xff, 0xff, 0x0f, 0, 1])
        #expect(throws: CompressionError.malformed(.snappy, "a block declares an impossibly large decompressed size")) {
            try CompressionType.snappy.decompress(malformed, limit: .max - 1)
        }
    }

    @Test(arguments: CompressionType.allCases.dropFirst())
    func `a truncated stream is never mistaken for a complete one`(type: CompressionType) throws {
        let bytes = compressible(70_000, seed: 3)
        let compressed = try type.compress(bytes)
        for count in Array(0..<40) + stride(from: 40, to: compressed.count, by: 997) + [compressed.count - 1] {
            let truncated = try? type.decompress(compressed.prefix(count), limit: 1 << 20)
            // Framed Snappy has no end marker. Truncation between blocks yields a shorter stream, which the batch's
            // record count exposes.
            #expect(truncated == nil || (truncated?.count ?? 0) < bytes.count)
            if type != .snappy, count > 0 { #expect(truncated == nil, "\(count) of \(compressed.count) bytes") }
        }
    }

    @Test(arguments: CompressionType.allCases.dropFirst())
    func `corrupt streams never crash the decompressor`(type: CompressionType) throws {
        var random = SeededRandom(seed: 77)
        let bytes = compressible(5000, seed: 9)
        let compressed = try type.compress(bytes)
        for _ in 0..<2000 {
            var changed = compressed.array
            for _ in 0..<Int.random(in: 1...4, using: &random) {
                changed[Int.random(in: 0..<changed.count, using: &random)] = UInt8.random(in: 0...255, using: &random)
            }
            _ = try? type.decompress(ByteSlice(changed), limit: 1 << 20)
        }
        for _ in 0..<1000 {
            let noise = (0..<Int.random(in: 0...64, using: &random)).map { _ in
                UInt8.random(in: 0...255, using: &random)
            }
            let start =
                Bool.random(using: &random) ? compressed.prefix(Int.random(in: 0...20, using: &random)).array : []
            _ = try? type.decompress(ByteSlice(start + noise), limit: 1 << 20)
        }
        // Contexts remain usable after errors.
        #expect(try type.decompress(compressed, limit: 5000) == bytes)
    }
}
