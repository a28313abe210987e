// Iterates over the fields of one protobuf message in wire order. Nested messages are returned as bytes for the caller
// to parse, so the input cannot control the recursion depth.

import Bytes

struct ProtobufFields {
    enum Value {
        case integer(UInt64)
        /// A 64-bit integer or a double.
        case fixed64(UInt64)
        case fixed32(UInt32)
        /// A string or a nested message.
        case bytes(ByteSlice)
    }

    private var reader: ByteReader

    init(_ bytes: ByteSlice) { reader = ByteReader(bytes) }

    /// Returns the next field, or nil at the end. A field's key holds the wire type in its low three bits and the field
    /// number above them. Fixed-width values are byte-swapped, because protobuf is little-endian and `ByteReader` is
    /// big-endian.
    mutating func next() throws(DecodeError) -> (number: UInt64, value: Value)? {
        guard reader.remaining > 0 else { return nil }
        let key = try reader.readUnsignedVarlong("field")
        guard key >> 3 > 0 else { throw reader.failure(.invalidValue("field 0"), "field") }
        switch key & 7 {
        case 0: return (key >> 3, .integer(try reader.readUnsignedVarlong("integer")))
        case 1: return (key >> 3, .fixed64(try reader.readInteger(UInt64.self, "number").byteSwapped))
        case 2:
            let length = try reader.readUnsignedVarlong("length")
            return (key >> 3, .bytes(try reader.readSlice(Int(clamping: length), field: "bytes")))
        case 5: return (key >> 3, .fixed32(try reader.readInteger(UInt32.self, "number").byteSwapped))
        default: throw reader.failure(.invalidValue("wire type \(key & 7)"), "field")
        }
    }

    /// Calls `body` with each length-delimited field.
    static func each(
        of bytes: ByteSlice, body: (_ number: UInt64, _ bytes: ByteSlice) throws(DecodeError) -> Void
    ) throws(DecodeError) {
        var fields = ProtobufFields(bytes)
        while let (number, value) = try fields.next() {
            if case .bytes(let bytes) = value { try body(number, bytes) }
        }
    }
}
