// Decodes AMQP integers, strings and field tables from untrusted bytes.

public import Bytes

/// The reason why fields, properties or an envelope are malformed.
@usableFromInline
package enum FieldError: Error, Equatable {
    case truncated
    case unknownType(UInt8)
    case nestedTooDeeply(limit: Int)
    /// Bytes follow the last property.
    case trailingBytes
    case missingRoutingKey
}

/// A field value that refers to the encoded bytes instead of copying them. The cases match those of `FieldValue`.
package enum FieldView {
    case bool(Bool)
    case integer(Int64, typeCode: UInt8)
    case opaque(ByteSlice, typeCode: UInt8)
    case text(ByteSlice)
    case void
    /// The encoded elements, which have not been validated.
    case array(ByteSlice)
    /// The encoded fields, which have not been validated.
    case table(ByteSlice)
}

@frozen
@usableFromInline
package struct FieldReader {
    @usableFromInline let bytes: ByteSlice
    @usableFromInline var position = 0
    @usableFromInline var depth = 0
    /// The nesting limit for tables and arrays.
    @usableFromInline var maxDepth = 32

    @inlinable package init(_ bytes: ByteSlice) { self.bytes = bytes }

    @inlinable package var isAtEnd: Bool { position == bytes.count }

    @inlinable
    mutating func skip(_ count: Int) throws(FieldError) {
        guard count <= bytes.count - position else { throw .truncated }
        position += count
    }

    private mutating func slice(_ count: Int) throws(FieldError) -> ByteSlice {
        try skip(count)
        return bytes[position - count..<position]
    }

    @inlinable
    package mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type = Value.self
    ) throws(FieldError) -> Value {
        try skip(MemoryLayout<Value>.size)
        return bytes.load(Value.self, at: position - MemoryLayout<Value>.size)
    }

    package mutating func shortString() throws(FieldError) -> ShortString {
        ShortString(try slice(Int(try integer(UInt8.self))))
    }

    mutating func skipShortString() throws(FieldError) { try skip(Int(try integer(UInt8.self))) }

    package mutating func longString() throws(FieldError) -> ByteSlice { try slice(Int(try integer(UInt32.self))) }

    mutating func skipLongString() throws(FieldError) { try skip(Int(try integer(UInt32.self))) }

    package mutating func table() throws(FieldError) -> FieldTable {
        var inner = try nextContainer()
        return try inner.fields()
    }

    /// Reads the arguments of a queue or exchange. They are stored inside another table, which must stay readable, so
    /// they may nest one level less.
    package mutating func declarationArguments() throws(FieldError) -> FieldTable {
        maxDepth -= 1
        defer { maxDepth += 1 }
        return try table()
    }

    /// Reads a table without a length prefix.
    package mutating func fields() throws(FieldError) -> FieldTable {
        var fields: [FieldTable.Field] = []
        while !isAtEnd { fields.append(FieldTable.Field(name: try shortString(), value: try value())) }
        return FieldTable(fields)
    }

    /// Finds the first field with this name in a table without a length prefix.
    mutating func value(named name: String) throws(FieldError) -> FieldValue? {
        while !isAtEnd {
            if try slice(Int(try integer(UInt8.self))).isText(name) { return try value() }
            try skipValue()
        }
        return nil
    }

    /// Like `value(named:)`, but does not allocate or validate nested values. Adds the fields read to `steps`.
    mutating func view(named name: ByteSlice, steps: inout Int) throws(FieldError) -> FieldView? {
        while !isAtEnd {
            let found = try slice(Int(try integer(UInt8.self)))
            let value = try view()
            steps += 1
            if found == name { return value }
        }
        return nil
    }

    /// Accepts the same input as `table`, without allocating.
    package mutating func skipTable() throws(FieldError) {
        var inner = try nextContainer()
        while !inner.isAtEnd {
            try inner.skipShortString()
            try inner.skipValue()
        }
    }

    private mutating func skipValue() throws(FieldError) {
        let typeCode: UInt8 = try integer()
        switch Unicode.Scalar(typeCode) {
        case "V": break
        case "t", "b", "B": try skip(1)
        case "s", "u": try skip(2)
        case "I", "i", "f": try skip(4)
        case "D": try skip(5)
        case "l", "L", "d", "T": try skip(8)
        case "x", "S": try skipLongString()
        case "F": try skipTable()
        case "A":
            var inner = try nextContainer()
            while !inner.isAtEnd { try inner.skipValue() }
        default: throw .unknownType(typeCode)
        }
    }

    private mutating func nextContainer() throws(FieldError) -> FieldReader {
        let content = try longString()
        return try nested(content)
    }

    /// Returns a reader for the content of a table or array.
    private func nested(_ content: ByteSlice) throws(FieldError) -> FieldReader {
        guard depth < maxDepth else { throw .nestedTooDeeply(limit: maxDepth) }
        var inner = FieldReader(content)
        inner.depth = depth + 1
        inner.maxDepth = maxDepth
        return inner
    }

    private mutating func value() throws(FieldError) -> FieldValue {
        switch try view() {
        case .bool(let value): return .bool(value)
        case .integer(let number, let typeCode): return .integer(number, typeCode: typeCode)
        case .opaque(let content, let typeCode): return .opaque(content.array, typeCode: typeCode)
        case .text(let content): return .text(content.array)
        case .void: return .void
        case .table(let content):
            var inner = try nested(content)
            return .table(try inner.fields())
        case .array(let content):
            var inner = try nested(content)
            var values: [FieldValue] = []
            while !inner.isAtEnd { values.append(try inner.value()) }
            return .array(values)
        }
    }

    private mutating func view() throws(FieldError) -> FieldView {
        let typeCode: UInt8 = try integer()
        switch Unicode.Scalar(typeCode) {
        case "t": return .bool(try integer(UInt8.self) != 0)
        case "b": return .integer(Int64(try integer(Int8.self)), typeCode: typeCode)
        case "B": return .integer(Int64(try integer(UInt8.self)), typeCode: typeCode)
        case "s": return .integer(Int64(try integer(Int16.self)), typeCode: typeCode)
        case "u": return .integer(Int64(try integer(UInt16.self)), typeCode: typeCode)
        case "I": return .integer(Int64(try integer(Int32.self)), typeCode: typeCode)
        case "i": return .integer(Int64(try integer(UInt32.self)), typeCode: typeCode)
        case "l", "L": return .integer(try integer(), typeCode: UInt8(ascii: "l"))
        case "f": return .opaque(try slice(4), typeCode: typeCode)
        case "D": return .opaque(try slice(5), typeCode: typeCode)
        case "d", "T": return .opaque(try slice(8), typeCode: typeCode)
        case "x": return .opaque(try longString(), typeCode: typeCode)
        case "S": return .text(try longString())
        case "V": return .void
        case "F": return .table(try longString())
        case "A": return .array(try longString())
        default: throw .unknownType(typeCode)
        }
    }
}
