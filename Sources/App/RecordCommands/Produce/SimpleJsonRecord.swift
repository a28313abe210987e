// The fast path of `martlet produce --input json`, for a valid object on one line without base64 or schema fields.
// `InputRecordParser` handles all other lines and reports all errors, and its general path defines each field's meaning.

import Bytes
import Records

struct SimpleJsonRecord {
    private enum Field: String, CaseIterable {
        case key, value, partition, timestamp, headers, payload, ts
        case keyBase64 = "key_base64"
        case valueBase64 = "value_base64"
        case keySchema = "key_schema"
        case valueSchema = "value_schema"
    }

    /// Indexed by the length of their names.
    private static let fields: [[(name: String, field: Field)]] = (0..<16).map { length in
        Field.allCases.filter { $0.rawValue.utf8.count == length }.map { ($0.rawValue, $0) }
    }

    private(set) var key: ByteSlice?
    private(set) var value: ByteSlice?
    private(set) var headers: [RecordHeader] = []
    private(set) var partition: Int64?
    private(set) var timestamp: Int64?
    private var hasKey = false
    private var valueField: Field?
    private var timestampField: Field?

    /// `line` must be valid UTF-8. Returns nil if it needs the general path, as does a repeated key, value or timestamp.
    init?(_ line: ByteSlice) {
        var cursor = JsonCursor(line)
        guard cursor.skip("{") else { return nil }
        repeat {
            guard readMember(&cursor) else { return nil }
        } while cursor.skip(",")
        guard cursor.skip("}"), cursor.skipToEnd(), valueField != nil else { return nil }
        guard timestampField == .ts else { return }
        // kcat's `ts` applies only with its `payload`, and is negative for a record without a timestamp.
        if valueField != .payload || timestamp ?? 0 < 0 { timestamp = nil }
    }

    private mutating func readMember(_ cursor: inout JsonCursor) -> Bool {
        guard let name = cursor.readName() else { return false }
        let field = SimpleJsonRecord.field(named: name, in: cursor)
        switch field {
        case .key:
            guard !hasKey else { return false }
            hasKey = true
            return cursor.readBytes(into: &key)
        case .value, .payload:
            guard valueField == nil else { return false }
            valueField = field
            return cursor.readBytes(into: &value)
        case .timestamp, .ts:
            guard timestampField == nil else { return false }
            timestampField = field
            return cursor.readInteger(into: &timestamp)
        case .partition: return cursor.readInteger(into: &partition)
        case .headers: return readHeaders(&cursor)
        case .keyBase64, .valueBase64, .keySchema, .valueSchema: return false
        case nil: return cursor.skipValue()
        }
    }

    private static func field(named name: Range<Int>, in cursor: JsonCursor) -> Field? {
        guard name.count < fields.count else { return nil }
        return fields[name.count].first { cursor.isText($0.name, at: name) }?.field
    }

    /// Reads `{"name":"value"}` or `[{"key":…,"value":…}]`.
    private mutating func readHeaders(_ cursor: inout JsonCursor) -> Bool {
        var found = headers
        defer { headers = found }
        if cursor.skip("{") {
            return cursor.readElements(until: "}") { cursor in
                var value: ByteSlice?
                guard let name = cursor.readName(), cursor.readBytes(into: &value) else { return false }
                found.append(RecordHeader(key: cursor.text(at: name), value: value))
                return true
            }
        }
        guard cursor.skip("[") else { return false }
        return cursor.readElements(until: "]") { cursor in
            var value: ByteSlice?
            guard cursor.skip("{"), let first = cursor.readName(), cursor.isText("key", at: first),
                let name = cursor.readString(), cursor.skip(","), let second = cursor.readName(),
                cursor.isText("value", at: second), cursor.readBytes(into: &value), cursor.skip("}")
            else { return false }
            found.append(RecordHeader(key: name, value: value))
            return true
        }
    }
}
