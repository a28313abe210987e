// AMQP basic properties. Unset properties stay unset, and the others are delivered exactly as published.

package import Bytes

package struct Properties: Equatable, Sendable {
    /// In the order of their flags, the highest bit first.
    enum Key: Int, CaseIterable {
        case contentType, contentEncoding, headers, deliveryMode, priority, correlationId, replyTo, expiration,
            messageId, timestamp
        case type, userId, appId, clusterId

        fileprivate var flag: UInt16 { 1 << (15 - rawValue) }
    }

    package var headers: FieldTable? {
        didSet { originalBytes = nil }
    }
    /// The original encoding, until a property is modified.
    private var originalBytes: ByteSlice?
    /// The raw bytes of every property except the headers.
    private var values: [(key: Key, value: ShortString)] = []

    subscript(key: Key) -> ShortString? {
        get { values.first { $0.key == key }?.value }
        set {
            originalBytes = nil
            values.removeAll { $0.key == key }
            if let newValue { values.append((key, newValue)) }
        }
    }

    var priority: Int? { self[.priority].map { Int($0.bytes[0]) } }

    init() {}

    /// Decodes the property flags and values of a content header. Retains `bytes`.
    package init(_ bytes: ByteSlice) throws(AmqpError) {
        var reader = FieldReader(bytes)
        let flags: UInt16 = try reader.integer()
        for key in Key.allCases where flags & key.flag != 0 {
            switch key {
            case .headers: headers = try reader.table()
            case .deliveryMode, .priority: values.append((key, ShortString(try reader.slice(1))))
            case .timestamp: values.append((key, ShortString(try reader.slice(8))))
            default: values.append((key, try reader.shortString()))
            }
        }
        guard reader.isAtEnd else {
            throw AmqpError(.frameError, explanation: "a content header has trailing bytes after its properties")
        }
        originalBytes = bytes
    }

    /// Decodes only the priority.
    static func priority(_ reader: inout FieldReader) throws(AmqpError) -> Int? {
        let flags: UInt16 = try reader.integer()
        guard flags & Key.priority.flag != 0 else { return nil }
        for key in [Key.contentType, .contentEncoding] where flags & key.flag != 0 { try reader.skipShortString() }
        if flags & Key.headers.flag != 0 { _ = try reader.longString() }
        if flags & Key.deliveryMode.flag != 0 { _ = try reader.slice(1) }
        return Int(try reader.integer(UInt8.self))
    }

    package static func == (left: Properties, right: Properties) -> Bool {
        left.headers == right.headers && Key.allCases.allSatisfy { left[$0] == right[$0] }
    }

    package var encoded: ByteSlice {
        if let originalBytes { return originalBytes }
        var writer = ByteWriter(capacity: 64)
        writer.writeInteger(values.reduce(headers == nil ? 0 : Key.headers.flag) { $0 | $1.key.flag })
        for key in Key.allCases {
            if key == .headers, let headers { writer.write(table: headers) }
            guard let value = self[key] else { continue }
            if key == .deliveryMode || key == .priority || key == .timestamp {
                writer.write(value.bytes)
            } else {
                writer.write(shortString: value)
            }
        }
        return writer.finishSlice()
    }
}
