import Amqp
import Testing

/// Tests routing key matching for AMQP topic exchanges.
@Suite struct TopicPatternTests {
    /// A brute-force reference matcher that tries every word count for each `#`.
    private func matches(_ pattern: ArraySlice<String>, _ key: ArraySlice<String>) -> Bool {
        guard let first = pattern.first else { return key.isEmpty }
        if first == "#" { return (0...key.count).contains { matches(pattern.dropFirst(), key.dropFirst($0)) } }
        return !key.isEmpty && (first == "*" || first == key.first) && matches(pattern.dropFirst(), key.dropFirst())
    }

    /// Returns all sequences of up to `count` elements from `words`.
    private func sequences(of words: [String], count: Int) -> [[String]] {
        count == 0 ? [[]] : [[]] + sequences(of: words, count: count - 1).flatMap { row in words.map { [$0] + row } }
    }

    @Test func `all short patterns agree with a brute-force matcher`() {
        // A single empty word would join to the empty routing key, which has zero words.
        let keys = sequences(of: ["a", "b", ""], count: 4).filter { $0 != [""] }
        for words in sequences(of: ["a", "b", "*", "#"], count: 4) {
            guard let pattern = TopicPattern(ShortString(words.joined(separator: ".").utf8)) else {
                #expect(!words.contains("*") && !words.contains("#"))
                continue
            }
            let mismatches = keys.filter {
                pattern.matches(TopicPattern.words(ShortString($0.joined(separator: ".").utf8)))
                    != matches(words[...], $0[...])
            }
            #expect(mismatches.isEmpty, "\(words)")
        }
    }

    @Test func `canonically equivalent Unicode names are distinct`() {
        #expect(ShortString("\u{e9}".utf8) != ShortString("e\u{301}".utf8))
    }
}
