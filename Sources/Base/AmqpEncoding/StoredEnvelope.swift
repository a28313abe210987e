// The stored form of everything in an AMQP message except its body. It is the value of a record's `amqp` header:
//
//     exchange (short string) | number of keys (1) | keys (short strings) | flags and properties, as in a content header
//
// The bytes are untrusted, because a Kafka producer can write any header. Delivery, selectors, the tools and the removal
// of forged user IDs all use this decoder, so they cannot disagree about the position of a property.

public import Bytes

@frozen
@usableFromInline
package struct StoredEnvelope: Sendable {
    package static let headerName = "amqp"

    @usableFromInline package let encoded: ByteSlice
    @usableFromInline let propertiesStart: Int

    /// Validates the bytes, and retains them.
    package init(_ bytes: ByteSlice, validation: Properties.Validation = .complete) throws(FieldError) {
        var reader = FieldReader(bytes)
        try reader.skipShortString()
        let keyCount = try reader.integer(UInt8.self)
        guard keyCount > 0 else { throw .missingRoutingKey }
        for _ in 0..<keyCount { try reader.skipShortString() }
        let start = reader.position
        try Properties.validate(&reader, validation: validation)
        encoded = bytes
        propertiesStart = start
    }

    /// Encodes an envelope without validating it. The slice's block has `spareBytes` of space after it.
    @inlinable
    package static func encode(
        exchange: ShortString, keys: some Collection<ShortString>, properties: ByteSlice, spareBytes: Int = 0
    ) -> ByteSlice {
        let size = keys.reduce(2 + exchange.bytes.count + properties.count) { $0 + 1 + $1.bytes.count }
        var writer = begin(exchange: exchange, keyCount: keys.count, capacity: size + spareBytes)
        for key in keys { writer.write(shortString: key) }
        return finish(writer, properties: properties)
    }

    // These two steps use parts of `ByteWriter` that inlinable code cannot call.
    @usableFromInline
    static func begin(exchange: ShortString, keyCount: Int, capacity: Int) -> ByteWriter {
        var writer = ByteWriter(capacity: capacity)
        writer.write(shortString: exchange)
        writer.writeInteger(UInt8(clamping: keyCount))
        return writer
    }

    @usableFromInline
    static func finish(_ writer: consuming ByteWriter, properties: ByteSlice) -> ByteSlice {
        writer.write(properties)
        return writer.finishSlice()
    }

    @inlinable var keysStart: Int { 2 + Int(encoded[0]) }

    /// The exchange that the message was published to, with its length prefix.
    @inlinable package var encodedExchange: ByteSlice { encoded.prefix(keysStart - 1) }

    /// The first routing key, with its length prefix.
    @inlinable
    package var encodedRoutingKey: ByteSlice {
        let start = keysStart
        return encoded[start..<start + 1 + Int(encoded[start])]
    }

    package var exchange: ShortString { ShortString(encodedExchange.dropFirst(1)) }
    package var routingKey: ShortString { ShortString(encodedRoutingKey.dropFirst(1)) }

    /// The routing key, followed by the CC keys. BCC keys are not kept. Never empty.
    package var keys: [ShortString] {
        var reader = FieldReader(encoded[keysStart..<propertiesStart])
        return Array(sequence(state: ()) { _ in try? reader.shortString() })
    }

    @inlinable package var keyCount: Int { Int(encoded[keysStart - 1]) }
    /// The total length of the keys, without their length prefixes.
    @inlinable package var keyBytes: Int { propertiesStart - keysStart - keyCount }

    @inlinable package var properties: Properties { Properties(validated: encoded.dropFirst(propertiesStart)) }

    /// Returns the encoded envelope without a property, or nil if the property is not set.
    package func removing(_ key: Properties.Key) -> ByteSlice? {
        let properties = properties
        guard properties.has(key) else { return nil }
        let range = properties.range(of: key)
        var writer = ByteWriter(capacity: encoded.count)
        writer.write(encoded.prefix(propertiesStart))
        writer.writeInteger(properties.flags & ~key.flag)
        writer.write(properties.encoded[2..<range.lowerBound])
        writer.write(properties.encoded.dropFirst(range.upperBound))
        return writer.finishSlice()
    }
}
