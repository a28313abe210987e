// Field visitors that encode a `WalkedStruct` and compute its exact encoded size. Such a generated Kafka message struct
// passes each field to a visitor in wire order. The fields are `inout` only because the decoder uses the same protocol.

import Bytes

/// Encodes each field.
struct FieldWriter: FieldVisitor, ~Copyable {
    private var writer: ByteWriter
    private let version: Int16

    init(_ writer: consuming ByteWriter, version: Int16) {
        self.writer = writer
        self.version = version
    }

    /// Returns the writer after the last field.
    consuming func finish() -> ByteWriter { writer }

    mutating func value<Value: WireValue>(_ value: inout Value, _ flexible: Bool, _ field: StaticString) {
        value.write(&writer, flexible: flexible)
    }

    mutating func nullableValue<Value: NullableWireValue>(
        _ value: inout Value?, _ flexible: Bool, _ nullable: Bool, _ field: StaticString
    ) {
        Value.writeNullable(value, writer: &writer, flexible: flexible, nullable: nullable)
    }

    mutating func structure<Value: WireStruct>(_ value: inout Value, _ field: StaticString) {
        value.write(to: &writer, version: version)
    }

    mutating func nullableStructure<Value: WireStruct>(_ value: inout Value?, _ nullable: Bool, _ field: StaticString) {
        writer.writeNullableStruct(value, version, nullable: nullable)
    }

    mutating func structures<Value: WireStruct>(
        _ values: inout [Value], _ flexible: Bool, _ minimum: Int, _ field: StaticString
    ) {
        writer.writeStructs(values, version, flexible)
    }

    mutating func nullableStructures<Value: WireStruct>(
        _ values: inout [Value]?, _ flexible: Bool, _ nullable: Bool, _ minimum: Int, _ field: StaticString
    ) {
        writer.writeNullableStructs(values, version, flexible, nullable: nullable)
    }

    mutating func tags(_ tags: inout UnknownTags) { writer.writeTags(tags) }
}

/// Computes the number of bytes that `FieldWriter` would write.
struct FieldSizer: FieldVisitor {
    private(set) var size = 0
    private let version: Int16

    init(_ version: Int16) { self.version = version }

    mutating func value<Value: WireValue>(_ value: inout Value, _ flexible: Bool, _ field: StaticString) {
        size += value.size(flexible)
    }

    mutating func nullableValue<Value: NullableWireValue>(
        _ value: inout Value?, _ flexible: Bool, _ nullable: Bool, _ field: StaticString
    ) {
        size += value?.size(flexible) ?? Value.sizeOfNull(flexible)
    }

    mutating func structure<Value: WireStruct>(_ value: inout Value, _ field: StaticString) {
        size += value.encodedSize(version: version)
    }

    mutating func nullableStructure<Value: WireStruct>(_ value: inout Value?, _ nullable: Bool, _ field: StaticString) {
        size += WireSize.nullableStruct(value, version, nullable: nullable)
    }

    mutating func structures<Value: WireStruct>(
        _ values: inout [Value], _ flexible: Bool, _ minimum: Int, _ field: StaticString
    ) {
        size += WireSize.structs(values, version, flexible)
    }

    mutating func nullableStructures<Value: WireStruct>(
        _ values: inout [Value]?, _ flexible: Bool, _ nullable: Bool, _ minimum: Int, _ field: StaticString
    ) {
        size += WireSize.nullableStructs(values, version, flexible, nullable: nullable)
    }

    mutating func tags(_ tags: inout UnknownTags) { size += tags.sectionSize(known: 0) }
}
