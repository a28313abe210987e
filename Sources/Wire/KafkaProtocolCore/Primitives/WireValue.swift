// Protocols for generic encoding and decoding of Kafka primitive types and arrays of them. `flexible` selects varint
// lengths (KIP-482), and `field` is the name reported in decoding errors.

package import Basics
package import Bytes

/// A primitive value or an array of primitives.
package protocol WireValue: Dumpable, Sendable, Equatable {
    /// The minimum encoded size in bytes, used to reject impossible array lengths before allocating.
    static var minimumSize: Int { get }
    static func read(_ reader: inout ByteReader, flexible: Bool, field: StaticString) throws(DecodeError) -> Self
    func write(_ writer: inout ByteWriter, flexible: Bool)
    func size(_ flexible: Bool) -> Int
}

/// A value that can be null. `nullable` is false in versions in which the field cannot be null.
package protocol NullableWireValue: WireValue {
    static func readNullable(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString, nullable: Bool
    ) throws(DecodeError) -> Self?
    static func writeNullable(_ value: Self?, writer: inout ByteWriter, flexible: Bool, nullable: Bool)
    static func sizeOfNull(_ flexible: Bool) -> Int
}

extension WireValue where Self: FixedWidthInteger & BitwiseCopyable {
    package static var minimumSize: Int { bitWidth / 8 }

    package static func read(_ reader: inout ByteReader, flexible: Bool, field: StaticString) throws(DecodeError)
        -> Self
    {
        try reader.readInteger(Self.self, field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeInteger(self) }
    package func size(_ flexible: Bool) -> Int { Self.bitWidth / 8 }
}

extension Int8: WireValue {}
extension Int16: WireValue {}
extension UInt16: WireValue {}
extension Int32: WireValue {}
extension UInt32: WireValue {}
extension Int64: WireValue {}

extension Bool: WireValue {
    package static var minimumSize: Int { 1 }

    package static func read(_ reader: inout ByteReader, flexible: Bool, field: StaticString) throws(DecodeError)
        -> Bool
    {
        try reader.readBool(field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeBool(self) }
    package func size(_ flexible: Bool) -> Int { 1 }
}

extension Double: WireValue {
    package static var minimumSize: Int { 8 }

    package static func read(_ reader: inout ByteReader, flexible: Bool, field: StaticString) throws(DecodeError)
        -> Double
    {
        try reader.readDouble(field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeDouble(self) }
    package func size(_ flexible: Bool) -> Int { 8 }
}

extension Uuid: WireValue {
    package static var minimumSize: Int { 16 }

    package static func read(_ reader: inout ByteReader, flexible: Bool, field: StaticString) throws(DecodeError)
        -> Uuid
    {
        try reader.readUuid(field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeUuid(self) }
    package func size(_ flexible: Bool) -> Int { 16 }
}

extension ErrorCode: WireValue {
    package static var minimumSize: Int { 2 }

    package static func read(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString
    ) throws(DecodeError) -> ErrorCode {
        ErrorCode(rawValue: try reader.readInteger(Int16.self, field))
    }

    /// The writer also collects the code for error metrics.
    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeErrorCode(rawValue) }
    package func size(_ flexible: Bool) -> Int { 2 }
}

extension String: NullableWireValue {
    package static var minimumSize: Int { 1 }

    package static func read(_ reader: inout ByteReader, flexible: Bool, field: StaticString) throws(DecodeError)
        -> String
    {
        try reader.readString(flexible, field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeString(self, flexible) }
    package func size(_ flexible: Bool) -> Int { WireSize.string(self, flexible) }

    package static func readNullable(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString, nullable: Bool
    ) throws(DecodeError) -> String? {
        try reader.readNullableString(flexible, field, nullable: nullable)
    }

    package static func writeNullable(_ value: String?, writer: inout ByteWriter, flexible: Bool, nullable: Bool) {
        writer.writeNullableString(value, flexible, nullable: nullable)
    }

    package static func sizeOfNull(_ flexible: Bool) -> Int { WireSize.nullableString(nil, flexible) }
}

extension ByteSlice: NullableWireValue {
    package static var minimumSize: Int { 1 }

    package static func read(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString
    ) throws(DecodeError) -> ByteSlice {
        try reader.readBytes(flexible, field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeBytes(self, flexible) }
    package func size(_ flexible: Bool) -> Int { WireSize.bytes(self, flexible) }

    package static func readNullable(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString, nullable: Bool
    ) throws(DecodeError) -> ByteSlice? {
        try reader.readNullableBytes(flexible, field, nullable: nullable)
    }

    package static func writeNullable(_ value: ByteSlice?, writer: inout ByteWriter, flexible: Bool, nullable: Bool) {
        writer.writeNullableBytes(value, flexible, nullable: nullable)
    }

    package static func sizeOfNull(_ flexible: Bool) -> Int { WireSize.nullableBytes(nil, flexible) }
}

extension Array: WireValue, NullableWireValue where Element: WireValue {
    package static var minimumSize: Int { 1 }

    package static func read(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString
    ) throws(DecodeError) -> [Element] {
        try reader.readArray(Element.self, flexible, field)
    }

    package func write(_ writer: inout ByteWriter, flexible: Bool) { writer.writeArray(self, flexible) }
    package func size(_ flexible: Bool) -> Int { WireSize.array(self, flexible) }

    package static func readNullable(
        _ reader: inout ByteReader, flexible: Bool, field: StaticString, nullable: Bool
    ) throws(DecodeError) -> [Element]? {
        try reader.readNullableArray(Element.self, flexible, field, nullable: nullable)
    }

    package static func writeNullable(_ value: [Element]?, writer: inout ByteWriter, flexible: Bool, nullable: Bool) {
        writer.writeNullableArray(value, flexible, nullable: nullable)
    }

    package static func sizeOfNull(_ flexible: Bool) -> Int { WireSize.nullableArray([Element]?.none, flexible) }
}
