// A message's properties in their wire form: each name is followed by 0x01, and each value by 0x02. The last 0x02 may be
// missing.

package import Bytes

package struct MessageProperties: Sequence, Sendable {
    package typealias Element = (name: ByteSlice, value: ByteSlice)

    /// Clients read the length as a signed 16-bit integer.
    package static let maxBytes = 32_767
    private static let nameEnd: UInt8 = 1
    private static let valueEnd: UInt8 = 2

    package let bytes: ByteSlice

    /// Replaces invalid UTF-8, as RocketMQ does.
    package init(_ bytes: ByteSlice) { self.bytes = bytes.isValidUtf8 ? bytes : ByteSlice(bytes.string.utf8) }

    private init(valid bytes: ByteSlice) { self.bytes = bytes }

    /// The last value of that name.
    package subscript(name: String) -> ByteSlice? { value { $0.isText(name) } }

    package func value(where isWanted: (_ name: ByteSlice) -> Bool) -> ByteSlice? {
        var found: ByteSlice?
        for property in self where isWanted(property.name) { found = property.value }
        return found
    }

    package func makeIterator() -> Iterator { Iterator(bytes: bytes) }

    package struct Iterator: IteratorProtocol {
        fileprivate let bytes: ByteSlice
        fileprivate var position = 0

        /// Skips entries that lack a name or a value.
        package mutating func next() -> Element? {
            while position < bytes.count {
                let entry = bytes[position..<(bytes.firstIndex(of: valueEnd, from: position) ?? bytes.count)]
                position += entry.count + 1
                guard let end = entry.firstIndex(of: nameEnd), end > 0, end < entry.count - 1 else { continue }
                return (entry.prefix(end), entry.dropFirst(end + 1))
            }
            return nil
        }
    }

    package struct Builder: ~Copyable {
        private var writer: ByteWriter

        package init(capacity: Int) { writer = ByteWriter(capacity: Swift.min(capacity, maxBytes)) }

        /// Omits a property that is empty, is not UTF-8, cannot be delimited, or would exceed `maxBytes`.
        package mutating func add(_ name: ByteSlice, value: ByteSlice) {
            guard writer.count + name.count + value.count + 2 <= maxBytes, Builder.isWritable(name),
                name.firstIndex(of: nameEnd) == nil, Builder.isWritable(value)
            else { return }
            writer.write(name)
            writer.writeInteger(nameEnd)
            writer.write(value)
            writer.writeInteger(valueEnd)
        }

        package mutating func add(_ name: String, value: String) {
            add(ByteSlice(name.utf8), value: ByteSlice(value.utf8))
        }

        private static func isWritable(_ text: ByteSlice) -> Bool {
            !text.isEmpty && text.firstIndex(of: valueEnd) == nil && text.isValidUtf8
        }

        package consuming func finish() -> MessageProperties { MessageProperties(valid: writer.finishSlice()) }
    }
}
