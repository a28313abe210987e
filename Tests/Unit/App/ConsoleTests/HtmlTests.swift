// Tests that untrusted text never becomes markup in any context.

import Testing

import Console

@Suite struct HtmlTests {
    @Test func `text is escaped in elements and attributes`() {
        let text = "<img src=x onerror='a()'>\" & <script>"
        let html: Html = "<p title=\"\(text)\">\(text)</p>"
        let escaped = "&lt;img src=x onerror=&#39;a()&#39;&gt;&quot; &amp; &lt;script&gt;"
        #expect(html.text == "<p title=\"\(escaped)\">\(escaped)</p>")
    }

    @Test func `a special character followed by a combining accent is escaped`() {
        #expect(("\("\"\u{301}<\u{301}")" as Html).text == "&quot;\u{301}&lt;\u{301}")
    }

    @Test func `nested markup is not escaped twice`() {
        let inner: Html = "<b>\("1 < 2")</b>"
        #expect(("<p>\(inner)</p>" as Html).text == "<p><b>1 &lt; 2</b></p>")
    }

    @Test func `invisible characters are made visible`() {
        #expect(("\("a\u{0}b\u{1b}[2J")" as Html).text == "a\u{2400}b\u{241b}[2J")
        #expect(("\("exe.\u{202e}txt")" as Html).text == "exe.\u{fffd}txt")
        #expect(("\("one\ntwo\tthree")" as Html).text == "one\ntwo\tthree")
    }

    @Test(arguments: ["a b&c=d#e", "100 %", "käse/øl", "\"'<>", "+"])
    func `a value round-trips through a URL`(value: String) {
        let html: Html = "x=\(query: value)"
        #expect(Query(html.text).values.first?.value == value)
        #expect(
            html.text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "<") })
    }

    @Test func `a submitted form is parsed with all its values`() {
        let form = Query("topic=a&topic=b+c&empty=&odd&wrong=%zz%4")
        #expect(form.values.map(\.name) == ["topic", "topic", "empty", "odd", "wrong"])
        #expect(form.values.map(\.value) == ["a", "b c", "", "", "%zz%4"])
    }
}
