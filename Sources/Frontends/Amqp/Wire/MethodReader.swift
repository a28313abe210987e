// Decodes the fields of a frame. Malformed input throws a frame error.

import AmqpEncoding
import Bytes
import QueueEngine

/// Wraps `FieldReader`, and converts its errors.
struct MethodReader {
    private var reader: FieldReader

    init(_ bytes: ByteSlice) { reader = FieldReader(bytes) }

    mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type = Value.self
    ) throws(AmqpError) -> Value {
        do { return try reader.integer(type) } catch { throw AmqpError(QueueError(error)) }
    }

    mutating func bits() throws(AmqpError) -> PackedBits { PackedBits(octet: try integer()) }

    mutating func shortString() throws(AmqpError) -> ShortString {
        do { return try reader.shortString() } catch { throw AmqpError(QueueError(error)) }
    }

    mutating func longString() throws(AmqpError) -> ByteSlice {
        do { return try reader.longString() } catch { throw AmqpError(QueueError(error)) }
    }

    mutating func table() throws(AmqpError) -> FieldTable {
        do { return try reader.table() } catch { throw AmqpError(QueueError(error)) }
    }

    mutating func declarationArguments() throws(AmqpError) -> FieldTable {
        do { return try reader.declarationArguments() } catch { throw AmqpError(QueueError(error)) }
    }

}

/// Up to eight flags, least significant first.
struct PackedBits {
    let octet: UInt8

    subscript(index: Int) -> Bool { octet >> index & 1 == 1 }
}
