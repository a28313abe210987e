// Records without compression as they lie one after the other, for who copies some of them without decoding. Only for
// bytes that a broker has written.

package import Bytes

/// The positions of one record.
package struct RawRecord {
    package let timestampDelta: Int64
    package let offsetDelta: Int32
    /// All of it, from its length on.
    package let range: Range<Int>
    /// Its key, value and headers.
    package let body: Range<Int>

    /// Returns key and value; nil if they are not there. `bytes` has the record.
    package func parts(in bytes: ByteSlice) -> (key: ByteSlice?, value: ByteSlice?)? {
        var reader = ByteReader(bytes[body])
        do throws(DecodeError) {
            return (try reader.readPart("key"), try reader.readPart("value"))
        } catch {
            return nil
        }
    }
}

/// It ends before a record that is not whole.
package struct RawRecords: Sequence, IteratorProtocol {
    private var reader: ByteReader

    /// The first record begins at `position`.
    package init(_ bytes: ByteSlice, from position: Int) {
        reader = ByteReader(bytes)
        reader.skip(to: Swift.min(position, bytes.count))
    }

    package mutating func next() -> RawRecord? {
        guard reader.remaining > 0 else { return nil }
        let start = reader.position
        do throws(DecodeError) {
            let length = Int(try reader.readVarint("length"))
            guard length > 0, length <= reader.remaining else { return nil }
            let end = reader.position + length
            try reader.skip(1, field: "attributes")
            let timestampDelta = try reader.readVarlong("timestampDelta")
            let offsetDelta = try reader.readVarint("offsetDelta")
            let body = reader.position
            guard body <= end else { return nil }
            reader.skip(to: end)
            return RawRecord(
                timestampDelta: timestampDelta, offsetDelta: offsetDelta, range: start..<end, body: body..<end)
        } catch {
            return nil
        }
    }
}
