// One record of a batch, as views of the batch's bytes or of a decompressed block.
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
    /// Whether `timestamp` is the time at which the broker got the batch, and not that of the producer.
    package let isLogAppendTime: Bool
    package let timestamp: Timestamp
    package let key: ByteSlice?
    package let value: ByteSlice?
    package let headerCount: Int
    /// The encoded headers, which were validated.
    package let headerBytes: ByteSlice

    /// A copy with its own bytes, so that the batch need not stay in memory. Keys and values end after `maxPart` bytes.
    package func copied(maxPart: Int = .max) -> Record {
        func copy(_ bytes: ByteSlice) -> ByteSlice { ByteSlice(bytes.prefix(maxPart).array) }
        return Record(
            offset: offset, offsetDelta: offsetDelta, isLogAppendTime: isLogAppendTime, timestamp: timestamp,
            key: key.map(copy),
            value: value.map(copy), headerCount: headerCount, headerBytes: ByteSlice(headerBytes.array))
    }

    /// The value of the last header with this key; nil if there is none, or if it is null.
    package func header(_ key: String) -> ByteSlice? {
        var reader = ByteReader(headerBytes)
        var found: ByteSlice?
        do throws(DecodeError) {
            for _ in 0..<headerCount {
                let name = try reader.readPart("headerKey")
                let value = try reader.readPart("headerValue")
                if name?.isText(key) ?? false { found = value }
            }
        } catch {
            preconditionFailure("the headers were checked when the record was read")
        }
        return found
    }

    /// The headers in order. Several may have the same key.
    package var headers: [RecordHeader] {
        var reader = ByteReader(headerBytes)
        var found: [RecordHeader] = []
        found.reserveCapacity(headerCount)
        do throws(DecodeError) {
            for _ in 0..<headerCount {
                let key = try reader.readPart("headerKey") ?? .empty
                found.append(RecordHeader(key: key.string, value: try reader.readPart("headerValue")))
            }
        } catch {
            preconditionFailure("the headers were checked when the record was read")
        }
        return found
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

/// The positions of the parts of a record. Without slices, so that validation needs no reference counting. Positions
/// count from the start of the reader's bytes.
struct RecordShape {
    /// The position of the attributes, after the length.
    var start: Int
    var timestampDelta: Int64
    /// The position of the offset delta, after the timestamp delta.
    var offsetStart: Int
    var offsetDelta: Int32
    var key: Part
    var value: Part
    var headerCount: Int
    var headers: Range<Int>

    /// The position and size of a part; the size is -1 for null.
    struct Part {
        var position: Int
        var count: Int

        var isNull: Bool { count < 0 }

        func view(of bytes: ByteSlice) -> ByteSlice? { isNull ? nil : bytes[position..<position + count] }
    }

    /// Reads the fields after the length. They must have exactly `length` bytes, which `reader` has.
    init(_ reader: inout ByteReader, length: Int) throws(DecodeError) {
        start = reader.position
        let end = start + length
        _ = try reader.readInteger(Int8.self, "attributes")
        timestampDelta = try reader.readVarlong("timestampDelta")
        offsetStart = reader.position
        offsetDelta = try reader.readVarint("offsetDelta")
        key = try reader.skipPart(end, field: "key")
        value = try reader.skipPart(end, field: "value")
        headerCount = Int(try reader.readVarint("headerCount"))
        guard headerCount >= 0 else { throw reader.failure(.negativeLength(headerCount), "headerCount") }
        // The shortest header takes two bytes.
        guard headerCount * 2 <= end - reader.position else {
            throw reader.failure(.lengthTooLarge(headerCount), "headerCount")
        }
        let headersStart = reader.position
        for _ in 0..<headerCount {
            if try reader.skipPart(end, field: "headerKey").isNull {
                throw reader.failure(.unexpectedNull, "headerKey")
            }
            _ = try reader.skipPart(end, field: "headerValue")
        }
        // The last field may end after the record.
        guard reader.position == end else { throw reader.failure(.lengthTooLarge(length), "length") }
        headers = headersStart..<end
    }
}

extension Record {
    /// Decodes the record at the positions of `shape` in `bytes`.
    init(_ shape: RecordShape, bytes: ByteSlice, in batch: BatchHeader) {
        offsetDelta = shape.offsetDelta
        offset = batch.baseOffset + Int64(shape.offsetDelta)
        isLogAppendTime = batch.isLogAppendTime
        timestamp = batch.timestamp(shape.timestampDelta)
        key = shape.key.view(of: bytes)
        value = shape.value.view(of: bytes)
        headerCount = shape.headerCount
        headerBytes = bytes[shape.headers]
    }
}

extension BatchHeader {
    /// The timestamp of a record with this delta: that of the batch with LogAppendTime.
    func timestamp(_ delta: Int64) -> Timestamp {
        isLogAppendTime ? maxTimestamp : Timestamp(milliseconds: baseTimestamp.milliseconds &+ delta)
    }
}

extension ByteReader {
    /// Reads bytes with a varint length. Any negative length is null, as in Kafka.
    mutating func readPart(_ field: StaticString) throws(DecodeError) -> ByteSlice? {
        let length = try readVarint(field)
        return length < 0 ? nil : try readSlice(Int(length), field: field)
    }

    /// Skips bytes with a varint length, which must end at or before `end`.
    fileprivate mutating func skipPart(_ end: Int, field: StaticString) throws(DecodeError) -> RecordShape.Part {
        let length = Int(try readVarint(field))
        guard length >= 0 else { return RecordShape.Part(position: position, count: -1) }
        guard length <= end - position else {
            throw failure(.truncated(needed: length, remaining: max(0, end - position)), field)
        }
        try skip(length, field: field)
        return RecordShape.Part(position: position - length, count: length)
    }
}
