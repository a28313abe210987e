// `server.properties` files as Java parses them and as editors save them.

import Basics
import Configuration
import Testing

@Suite struct PropertiesFileTests {
    @Test func `reads properties as Java does`() {
        let text = "# comment\n! other\n a = 1 \nb:2\nc=x\\\n  y\n\nd=\ne\nf  g h\ni : j"
        let values = parseProperties(text).map { "\($0.key)=\($0.value)" }
        #expect(values == ["a=1", "b=2", "c=xy", "d=", "e=", "f=g h", "i=j"])
    }

    @Test func `backslash escapes are decoded`() {
        let text = #"listeners=PLAINTEXT\://a\:1"# + "\n" + #"a\=b c\td\u00e9\"# + "\n  e\nf=g\\ \nh=\\"
        let values = parseProperties(text).map { "\($0.key)|\($0.value)" }
        #expect(values == ["listeners|PLAINTEXT://a:1", "a=b|c\tdée", "f|g", "h|"])
    }

    @Test func `all line endings work, and a final backslash is ignored`() {
        for end in ["\n", "\r\n", "\r"] {
            let values = parseProperties(["a=1", "# c", "", "b = x\\", " y", "c\t\\"].joined(separator: end))
            #expect(values.map { "\($0.key)=\($0.value)" } == ["a=1", "b=xy", "c="])
        }
    }

    @Test func `a combining character does not hide an equals sign or a line ending`() {
        let values = parseProperties("a=\u{301}b\nc \u{fe0f}=d\n\u{301}e=f").map { "\($0.key)|\($0.value)" }
        let expected = ["a|\u{301}b", "c|\u{fe0f}=d", "\u{301}e|f"]
        #expect(values.map { Array($0.unicodeScalars) } == expected.map { Array($0.unicodeScalars) })
    }

    @Test func `surrogate pair escapes are decoded`() {
        let values = parseProperties(#"a=\ud83d\ude00x"# + "\n" + #"b=\ud83dx"# + "\n" + #"c=\u00"#)
        #expect(values.map(\.value) == ["😀x", "\u{fffd}x", "\0"])
    }

    @Test func `a value records its file and first line`() {
        let values = parseProperties("# c\r\n\r\na=1\\\r\n2\r\nb=3", file: "x/server.properties")
        #expect(values.map(\.source) == ["x/server.properties:3", "x/server.properties:5"])
        #expect(values.map(\.value) == ["12", "3"])
    }

    private static let text = "# Größe\r\nbroker.rack=ä😀\r\n"

    /// In UTF-8 and UTF-16, with and without a byte order mark.
    private static let encoded: [[UInt8]] = {
        let plain = Array(text.utf8)
        let small: [UInt8] = text.utf16.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8(truncatingIfNeeded: $0 >> 8)] }
        let big: [UInt8] = text.utf16.flatMap { [UInt8(truncatingIfNeeded: $0 >> 8), UInt8(truncatingIfNeeded: $0)] }
        return [plain, [0xef, 0xbb, 0xbf] + plain, small, [0xff, 0xfe] + small, big, [0xfe, 0xff] + big]
    }()

    @Test(arguments: encoded)
    func `the encoding of a file does not matter`(_ bytes: [UInt8]) throws {
        let values = parseProperties(try propertiesText(bytes))
        #expect(values.map(\.key) == ["broker.rack"] && values.map(\.value) == ["ä😀"])
    }

    @Test func `a comment may be in any encoding, a value may not`() throws {
        let comment = Array("a=1\n  # Gr".utf8) + [0xf6, 0xdf] + Array("e\nb=2".utf8)
        #expect(parseProperties(try propertiesText(comment)).map(\.value) == ["1", "2"])
        let error = #expect(throws: TextEncodingError.self) {
            try propertiesText(Array("a=1\nb=".utf8) + [0xe4, 0x0a])
        }
        #expect(error?.line == 2)
        // The previous line continues here, so this is a value.
        #expect(throws: TextEncodingError.self) { try propertiesText(Array("a=1\\\n#".utf8) + [0xe4, 0x0a]) }
    }
}
