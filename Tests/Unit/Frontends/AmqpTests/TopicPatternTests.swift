import Amqp
import Testing

@Suite struct TopicPatternTests {
    /// Tries every number of words for each `#`.
    private func matches(_ pattern: ArraySlice<String>, _ key: ArraySlice<String>) -> Bool {
        guard let first = pattern.first else { return key.isEmpty }
        if first == "#" { return (0...key.count).contains { matches(pattern.dropFirst(), key.dropFirst($0)) } }
        return !key.isEmpty && (first == "*" || first == key.first) && matches(pattern.dropFirst(), key.dropFirst())
    }

    /// All rows of at most `count` of the words.
    private func rows(of words: [String], count: Int) -> [[String]] {
        count == 0 ? [[]] : [[]] + rows(of: words, count: count - 1).flatMap { row in words.map { [$0] + row } }
    }

    @Test func `all short patterns match what trying everything matches`() {
        // One empty word would be the empty key, which has none.
        let keys = rows(of: ["a", "b", ""], count: 4).filter { $0 != [""] }
        for words in rows(of: ["a", "b", "*", "#"], count: 4) {
            guard let pattern = TopicPattern(ShortString(words.joined(separator: ".").utf8)) else {
                #expect(!words.contains("*") && !words.contains("#"))
                continue
            }
            let wrong = keys.filter {
                pattern.matches(TopicPattern.words(ShortString($0.joined(separator: ".").utf8)))
                    != matches(words[...], $0[...])
            }
            #expect(wrong.isEmpty, "\(words)")
        }
    }

    @Test func `names that only look alike differ`() {
        #expect(ShortString("\u{e9}".utf8) != ShortString("e\u{301}".utf8))
    }
}
