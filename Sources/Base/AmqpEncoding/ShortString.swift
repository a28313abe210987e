// The AMQP string type for names, routing keys and most message properties.

package import Bytes

/// A string of at most 255 bytes; longer input is silently truncated. Unlike `String`, it compares bytewise.
@frozen
@usableFromInline
package struct ShortString: Hashable, Sendable, ExpressibleByStringLiteral, CustomStringConvertible {
    @usableFromInline package let bytes: [UInt8]

    @inlinable
    package init(_ bytes: some Sequence<UInt8>) {
        let all = Array(bytes)
        self.bytes = all.count <= 255 ? all : Array(all[..<255])
    }

    package init(_ slice: ByteSlice) { bytes = slice.prefix(255).array }
    @inlinable package init(stringLiteral text: String) { self.init(text.utf8) }

    /// Truncates `text` at a character boundary.
    package init(truncating text: String) {
        var bytes = Array(text.utf8.prefix(256))
        if bytes.count > 255 { while let last = bytes.popLast(), last & 0xC0 == 0x80 {} }
        self.init(bytes)
    }

    @usableFromInline package var description: String { String(decoding: bytes, as: UTF8.self) }
    @inlinable package var isEmpty: Bool { bytes.isEmpty }

    @inlinable package func hasPrefix(_ prefix: String) -> Bool { bytes.starts(with: prefix.utf8) }

    @inlinable package static func == (left: ShortString, right: ShortString) -> Bool { left.bytes == right.bytes }

    /// Hashes eight bytes at a time, which is several times faster than an array's own hash.
    @usableFromInline
    package func hash(into hasher: inout Hasher) {
        var word = UInt64(bytes.count)
        for index in bytes.indices {
            if index % 8 == 7 { hasher.combine(word) }
            word = word << 8 | UInt64(bytes[index])
        }
        hasher.combine(word)
    }
}
