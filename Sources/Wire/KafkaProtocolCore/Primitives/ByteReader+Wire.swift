// Decodes Kafka strings, bytes, structs and arrays. Each length is checked against the remaining bytes before
// allocating. Arrays are charged to the reader's memory budget, so a decoded frame cannot use much more memory than its
// wire size.

package import Bytes

/// The maximum string length in UTF-8 bytes.
let maxStringBytes = Int(Int16.max)

extension ByteReader {
    @inline(never)
    package mutating func readBool(_ field: StaticString) throws(DecodeError) -> Bool {
        try readInteger(UInt8.self, field) != 0
    }

    /// An out-of-line `readInteger`, which reduces the code size of rarely used messages.
    @inline(never)
    package mutating func readCalled<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type, _ field: StaticString
    ) throws(DecodeError) -> Value {
        try readInteger(type, field)
    }

    /// Reads an int32 length or, in flexible versions, a varint holding the length plus one. Returns nil for null.
    @inline(never)
    private mutating func readLength(_ flexible: Bool, field: StaticString) throws(DecodeError) -> Int? {
        if flexible {
            let raw = try readUnsignedVarint(field)
            return raw == 0 ? nil : Int(raw) - 1
        }
        let length = Int(try readInteger(Int32.self, field))
        if length >= 0 { return length }
        guard length == -1 else { throw failure(.negativeLength(length), field) }
        return nil
    }

    /// Reads the length of a string: 2 bytes, or a varint in flexible versions.
    @inline(never)
    private mutating func readStringLength(_ flexible: Bool, field: StaticString) throws(DecodeError) -> Int? {
        if flexible {
            guard let length = try readLength(true, field: field) else { return nil }
            guard length <= maxStringBytes else { throw failure(.lengthTooLarge(length), field) }
            return length
        }
        let length = Int(try readInteger(Int16.self, field))
        if length >= 0 { return length }
        guard length == -1 else { throw failure(.negativeLength(length), field) }
        return nil
    }

    @inline(never)
    private func unexpectedNullError(_ field: StaticString) -> DecodeError { failure(.unexpectedNull, field) }

    @inline(never)
    package mutating func readNullableString(
        _ flexible: Bool, _ field: StaticString, nullable: Bool = true
    ) throws(DecodeError) -> String? {
        if let length = try readStringLength(flexible, field: field) { return try readText(length, field: field) }
        guard nullable else { throw unexpectedNullError(field) }
        return nil
    }

    @inline(never)
    package mutating func readString(_ flexible: Bool, _ field: StaticString) throws(DecodeError) -> String {
        guard let length = try readStringLength(flexible, field: field) else { throw unexpectedNullError(field) }
        return try readText(length, field: field)
    }

    @inline(never)
    package mutating func readNullableBytes(
        _ flexible: Bool, _ field: StaticString, nullable: Bool = true
    ) throws(DecodeError) -> ByteSlice? {
        if let length = try readLength(flexible, field: field) { return try readSlice(length, field: field) }
        guard nullable else { throw unexpectedNullError(field) }
        return nil
    }

    @inline(never)
    package mutating func readBytes(_ flexible: Bool, _ field: StaticString) throws(DecodeError) -> ByteSlice {
        guard let length = try readLength(flexible, field: field) else { throw unexpectedNullError(field) }
        return try readSlice(length, field: field)
    }

    @inline(never)
    package mutating func readRecords(_ flexible: Bool, _ field: StaticString) throws(DecodeError) -> RecordsField {
        guard let length = try readLength(flexible, field: field) else { return .none }
        return .bytes(try readSlice(length, field: field))
    }

    /// Reads an array length. Each element takes at least `minimum` bytes on the wire and `stride` bytes in memory.
    @inline(never)
    private mutating func readCount(
        _ flexible: Bool, minimum: Int, stride: Int, field: StaticString
    ) throws(DecodeError) -> Int? {
        guard let count = try readLength(flexible, field: field) else { return nil }
        guard count <= remaining / minimum else { throw failure(.lengthTooLarge(count), field) }
        try charge(count, stride: stride, field: field)
        return count
    }

    package mutating func readNullableArray<Element: WireValue>(
        _ type: Element.Type, _ flexible: Bool, _ field: StaticString, nullable: Bool = true
    ) throws(DecodeError) -> [Element]? {
        let stride = MemoryLayout<Element>.stride
        guard let count = try readCount(flexible, minimum: Element.minimumSize, stride: stride, field: field) else {
            guard nullable else { throw unexpectedNullError(field) }
            return nil
        }
        var elements: [Element] = []
        elements.reserveCapacity(count)
        for index in 0..<count {
            do throws(DecodeError) {
                elements.append(try Element.read(&self, flexible: flexible, field: field))
            } catch {
                throw error.at(index)
            }
        }
        return elements
    }

    package mutating func readArray<Element: WireValue>(
        _ type: Element.Type, _ flexible: Bool, _ field: StaticString
    ) throws(DecodeError) -> [Element] {
        guard let elements = try readNullableArray(type, flexible, field) else { throw unexpectedNullError(field) }
        return elements
    }

    package mutating func readNullableStructs<Element: WireStruct>(
        _ type: Element.Type, _ version: Int16, _ flexible: Bool, minimum: Int, _ field: StaticString,
        nullable: Bool = true
    ) throws(DecodeError) -> [Element]? {
        let stride = MemoryLayout<Element>.stride
        guard let count = try readCount(flexible, minimum: minimum, stride: stride, field: field) else {
            guard nullable else { throw unexpectedNullError(field) }
            return nil
        }
        var elements: [Element] = []
        elements.reserveCapacity(count)
        for index in 0..<count {
            do throws(DecodeError) {
                elements.append(try Element(from: &self, version: version))
            } catch {
                throw error.within(field, index: index)
            }
        }
        return elements
    }

    package mutating func readStructs<Element: WireStruct>(
        _ type: Element.Type, _ version: Int16, _ flexible: Bool, minimum: Int, _ field: StaticString
    ) throws(DecodeError) -> [Element] {
        let elements = try readNullableStructs(type, version, flexible, minimum: minimum, field)
        guard let elements else { throw unexpectedNullError(field) }
        return elements
    }

    package mutating func readStruct<Value: WireStruct>(
        _ type: Value.Type, _ version: Int16, _ field: StaticString
    ) throws(DecodeError) -> Value {
        do throws(DecodeError) {
            return try Value(from: &self, version: version)
        } catch {
            throw error.within(field, index: nil)
        }
    }

    /// Reads a presence byte and then the struct. A negative byte means null, as does 0 in a tagged field (KIP-893).
    package mutating func readNullableStruct<Value: WireStruct>(
        _ type: Value.Type, _ version: Int16, _ field: StaticString, nullable: Bool = true, isTagged: Bool = false
    ) throws(DecodeError) -> Value? {
        // A non-nullable field has no presence byte.
        guard nullable else { return try readStruct(type, version, field) }
        if try readInteger(Int8.self, field) < (isTagged ? 1 : 0) { return nil }
        return try readStruct(type, version, field)
    }
}

extension DecodeError {
    /// Returns the error with the index of the array element in its path.
    @inline(never)
    func at(_ index: Int) -> DecodeError { DecodeError(reason, position: position, path: "\(path)[\(index)]") }

    /// Returns the error with the struct `field`, or its element at `index`, in its path. Not inlined, since errors are
    /// rare.
    @inline(never)
    func within(_ field: StaticString, index: Int?) -> DecodeError {
        within(index.map { "\(field)[\($0)]" } ?? "\(field)")
    }
}
