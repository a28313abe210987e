import Bytes
import Testing

@Suite struct JsonReaderTests {
    private func read(_ text: String) throws(JsonError) -> Json {
        try JsonReader.read(ByteSlice(Array(text.utf8)))
    }

    @Test(arguments: ["0", "-0", "10", "-1.50", "1e9", "1E+9", "0.1e-7", "9007199254740993"])
    func `a number keeps its digits`(text: String) throws { #expect(try read(text).text == text) }

    @Test(arguments: [
        "+1", "01", "-01", "1.", ".5", "1e", "1e+", "-", "--1", "1.e3", "0x10", "", "\"\\u+123\"", "\"\\u 123\"",
        "\"\\u12\"",
    ])
    func `input that violates RFC 8259 is rejected`(text: String) {
        for text in [text, "[\(text)]", "{\"a\":\(text)}"] where text != "[]" {
            #expect(throws: JsonError.self, "\(text)") { try read(text) }
        }
    }

    @Test func `a string that is not UTF-8 is an error`() {
        let bytes = [UInt8(ascii: "\""), 0xff, UInt8(ascii: "\"")]
        #expect(throws: JsonError.self) { try JsonReader.read(ByteSlice(bytes)) }
    }

    @Test func `escapes are resolved`() throws {
        #expect(try read(#""\u00e9\ud83d\ude00\n\/""#).text == "é😀\n/")
    }
}
