// The properties of a message. What a client has not set stays unset, and what it has set goes out as it came.

package import Bytes

package struct Properties: Hashable, Sendable {
    /// In the order of their flags, the highest bit first.
    enum Key: Int, CaseIterable {
        case contentType, contentEncoding, headers, deliveryMode, priority, correlationId, replyTo, expiration, messageId, timestamp
        case type, userId, appId, clusterId

        fileprivate var flag: UInt16 { 1 << (15 - rawValue) }
    }

    var headers: FieldTable?
    /// All others: the bytes of a text or of a number.
    private var values: [Key: Name] = [:]

    subscript(key: Key) -> Name? {
        get { values[key] }
        set { values[key] = newValue }
    }

    var priority: Int? { values[.priority].map { Int($0.bytes[0]) } }

    /// Reads the flags and what follows them in a content header.
    package init(_ bytes: ByteSlice) throws(AmqpError) {
        var reader = FieldReader(bytes)
        let flags: UInt16 = try reader.integer()
        for key in Key.allCases where flags & key.flag != 0 {
            switch key {
            case .headers: headers = try reader.table()
            case .deliveryMode, .priority: values[key] = Name(try reader.slice(1).array)
            case .timestamp: values[key] = Name(try reader.slice(8).array)
            default: values[key] = try reader.name()
            }
        }
        guard reader.isAtEnd else { throw AmqpError(.frameError, "a content header has bytes behind its properties") }
    }

    package var encoded: ByteSlice {
        var writer = ByteWriter(capacity: 64)
        writer.writeInteger(values.keys.reduce(headers == nil ? 0 : Key.headers.flag) { $0 | $1.flag })
        for key in Key.allCases {
            if key == .headers, let headers { writer.write(table: headers) }
            guard let value = values[key] else { continue }
            if key == .deliveryMode || key == .priority || key == .timestamp {
                writer.write(value.bytes)
            } else {
                writer.write(name: value)
            }
        }
        return writer.finishSlice()
    }
}
