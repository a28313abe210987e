// Finds record boundaries in uncompressed data, so that records can be copied without being decoded. Use it only for
// data that a broker has written.

package import Bytes

/// The deltas and byte ranges of one encoded record.
package struct RawRecord {
    package let timestampDelta: Int64
    package let offsetDelta: Int32
    /// The whole record, including its length prefix.
    package let range: Range<Int>
    /// The encoded key, value and headers.
    package let body: Range<Int>

    /// Returns the key and value, or nil if they are malformed. `bytes` is the buffer that the record was read from.
    package func keyAndValue(in bytes: ByteSlice) -> (key: ByteSlice?, value: ByteSlice?)? {
        var reader = ByteReader(bytes[body])
        do throws(DecodeError) {
            return (try reader.readLengthPrefixed("key"), try reader.readLengthPrefixed("value"))
        } catch {
            return nil
        }
    }
}

/// Iterates over encoded records, stopping at the first incomplete one.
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
