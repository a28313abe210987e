// Escapes strings for JSON output (RFC 8259).

package enum JsonText {
    /// Appends `text`, which must be valid UTF-8, as a quoted and escaped JSON string.
    package static func quote(_ text: some Sequence<UInt8>, into bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "\""))
        for byte in text {
            if needsEscape(byte) { bytes += escapeSequence(byte).utf8 } else { bytes.append(byte) }
        }
        bytes.append(UInt8(ascii: "\""))
    }

    /// Writes `text`, which must be valid UTF-8, as a quoted and escaped JSON string.
    package static func quote(_ text: ByteSlice, into writer: inout ByteWriter) {
        writer.writeInteger(UInt8(ascii: "\""))
        var start = 0
        while true {
            let end = endOfPlainRun(in: text, from: start)
            if end > start { writer.write(text[start..<end]) }
            guard end < text.count else { break }
            writer.write(utf8: escapeSequence(text[end]))
            start = end + 1
        }
        writer.writeInteger(UInt8(ascii: "\""))
    }

    /// Returns the position of the first quotation mark, backslash or control character at or after `start`, or the
    /// end of `text`. Examines eight bytes at a time.
    package static func endOfPlainRun(in text: ByteSlice, from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        // The high bit of the first byte below `limit` is the lowest high bit in the result.
        func bytes(of word: UInt64, below limit: UInt64) -> UInt64 { (word &- ones &* limit) & ~word }
        var position = start
        while position + 8 <= text.count {
            let word = text.load(UInt64.self, at: position).byteSwapped
            let controls = bytes(of: word, below: 0x20)
            let quotes = bytes(of: word ^ (ones &* 0x22), below: 1)
            let backslashes = bytes(of: word ^ (ones &* 0x5c), below: 1)
            let found = (controls | quotes | backslashes) & 0x8080_8080_8080_8080
            if found != 0 { return position + found.trailingZeroBitCount / 8 }
            position += 8
        }
        while position < text.count, !needsEscape(text[position]) { position += 1 }
        return position
    }

    package static func needsEscape(_ byte: UInt8) -> Bool {
        byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
    }

    private static func escapeSequence(_ byte: UInt8) -> String {
        switch byte {
        case UInt8(ascii: "\""): #"\""#
        case UInt8(ascii: "\\"): #"\\"#
        case 0x0a: #"\n"#
        case 0x0d: #"\r"#
        case 0x09: #"\t"#
        default: (byte < 16 ? #"\u000"# : #"\u001"#) + String(byte & 15, radix: 16)
        }
    }
}
