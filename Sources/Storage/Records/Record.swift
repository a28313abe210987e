// Decodes a single record. Its key, value and headers are zero-copy slices of the batch or of a decompressed block.
//
//     length           varint   bytes after this field
//     attributes       int8     none defined
//     timestamp delta  varlong  from the batch's base timestamp
//     offset delta     varint   from the batch's base offset
//     key length       varint   -1 is null;  key
//     value length     varint   -1 is null;  value
//     header count     varint
//     headers          { key length varint, key, value length varint (-1 is null), value } ...

package import Basics
package import Bytes

/// A decoded record.
package struct Record: Sendable {
    package let offset: Offset
    package let offsetDelta: Int32
    /// Whether `timestamp` is the broker's append time rather than the producer's create time.
    package let isLogAppendTime: Bool
    package let timestamp: Timestamp
    package let key: ByteSlice?
    package let value: ByteSlice?
    package let headerCount: Int
    /// The encoded headers, already validated.
    package let headerBytes: ByteSlice

    /// Returns a deep copy that does not keep the batch in memory. The key and value are truncated to `maxFieldBytes`
    /// bytes.
    package func copied(maxFieldBytes: Int = .max) -> Record {
        func copy(_ bytes: ByteSlice) -> ByteSlice { bytes.prefix(maxFieldBytes).copied() }
        return Record(
            offset: offset, offsetDelta: offsetDelta, isLogAppendTime: isLogAppendTime, timestamp: timestamp,
            key: key.map(copy),
            value: value.map(copy), headerCount: headerCount, headerBytes: headerBytes.copied())
    }

    /// The value of the last header with this key; nil if there is none, or if it is null.
    package func header(_ key: String) -> ByteSlice? { header { $0.isText(key) } }

    /// The value of the last header whose key satisfies `isWanted`.
    func header(where isWanted: (ByteSlice) -> Bool) -> ByteSlice? {
        var reader = ByteReader(headerBytes)
        var found: ByteSlice?
        do throws(DecodeError) {
            for _ in 0..<headerCount {
                let name = try reader.readLengthPrefixed("headerKey")
                let value = try reader.readLengthPrefixed("headerValue")
                if let name, isWanted(name) { found = value }
            }
        } catch {
            preconditionFailure("the headers were checked when the record was read")
        }
        return found
    }

    /// The headers in order. Several may have the same key.
    package var headers: [RecordHeader] {
        var found: [RecordHeader] = []
        found.reserveCapacity(headerCount)
        forEachHeader { found.append(RecordHeader(key: $0.string, value: $1)) }
        return found
    }

    /// Like `headers`, without copying the keys.
    package func forEachHeader(_ body: (_ key: ByteSlice, _ value: ByteSlice?) -> Void) {
        var reader = ByteReader(headerBytes)
        do throws(DecodeError) {
            for _ in 0..<headerCount {
                let key = try reader.readLengthPrefixed("headerKey") ?? .empty
                body(key, try reader.readLengthPrefixed("headerValue"))
            }
        } catch {
            preconditionFailure("the headers were checked when the record was read")
        }
    }
}

/// A key and a value in the headers of a record.
package struct RecordHeader: Equatable, Sendable {
    package var key: String
    package var value: ByteSlice?

    package init(key: String, value: ByteSlice?) {
        self.key = key
        self.value = value
    }
}

/// The positions of a record's fields, relative to the start of the reader's buffer. It holds no slices, so validation
/// avoids reference counting.
struct RecordFieldLayout {
    /// The position of the attributes, after the length.
    var start: Int
    var timestampDelta: Int64
    /// The position of the offset delta, after the timestamp delta.
    var offsetStart: Int
    var offsetDelta: Int32
    var key: FieldExtent
    var value: FieldExtent
    var headerCount: Int
    var headers: Range<Int>

    /// The position and size of a key or value. The size is -1 for null.
    struct FieldExtent {
        var position: Int
        var count: Int

        var isNull: Bool { count < 0 }

        func view(of bytes: ByteSlice) -> ByteSlice? { isNull ? nil : bytes[position..<position + count] }
    }

    /// Reads the fields after the length prefix, which must total exactly `length` bytes. `reader` must have that many
    /// bytes remaining.
    init(_ reader: inout ByteReader, length: Int) throws(DecodeError) {
        start = reader.position
        let end = start + length
        _ = try reader.readInteger(Int8.self, "attributes")
        timestampDelta = try reader.readVarlong("timestampDelta")
        offsetStart = reader.position
        offsetDelta = try reader.readVarint("offsetDelta")
        key = try reader.skipLengthPrefixed(end, field: "key")
        value = try reader.skipLengthPrefixed(end, field: "value")
        headerCount = Int(try reader.readVarint("headerCount"))
        guard headerCount >= 0 else { throw reader.failure(.negativeLength(headerCount), "headerCount") }
        // The shortest header takes two bytes.
        guard headerCount * 2 <= end - reader.position else {
            throw reader.failure(.lengthTooLarge(headerCount), "headerCount")
        }
        let headersStart = reader.position
        for _ in 0..<headerCount {
            if try reader.skipLengthPrefixed(end, field: "headerKey").isNull {
                throw reader.failure(.unexpectedNull, "headerKey")
            }
            _ = try reader.skipLengthPrefixed(end, field: "headerValue")
        }
        // In a malformed record, the last field can run past the declared length.
        guard reader.position == end else { throw reader.failure(.lengthTooLarge(length), "length") }
        headers = headersStart..<end
    }
}

extension Record {
    /// Decodes the record at the positions of `layout` in `bytes`.
    init(_ layout: RecordFieldLayout, bytes: ByteSlice, in batch: BatchHeader) {
        offsetDelta = layout.offsetDelta
        offset = batch.baseOffset + Int64(layout.offsetDelta)
        isLogAppendTime = batch.isLogAppendTime
        timestamp = batch.timestamp(layout.timestampDelta)
        key = layout.key.view(of: bytes)
        value = layout.value.view(of: bytes)
        headerCount = layout.headerCount
        headerBytes = bytes[layout.headers]
    }
}

extension BatchHeader {
    /// Returns the timestamp of a record with this delta. With LogAppendTime, all records have the batch's timestamp.
    func timestamp(_ delta: Int64) -> Timestamp {
        isLogAppendTime ? maxTimestamp : Timestamp(milliseconds: baseTimestamp.milliseconds &+ delta)
    }
}

extension ByteReader {
    /// Reads bytes with a varint length. Any negative length is null, as in Kafka.
    mutating func readLengthPrefixed(_ field: StaticString) throws(DecodeError) -> ByteSlice? {
        let length = try readVarint(field)
        return length < 0 ? nil : try readSlice(Int(length), field: field)
    }

    /// Skips bytes with a varint length, which must end at or before `end`.
    fileprivate mutating func skipLengthPrefixed(_ end: Int, field: StaticString) throws(DecodeError)
        -> RecordFieldLayout.FieldExtent
    {
        let length = Int(try readVarint(field))
        guard length >= 0 else { return RecordFieldLayout.FieldExtent(position: position, count: -1) }
        guard length <= end - position else {
            throw failure(.truncated(needed: length, remaining: max(0, end - position)), field)
        }
        try skip(length, field: field)
        return RecordFieldLayout.FieldExtent(position: position - length, count: length)
    }
}
