import AmqpEncoding
import Basics
import Bytes
import Testing

func lengthPrefixed(_ bytes: [UInt8]) -> [UInt8] {
    (0..<4).reversed().map { UInt8(truncatingIfNeeded: bytes.count >> ($0 * 8)) } + bytes
}

@Suite struct FieldTableTests {
    @Test func `a field table with every value type round-trips`() throws {
        let sizes: [(Unicode.Scalar, Int)] = [
            ("t", 1), ("b", 1), ("B", 1), ("s", 2), ("u", 2), ("I", 4), ("i", 4), ("l", 8), ("f", 4), ("d", 8),
            ("D", 5), ("T", 8), ("V", 0),
        ]
        var fields = sizes.flatMap {
            [1, UInt8(ascii: $0), UInt8(ascii: $0)] + [UInt8](repeating: $0 == "t" ? 1 : 0xF1, count: $1)
        }
        for typeTag: Unicode.Scalar in ["S", "x"] {
            fields += [1, 0xFF, UInt8(ascii: typeTag)] + lengthPrefixed([0xFF, 0])
        }
        fields += [0, UInt8(ascii: "A")] + lengthPrefixed([UInt8(ascii: "F")] + lengthPrefixed(fields))
        var reader = FieldReader(ByteSlice(lengthPrefixed(fields)))
        var writer = ByteWriter(capacity: 16)
        writer.write(table: try reader.table())
        let written = writer.finishSlice().array
        #expect(written == lengthPrefixed(fields))
        var random = SeededRandom(seed: 1)
        for _ in 0..<2000 {
            var changed = written
            changed[Int.random(in: changed.indices, using: &random)] = .random(in: 0...255, using: &random)
            var (decoding, skipping) = (FieldReader(ByteSlice(changed)), FieldReader(ByteSlice(changed)))
            let isDecoded = (try? decoding.table()) != nil
            #expect(((try? skipping.skipTable()) != nil) == isDecoded, "validation must accept what decoding accepts")
        }
    }

    @Test func `excessively nested tables are rejected`() {
        var reader = FieldReader(
            ByteSlice(
                (0..<1000).reduce(lengthPrefixed([])) { inner, _ in lengthPrefixed([0, UInt8(ascii: "F")] + inner) }))
        #expect(throws: FieldError.nestedTooDeeply(limit: 32)) { try reader.table() }
    }
}
