import Basics
import Testing

/// Tests text encoding detection and the escaping of terminal output.
@Suite struct TextDecoderTests {
    private static let text = "num.partitions=3\r\nname=Größe 😀\n"

    private func utf16(_ text: String, isBigEndian: Bool, hasBom: Bool) -> [UInt8] {
        ((hasBom ? [0xfeff] : []) + Array(text.utf16)).flatMap { unit in
            let bytes = [UInt8(unit >> 8), UInt8(unit & 0xff)]
            return isBigEndian ? bytes : bytes.reversed()
        }
    }

    @Test func `decodes UTF-8 and UTF-16 with or without a BOM`() throws {
        #expect(try decodeText(Self.text.utf8) == Self.text)
        #expect(try decodeText([0xef, 0xbb, 0xbf] + Array(Self.text.utf8)) == Self.text)
        for isBigEndian in [false, true] {
            for hasBom in [false, true] {
                #expect(try decodeText(utf16(Self.text, isBigEndian: isBigEndian, hasBom: hasBom)) == Self.text)
            }
        }
        #expect(try decodeText([]) == "")
        #expect(try decodeText([0x61]) == "a")
    }

    @Test func `decodes input in chunks of any size`() throws {
        for bytes in [Array(Self.text.utf8), utf16(Self.text, isBigEndian: false, hasBom: true)] {
            for size in 1...7 {
                var decoder = TextDecoder()
                var text: [UInt8] = []
                var rest = bytes[...]
                while !rest.isEmpty {
                    text += try decoder.decode(rest.prefix(size), isLast: rest.count <= size)
                    rest = rest.dropFirst(size)
                }
                #expect(String(decoding: text, as: UTF8.self) == Self.text)
            }
        }
    }

    @Test func `encoding errors report the reason and line number`() {
        #expect(throws: TextEncodingError(reason: .notUtf8(byte: 0xfc), line: 2)) {
            try decodeText([0x61, 0x0a, 0xfc, 0x62])
        }
        #expect(throws: TextEncodingError(reason: .notUtf8(byte: 0xc3), line: 1)) {
            try decodeText([0x61, 0x62, 0x63, 0x64, 0xc3])
        }
        #expect(throws: TextEncodingError(reason: .brokenUtf16, line: 1)) {
            try decodeText([0xff, 0xfe, 0x61, 0, 0x62])
        }
        #expect(throws: TextEncodingError(reason: .utf32, line: 1)) {
            try decodeText([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0])
        }
    }

    @Test func `terminal control characters are escaped`() {
        #expect("orders-Ä".printable == "orders-Ä")
        #expect("a\u{1b}[2Jb\nc\u{202e}d".printable == "a\\u{1b}[2Jb\\nc\\u{202e}d")
    }
}
