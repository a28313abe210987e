// Computes the encoded sizes of Kafka field types, in bytes, for the generated message code. Must match the encoders in
// `ByteWriter+Wire`. `flexible` selects varint lengths (KIP-482). Null and empty values have the same size, so
// `nullable` matters only for structs.

package import Bytes

package enum WireSize {
    /// A tagged field with `size` bytes of content.
    @inline(never)
    package static func tag(_ tag: UInt32, _ size: Int) -> Int {
        sizeOfUnsignedVarint(tag) + sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: size)) + size
    }

    @inline(__always)
    private static func length(_ length: Int, flexible: Bool) -> Int {
        flexible ? sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: length + 1)) : 4
    }

    /// Truncates `text` to the protocol's maximum string length.
    @inline(__always)
    static func bounded(_ text: String) -> String {
        text.utf8.count <= maxStringBytes ? text : truncated(text)
    }

    @inline(never)
    private static func truncated(_ text: String) -> String {
        var size = 0
        let kept = text.unicodeScalars.prefix { scalar in
            size += UTF8.width(scalar)
            return size <= maxStringBytes
        }
        return String(kept)
    }

    @inline(never)
    package static func string(_ value: String, _ flexible: Bool) -> Int {
        let count = bounded(value).utf8.count
        return count + (flexible ? sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: count + 1)) : 2)
    }

    @inline(never)
    package static func nullableString(_ value: String?, _ flexible: Bool, nullable: Bool = true) -> Int {
        if let value { return string(value, flexible) }
        return flexible ? 1 : 2
    }

    @inline(never)
    package static func bytes(_ value: ByteSlice, _ flexible: Bool) -> Int {
        length(value.count, flexible: flexible) + value.count
    }

    @inline(never)
    package static func nullableBytes(_ value: ByteSlice?, _ flexible: Bool, nullable: Bool = true) -> Int {
        if let value { return bytes(value, flexible) }
        return flexible ? 1 : 4
    }

    package static func records(_ value: RecordsField, _ flexible: Bool) -> Int {
        if value.isNone { return flexible ? 1 : 4 }
        let count = value.count
        return length(count, flexible: flexible) + count
    }

    package static func array<Element: WireValue>(_ elements: [Element], _ flexible: Bool) -> Int {
        var size = length(elements.count, flexible: flexible)
        for element in elements { size += element.size(flexible) }
        return size
    }

    package static func nullableArray<Element: WireValue>(
        _ elements: [Element]?, _ flexible: Bool, nullable: Bool = true
    ) -> Int {
        if let elements { return array(elements, flexible) }
        return flexible ? 1 : 4
    }

    package static func structs<Element: WireStruct>(_ elements: [Element], _ version: Int16, _ flexible: Bool) -> Int {
        var size = length(elements.count, flexible: flexible)
        // Use a span because an iterator would copy each element.
        let span = elements.span
        for index in span.indices { size += span[index].encodedSize(version: version) }
        return size
    }

    package static func nullableStructs<Element: WireStruct>(
        _ elements: [Element]?, _ version: Int16, _ flexible: Bool, nullable: Bool = true
    ) -> Int {
        if let elements { return structs(elements, version, flexible) }
        return flexible ? 1 : 4
    }

    package static func nullableStruct<Value: WireStruct>(_ value: Value?, _ version: Int16, nullable: Bool = true)
        -> Int
    {
        if let value { return (nullable ? 1 : 0) + value.encodedSize(version: version) }
        return nullable ? 1 : Value().encodedSize(version: version)
    }
}
