// Tests JSON escaping of client-supplied strings.

import Bytes
import Foundation
import Testing

@Suite struct JsonTextTests {
    @Test(arguments: ["a\"\u{301}b", "a\\\u{301}", "a\r\nb", "\u{0}\u{1b}\t"])
    func `a quoted string round-trips through Foundation's decoder`(text: String) throws {
        var bytes: [UInt8] = []
        JsonText.quote(text.utf8, into: &bytes)
        #expect(try Array(JSONDecoder().decode(String.self, from: Data(bytes)).utf8) == Array(text.utf8))
    }

    @Test func `quoting a slice gives the same bytes for every character at every alignment`() {
        for byte in UInt8(0)..<128 {
            for position in 0..<18 {
                let text = [UInt8](repeating: 0x23, count: position) + [byte] + Array("é]!".utf8)
                var expected: [UInt8] = []
                JsonText.quote(text, into: &expected)
                var writer = ByteWriter(capacity: 16)
                JsonText.quote(ByteSlice(text), into: &writer)
                let written = writer.finishSlice().array
                #expect(written == expected)
            }
        }
    }
}
