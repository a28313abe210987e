import Bytes
import Records
import Testing

/// Tests that a reused decompression context carries no state over from a failed stream.
@Suite struct ContextReuseTests {
    /// An LZ4 frame that declares 256 bytes of content and is truncated after its header.
    private static let truncatedFrame: [UInt8] = [
        0x04, 0x22, 0x4d, 0x18, 0x68, 0x40, 0, 1, 0, 0, 0, 0, 0, 0, 0xba, 0x04, 0, 0, 0x80,
    ]

    @Test(arguments: CompressionType.allCases)
    func `a truncated stream does not affect the next stream`(_ type: CompressionType) throws {
        guard type != .none else { return }
        let content = ByteSlice((0..<5000).map { UInt8(truncatingIfNeeded: $0 / 7) })
        let compressed = try type.compress(content)
        for cut in 1..<compressed.count {
            _ = try? type.decompress(compressed.prefix(cut), limit: 1 << 20)
            #expect(try type.decompress(compressed, limit: 1 << 20) == content)
        }
        var damaged = compressed.array
        for index in damaged.indices {
            damaged[index] ^= 0x55
            _ = try? type.decompress(ByteSlice(damaged), limit: 1 << 20)
            damaged[index] ^= 0x55
            #expect(try type.decompress(compressed, limit: 1 << 20) == content)
        }
    }

    @Test func `a stale declared content size does not affect the next stream`() throws {
        let compressed = try CompressionType.lz4.compress(ByteSlice([1, 2, 3]))
        for length in 7...Self.truncatedFrame.count {
            for headerChecksum in UInt8.min...UInt8.max {
                var head = Self.truncatedFrame
                head[14] = headerChecksum
                _ = try? CompressionType.lz4.decompress(ByteSlice(Array(head.prefix(length))), limit: 1 << 20)
            }
            #expect(try CompressionType.lz4.decompress(compressed, limit: 1 << 20) == ByteSlice([1, 2, 3]))
        }
    }
}
