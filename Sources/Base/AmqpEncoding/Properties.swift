// AMQP basic properties. They stay in their wire format, because the broker reads few of them and must deliver them
// exactly as published. Reading one scans the bytes, and setting one copies them.

public import Bytes

@frozen
@usableFromInline
package struct Properties: Equatable, Sendable {
    /// In the order of their flags, the highest bit first.
    package enum Key: Int, CaseIterable {
        case contentType, contentEncoding, headers, deliveryMode, priority, correlationId, replyTo, expiration,
            messageId
        case timestamp, type, userId, appId, clusterId

        var flag: UInt16 { 1 << (15 - rawValue) }

        /// Nil for the headers and for short strings, which have a length prefix.
        fileprivate var fixedSize: Int? {
            switch self {
            case .deliveryMode, .priority: 1
            case .timestamp: 8
            default: nil
            }
        }
    }

    /// How thoroughly the header table is checked. Everything else is always validated.
    package enum Validation {
        /// Checks every header. Required before the properties are sent to a client.
        case complete
        /// Checks only the length of the table, so the cost does not depend on the headers. Accepts all input that
        /// `complete` accepts. A malformed header, and those after it, read as missing.
        case skippingHeaders
    }

    /// The property flags and values of a content header.
    @usableFromInline package internal(set) var encoded: ByteSlice

    package init() { encoded = ByteSlice([0, 0]) }

    /// The bytes must have passed `validate`.
    @inlinable init(validated bytes: ByteSlice) { encoded = bytes }

    /// Validates the bytes, and retains them.
    package init(_ bytes: ByteSlice, validation: Validation = .complete) throws(FieldError) {
        var reader = FieldReader(bytes)
        try Properties.validate(&reader, validation: validation)
        encoded = bytes
    }

    /// Checks that the rest of the reader's bytes are exactly the properties that their flags announce.
    static func validate(_ reader: inout FieldReader, validation: Validation) throws(FieldError) {
        var flags: UInt16 = try reader.integer()
        while let key = Key(rawValue: flags.leadingZeroBitCount) {
            if key == .headers {
                if validation == .complete { try reader.skipTable() } else { try reader.skipLongString() }
            } else if let size = key.fixedSize {
                try reader.skip(size)
            } else {
                try reader.skipShortString()
            }
            flags &= ~key.flag
        }
        guard reader.isAtEnd else { throw .trailingBytes }
    }

    var flags: UInt16 { encoded.load(UInt16.self, at: 0) }

    package func has(_ key: Key) -> Bool { flags & key.flag != 0 }

    /// The position of a property with its length prefix. The range of an unset property is empty.
    func range(of wanted: Key) -> Range<Int> {
        var position = 2
        var remaining = flags
        while let key = Key(rawValue: remaining.leadingZeroBitCount), key.rawValue <= wanted.rawValue {
            let size =
                key.fixedSize
                ?? (key == .headers ? 4 + Int(encoded.load(UInt32.self, at: position)) : 1 + Int(encoded[position]))
            if key == wanted { return position..<position + size }
            position += size
            remaining &= ~key.flag
        }
        return position..<position
    }

    /// `write` encodes the new value, unless `isSet` is false.
    private mutating func replace(_ key: Key, isSet: Bool, write: (inout ByteWriter) -> Void) {
        guard isSet || has(key) else { return }
        let range = range(of: key)
        var writer = ByteWriter(capacity: encoded.count + 64)
        writer.writeInteger(isSet ? flags | key.flag : flags & ~key.flag)
        writer.write(encoded[2..<range.lowerBound])
        if isSet { write(&writer) }
        writer.write(encoded.dropFirst(range.upperBound))
        encoded = writer.finishSlice()
    }

    /// The bytes of any property except the headers, without a length prefix. Does not allocate.
    package func bytes(of key: Key) -> ByteSlice? {
        has(key) ? encoded[range(of: key)].dropFirst(key.fixedSize == nil ? 1 : 0) : nil
    }

    /// A copy of the bytes of any property except the headers.
    package subscript(key: Key) -> ShortString? {
        get { bytes(of: key).map { ShortString($0) } }
        set {
            let value = newValue ?? ""
            precondition(
                newValue == nil || value.bytes.count == key.fixedSize ?? value.bytes.count, "wrong size of \(key)")
            replace(key, isSet: newValue != nil) {
                if key.fixedSize == nil { $0.write(shortString: value) } else { $0.write(value.bytes) }
            }
        }
    }

    package var isPersistent: Bool { has(.deliveryMode) && encoded[range(of: .deliveryMode).lowerBound] == 2 }

    package var priority: Int? { has(.priority) ? Int(encoded[range(of: .priority).lowerBound]) : nil }

    /// Each read decodes the whole table.
    package var headers: FieldTable? {
        get {
            guard has(.headers) else { return nil }
            var reader = FieldReader(encoded[range(of: .headers)])
            return try? reader.table()
        }
        set { replace(.headers, isSet: newValue != nil) { $0.write(table: newValue ?? [:]) } }
    }

    /// Decodes only this header.
    package func header(_ name: String) -> FieldValue? {
        guard has(.headers) else { return nil }
        var reader = FieldReader(encoded[range(of: .headers)].dropFirst(4))
        return try? reader.value(named: name)
    }

    /// Finds the first header with this name, without allocating. Adds the number of headers read to `steps`.
    package func headerView(_ name: ByteSlice, steps: inout Int) -> FieldView? {
        guard has(.headers) else { return nil }
        var reader = FieldReader(encoded[range(of: .headers)].dropFirst(4))
        return try? reader.view(named: name, steps: &steps)
    }

    @usableFromInline
    package static func == (left: Properties, right: Properties) -> Bool {
        left.headers == right.headers && Key.allCases.allSatisfy { $0 == .headers || left[$0] == right[$0] }
    }
}
