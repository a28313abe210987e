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
}
