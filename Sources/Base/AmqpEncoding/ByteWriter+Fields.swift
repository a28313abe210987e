// Encodes AMQP strings, flags and field tables.

public import Bytes

extension ByteWriter {
    @usableFromInline
    package mutating func write(shortString: ShortString) {
        writeInteger(UInt8(clamping: shortString.bytes.count))
        write(shortString.bytes)
    }

    package mutating func write(longString bytes: [UInt8]) {
        writeInteger(UInt32(clamping: bytes.count))
        write(bytes)
    }

    @inlinable package mutating func write(bit: Bool) { writeInteger(bit ? 1 : 0 as UInt8) }

    package mutating func write(table: FieldTable) {
        writeNested { inner in
            for field in table.fields {
                inner.write(shortString: field.name)
                inner.write(value: field.value)
            }
        }
    }

    private mutating func writeNested(_ body: (inout ByteWriter) -> Void) {
        var inner = ByteWriter(capacity: 128)
        body(&inner)
        writeInteger(UInt32(clamping: inner.count))
        write(inner.finishSlice())
    }

    private mutating func write(value: FieldValue) {
        switch value {
        case .bool(let value): write([UInt8(ascii: "t"), value ? 1 : 0])
        case .integer(let number, let typeCode):
            writeInteger(typeCode)
            switch Unicode.Scalar(typeCode) {
            case "b", "B": writeInteger(UInt8(truncatingIfNeeded: number))
            case "s", "u": writeInteger(UInt16(truncatingIfNeeded: number))
            case "I", "i": writeInteger(UInt32(truncatingIfNeeded: number))
            default: writeInteger(number)
            }
        case .opaque(let bytes, let typeCode):
            writeInteger(typeCode)
            if typeCode == UInt8(ascii: "x") { write(longString: bytes) } else { write(bytes) }
        case .text(let bytes):
            writeInteger(UInt8(ascii: "S"))
            write(longString: bytes)
        case .void: writeInteger(UInt8(ascii: "V"))
        case .array(let values):
            writeInteger(UInt8(ascii: "A"))
            writeNested { inner in for value in values { inner.write(value: value) } }
        case .table(let table):
            writeInteger(UInt8(ascii: "F"))
            write(table: table)
        }
    }
}
