// Encodes Kafka strings, bytes, structs and arrays for the generated message code. `flexible` selects the compact
// encodings of KIP-482. `splice` lets the output refer to a large payload or file region instead of copying it.
//
// Encoding never fails. Strings are truncated to 32,767 bytes. `nullable` is false in versions where the field cannot
// be null; nil is then written as an empty value to keep the frame well-formed. A sender can detect such nulls in
// advance with `WireStruct.unsupportedField`.

package import Bytes

extension ByteWriter {
    @inline(never)
    package mutating func writeBool(_ value: Bool) { writeInteger(value ? UInt8(1) : 0) }

    /// An out-of-line `writeInteger`, which reduces the code size of rarely used messages.
    @inline(never)
    package mutating func writeCalled(_ value: some FixedWidthInteger & BitwiseCopyable) { writeInteger(value) }

    /// Writes an int32 length or, in flexible versions, a varint holding the length plus one. -1 means null.
    @inline(never)
    mutating func writeLength(_ length: Int, flexible: Bool) {
        if flexible {
            writeUnsignedVarint(UInt32(truncatingIfNeeded: length + 1))
        } else {
            writeInteger(Int32(truncatingIfNeeded: length))
        }
    }

    @inline(never)
    package mutating func writeString(_ value: String, _ flexible: Bool) {
        let text = WireSize.bounded(value)
        let length = text.utf8.count
        if flexible {
            writeUnsignedVarint(UInt32(truncatingIfNeeded: length + 1))
        } else {
            writeInteger(Int16(truncatingIfNeeded: length))
        }
        write(utf8: text)
    }

    @inline(never)
    package mutating func writeNullableString(_ value: String?, _ flexible: Bool, nullable: Bool = true) {
        if let value { return writeString(value, flexible) }
        guard nullable else { return writeString("", flexible) }
        if flexible {
            writeInteger(UInt8(0))
        } else {
            writeInteger(Int16(-1))
        }
    }

    @inline(never)
    package mutating func writeBytes(_ value: ByteSlice, _ flexible: Bool) {
        writeLength(value.count, flexible: flexible)
        splice(value)
    }

    @inline(never)
    package mutating func writeNullableBytes(_ value: ByteSlice?, _ flexible: Bool, nullable: Bool = true) {
        if let value { return writeBytes(value, flexible) }
        writeLength(nullable ? -1 : 0, flexible: flexible)
    }

    @inline(never)
    package mutating func writeRecords(_ value: RecordsField, _ flexible: Bool) {
        switch value {
        case .none: writeLength(-1, flexible: flexible)
        case .bytes(let slice):
            writeLength(slice.count, flexible: flexible)
            splice(slice)
        case .chunks(let chunks):
            writeLength(value.count, flexible: flexible)
            for chunk in chunks {
                switch chunk {
                case .bytes(let slice): splice(slice)
                case .file(let region): splice(region)
                }
            }
        }
    }

    package mutating func writeArray<Element: WireValue>(_ elements: [Element], _ flexible: Bool) {
        writeLength(elements.count, flexible: flexible)
        for element in elements { element.write(&self, flexible: flexible) }
    }

    package mutating func writeNullableArray<Element: WireValue>(
        _ elements: [Element]?, _ flexible: Bool, nullable: Bool = true
    ) {
        if let elements { return writeArray(elements, flexible) }
        writeLength(nullable ? -1 : 0, flexible: flexible)
    }

    package mutating func writeStructs<Element: WireStruct>(_ elements: [Element], _ version: Int16, _ flexible: Bool) {
        writeLength(elements.count, flexible: flexible)
        // Use a span because an iterator would copy each element.
        let span = elements.span
        for index in span.indices { span[index].write(to: &self, version: version) }
    }

    package mutating func writeNullableStructs<Element: WireStruct>(
        _ elements: [Element]?, _ version: Int16, _ flexible: Bool, nullable: Bool = true
    ) {
        if let elements { return writeStructs(elements, version, flexible) }
        writeLength(nullable ? -1 : 0, flexible: flexible)
    }

    /// Writes a presence byte and then the struct. Null is -1, or 0 in a tagged field (KIP-893).
    package mutating func writeNullableStruct<Value: WireStruct>(
        _ value: Value?, _ version: Int16, nullable: Bool = true, isTagged: Bool = false
    ) {
        if nullable { writeInteger(value != nil ? Int8(1) : isTagged ? 0 : -1) }
        if let value {
            value.write(to: &self, version: version)
        } else if !nullable {
            Value().write(to: &self, version: version)
        }
    }
}
