// Normalizes text files from editors, spreadsheets and shells to UTF-8 by removing the byte order mark and converting
// UTF-16. Any other encoding is reported as an error with its line number, rather than silently corrupting characters.

/// Why a file cannot be read as text.
package struct TextEncodingError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Reason: Hashable, Sendable {
        case notUtf8(byte: UInt8)
        case brokenUtf16
        case utf32
    }

    package var reason: Reason
    /// One-based.
    package var line: Int

    package init(reason: Reason, line: Int) {
        self.reason = reason
        self.line = line
    }

    package var description: String {
        switch reason {
        case .notUtf8(let byte):
            """
            line \(line) is not UTF-8 (byte 0x\(String(byte, radix: 16))), perhaps Windows-1252 or Latin-1; save \
            the file as UTF-8
            """
        case .brokenUtf16: "line \(line) is not valid UTF-16; save the file as UTF-8"
        case .utf32: "the text is UTF-32; save the file as UTF-8"
        }
    }
}

/// Decodes text incrementally. A character that spans two chunks is returned with the second.
package struct TextDecoder: Sendable {
    private enum Encoding { case utf8, utf16(isBigEndian: Bool) }

    private var encoding: Encoding?
    private var undecoded: [UInt8] = []
    private var line = 1

    package init() {}

    /// Whether the text is UTF-16; false until enough bytes were read.
    package var isUtf16: Bool { if case .utf16 = encoding { true } else { false } }

    /// Returns the complete characters decoded so far, as UTF-8. Set `isLast` for the final chunk.
    package mutating func decode(_ bytes: some Sequence<UInt8>, isLast: Bool) throws(TextEncodingError) -> [UInt8] {
        undecoded += bytes
        if encoding == nil {
            guard isLast || undecoded.count >= 4 else { return [] }
            encoding = try detectEncoding()
        }
        switch encoding {
        case .utf16(let isBigEndian): return try decodeUtf16(isBigEndian, isLast: isLast)
        case .utf8, nil: return try checkUtf8(isLast)
        }
    }

    private mutating func detectEncoding() throws(TextEncodingError) -> Encoding {
        let head = Array(undecoded.prefix(4))
        if head == [0xff, 0xfe, 0, 0] || head == [0, 0, 0xfe, 0xff] {
            throw TextEncodingError(reason: .utf32, line: 1)
        }
        if head.starts(with: [0xef, 0xbb, 0xbf]) {
            undecoded.removeFirst(3)
            return .utf8
        }
        if head.starts(with: [0xff, 0xfe]) || head.starts(with: [0xfe, 0xff]) {
            undecoded.removeFirst(2)
            return .utf16(isBigEndian: head[0] == 0xfe)
        }
        // Without a byte order mark, detect UTF-16 from the zero bytes in the first two ASCII characters.
        if head.count == 4, head[1] == 0, head[3] == 0, head[0] != 0, head[2] != 0 { return .utf16(isBigEndian: false) }
        if head.count == 4, head[0] == 0, head[2] == 0, head[1] != 0, head[3] != 0 { return .utf16(isBigEndian: true) }
        return .utf8
    }

    private mutating func decodeUtf16(_ isBigEndian: Bool, isLast: Bool) throws(TextEncodingError) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(undecoded.count)
        var position = 0
        func unit(_ at: Int) -> UInt32 {
            let (high, low) = isBigEndian ? (undecoded[at], undecoded[at + 1]) : (undecoded[at + 1], undecoded[at])
            return UInt32(truncatingIfNeeded: high) << 8 | UInt32(truncatingIfNeeded: low)
        }
        while position + 1 < undecoded.count {
            var code = unit(position)
            var length = 2
            if (0xd800..<0xdc00).contains(code) {
                guard position + 3 < undecoded.count else { break }
                let low = unit(position + 2)
                guard (0xdc00..<0xe000).contains(low) else { throw TextEncodingError(reason: .brokenUtf16, line: line) }
                code = 0x10000 + (code - 0xd800) << 10 + (low - 0xdc00)
                length = 4
            }
            guard let scalar = Unicode.Scalar(code) else { throw TextEncodingError(reason: .brokenUtf16, line: line) }
            if code == 0x0a { line += 1 }
            text += UTF8.encode(scalar).map { Array($0) } ?? []
            position += length
        }
        undecoded.removeFirst(position)
        guard !isLast || undecoded.isEmpty else { throw TextEncodingError(reason: .brokenUtf16, line: line) }
        return text
    }

    private mutating func checkUtf8(_ isLast: Bool) throws(TextEncodingError) -> [UInt8] {
        var position = 0
        while position < undecoded.count {
            let lead = undecoded[position]
            if lead < 0x80 {
                if lead == 0x0a { line += 1 }
                position += 1
                continue
            }
            let length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2
            if position + length > undecoded.count, !isLast { break }
            let scalar = undecoded[position..<min(position + length, undecoded.count)]
            guard String(validating: scalar, as: UTF8.self) != nil else {
                throw TextEncodingError(reason: .notUtf8(byte: lead), line: line)
            }
            position += length
        }
        defer { undecoded.removeFirst(position) }
        return Array(undecoded[..<position])
    }
}

/// Converts a whole file to UTF-8 without a byte order mark.
package func decodeText(_ bytes: some Sequence<UInt8>) throws(TextEncodingError) -> String {
    var decoder = TextDecoder()
    return String(decoding: try decoder.decode(bytes, isLast: true), as: UTF8.self)
}
