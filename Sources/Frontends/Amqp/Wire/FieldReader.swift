// Decodes the fields of a frame. Malformed input throws a frame error.

import AmqpEncoding
import Bytes

extension AmqpError {
    init(_ error: FieldError) {
        let explanation =
            switch error {
            case .truncated: "a field is longer than its frame"
            case .unknownType(let typeCode): "a field table contains a value of unknown type \(typeCode)"
            case .nestedTooDeeply(let limit): "tables and arrays are nested more than \(limit) levels deep"
            case .trailingBytes: "a content header has trailing bytes after its properties"
            case .missingRoutingKey: "a message has no routing key"
            }
        self.init(.frameError, explanation: explanation)
    }
}

/// Wraps `AmqpEncoding.FieldReader`, and converts its errors.
struct FieldReader {
    private var reader: AmqpEncoding.FieldReader

    init(_ bytes: ByteSlice) { reader = AmqpEncoding.FieldReader(bytes) }

    var isAtEnd: Bool { reader.isAtEnd }

    mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type = Value.self
    ) throws(AmqpError) -> Value {
        do { return try reader.integer(type) } catch { throw AmqpError(error) }
    }

    mutating func bits() throws(AmqpError) -> PackedBits { PackedBits(octet: try integer()) }

    mutating func shortString() throws(AmqpError) -> ShortString {
        do { return try reader.shortString() } catch { throw AmqpError(error) }
    }

    mutating func longString() throws(AmqpError) -> ByteSlice {
        do { return try reader.longString() } catch { throw AmqpError(error) }
    }

    mutating func table() throws(AmqpError) -> FieldTable {
        do { return try reader.table() } catch { throw AmqpError(error) }
    }

    mutating func declarationArguments() throws(AmqpError) -> FieldTable {
        do { return try reader.declarationArguments() } catch { throw AmqpError(error) }
    }

    mutating func fields() throws(AmqpError) -> FieldTable {
        do { return try reader.fields() } catch { throw AmqpError(error) }
    }
}

/// Up to eight flags, least significant first.
struct PackedBits {
    let octet: UInt8

    subscript(index: Int) -> Bool { octet >> index & 1 == 1 }
}
