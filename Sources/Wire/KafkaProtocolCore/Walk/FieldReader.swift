// The field visitor that decodes a `WalkedStruct`: a generated Kafka message struct whose `walk` method passes each
// field to a visitor in wire order. Visitor methods cannot throw, so the caller checks `error` after the walk.
// `flexible` selects varint lengths (KIP-482), and `minimum` is the smallest encoded size of an array element.

import Bytes

/// Stops decoding at the first error and leaves the remaining fields unchanged.
struct FieldReader: FieldVisitor {
    private(set) var reader: ByteReader
    private(set) var error: DecodeError?
    private let version: Int16

    init(_ reader: ByteReader, version: Int16) {
        self.reader = reader
        self.version = version
    }

    private mutating func read<Value>(
        _ value: inout Value, body: (inout ByteReader) throws(DecodeError) -> Value
    ) {
        guard error == nil else { return }
        do throws(DecodeError) {
            value = try body(&reader)
        } catch {
            self.error = error
        }
    }

    mutating func value<Value: WireValue>(_ value: inout Value, _ flexible: Bool, _ field: StaticString) {
        read(&value) { reader throws(DecodeError) in try Value.read(&reader, flexible: flexible, field: field) }
    }

    mutating func nullableValue<Value: NullableWireValue>(
        _ value: inout Value?, _ flexible: Bool, _ nullable: Bool, _ field: StaticString
    ) {
        read(&value) { reader throws(DecodeError) in
            try Value.readNullable(&reader, flexible: flexible, field: field, nullable: nullable)
        }
    }

    mutating func structure<Value: WireStruct>(_ value: inout Value, _ field: StaticString) {
        let version = version
        read(&value) { reader throws(DecodeError) in try reader.readStruct(Value.self, version, field) }
    }

    mutating func nullableStructure<Value: WireStruct>(_ value: inout Value?, _ nullable: Bool, _ field: StaticString) {
        let version = version
        read(&value) { reader throws(DecodeError) in
            try reader.readNullableStruct(Value.self, version, field, nullable: nullable)
        }
    }

    mutating func structures<Value: WireStruct>(
        _ values: inout [Value], _ flexible: Bool, _ minimum: Int, _ field: StaticString
    ) {
        let version = version
        read(&values) { reader throws(DecodeError) in
            try reader.readStructs(Value.self, version, flexible, minimum: minimum, field)
        }
    }

    mutating func nullableStructures<Value: WireStruct>(
        _ values: inout [Value]?, _ flexible: Bool, _ nullable: Bool, _ minimum: Int, _ field: StaticString
    ) {
        let version = version
        read(&values) { reader throws(DecodeError) in
            try reader.readNullableStructs(
                Value.self, version, flexible, minimum: minimum, field, nullable: nullable)
        }
    }

    mutating func tags(_ tags: inout UnknownTags) {
        read(&tags) { reader throws(DecodeError) in try reader.readUnknownTags() }
    }
}
