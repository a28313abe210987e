import AmqpEncoding
import Basics
import Bytes
import Testing

@Suite struct StoredEnvelopeTests {
    /// The exchange `e`, and the keys `k` and `cc`.
    private let routing: [UInt8] = [1, 101, 2, 1, 107, 2, 99, 99]

    /// Content type, headers, delivery mode, timestamp, user ID and app ID.
    private var properties: [UInt8] {
        let array: [UInt8] = [1, 97, UInt8(ascii: "A")] + lengthPrefixed([UInt8(ascii: "b"), 1])
        let parts: [[UInt8]] = [
            [0xB0, 0x58], [1, 116], lengthPrefixed(array), [2], [0, 0, 0, 0, 0, 0, 0, 7], [1, 117], [1, 112],
        ]
        return parts.flatMap(\.self)
    }

    @Test func `the stored format is stable`() throws {
        let encoded = StoredEnvelope.encode(exchange: "e", keys: ["k", "cc"], properties: ByteSlice(properties))
        #expect(encoded.array == routing + properties)
        let envelope = try StoredEnvelope(encoded)
        #expect(envelope.exchange == "e")
        #expect(envelope.routingKey == "k")
        #expect(envelope.keys == ["k", "cc"])
        #expect(envelope.keyCount == 2)
        #expect(envelope.keyBytes == 3)
        #expect(
            envelope.properties.json.encoded == """
                {"content_type":"t","headers":{"a":[1]},"delivery_mode":2,"timestamp":7,"user_id":"u","app_id":"p"}
                """)
    }

    @Test(arguments: [true, false]) func `a malformed envelope is rejected`(isComplete: Bool) {
        func decode(_ bytes: some Collection<UInt8>) throws {
            _ = try StoredEnvelope(ByteSlice(bytes), validation: isComplete ? .complete : .skippingHeaders)
        }
        let whole = routing + properties
        for count in whole.indices { #expect(throws: FieldError.truncated) { try decode(whole.prefix(count)) } }
        #expect(throws: FieldError.trailingBytes) { try decode(whole + [0]) }
        #expect(throws: FieldError.missingRoutingKey) { try decode([0, 0, 0, 0]) }
    }

    @Test func `skipping validation of the headers hides those after a malformed one`() throws {
        let void = UInt8(ascii: "V")
        let bytes = ByteSlice([0x20, 0] + lengthPrefixed([1, 97, void, 1, 98, 63, 1, 99, void]))
        #expect(throws: FieldError.unknownType(63)) { try Properties(bytes) }
        let properties = try Properties(bytes, validation: .skippingHeaders)
        var steps = 0
        let found = ["a", "b", "c"].filter { properties.headerView(ByteSlice($0.utf8), steps: &steps) != nil }
        #expect(found == ["a"])
        #expect(steps == 3)
    }

    @Test(arguments: 0..<8) func `the user ID can be removed from every valid envelope`(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        var validCount = 0
        for _ in 0..<2000 {
            var changed = routing + properties
            changed[Int.random(in: changed.indices, using: &random)] = .random(in: 0...255, using: &random)
            let unchecked = try? StoredEnvelope(ByteSlice(changed), validation: .skippingHeaders)
            let removed = unchecked?.removing(.userId)
            guard let envelope = try? StoredEnvelope(ByteSlice(changed)) else { continue }
            validCount += 1
            #expect(try Properties(envelope.properties.encoded) == envelope.properties)
            let cleaned = try StoredEnvelope(removed ?? envelope.encoded)
            var expected = envelope.properties
            expected[.userId] = nil
            #expect(cleaned.properties == expected)
            #expect(cleaned.exchange == envelope.exchange)
            #expect(cleaned.keys == envelope.keys)
        }
        #expect(validCount > 500)
    }
}
