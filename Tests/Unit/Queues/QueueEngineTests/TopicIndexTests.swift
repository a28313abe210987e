import AmqpEncoding
import Basics
import QueueEngine
import Testing

/// Tests routing key matching for AMQP topic exchanges.
@Suite final class TopicIndexTests {
    private var index = TopicIndex<Int>()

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

    private func joined(_ words: [String]) -> ShortString { ShortString(words.joined(separator: ".").utf8) }

    private func search(_ key: [String]) -> (values: [Int], steps: Int) {
        var values: [Int] = []
        let steps = index.match(joined(key)) { values.append($0) }
        return (values.sorted(), steps)
    }

    private func expectAgreement(patterns: [[String]], keys: [[String]]) {
        for (number, pattern) in patterns.enumerated() { index.insert(number, pattern: joined(pattern)) }
        for key in keys {
            #expect(search(key).values == patterns.indices.filter { matches(patterns[$0][...], key[...]) }, "\(key)")
        }
    }

    @Test func `all short patterns agree with a brute-force matcher`() {
        // A single empty word would join to the empty routing key, which has zero words.
        expectAgreement(
            patterns: sequences(of: ["a", "b", "*", "#"], count: 4),
            keys: sequences(of: ["a", "b", ""], count: 4).filter { $0 != [""] })
    }

    @Test func `the longest keys agree with a brute-force matcher`() {
        let runs = [2, 126, 127, 128, 129, 250, 255, 256].map { [String](repeating: "", count: $0) }
        let endings = [["#"], ["*"], ["#", "a"], ["#", ""], ["a", "#"]]
        let extended = runs.dropLast(2).flatMap { run in endings.map { run + $0 } }
        expectAgreement(patterns: runs + endings + extended, keys: runs + extended)
    }

    @Test(arguments: 0..<20 as Range<UInt64>)
    func `random insertions and removals agree with a brute-force matcher`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let vocabulary = ["a", "a", "b", "c", "d", "e", "", "a*", "##", "*", "*", "#", "#"]
        func randomWords() -> [String] {
            let words = (0..<Int.random(in: 0...6, using: &random)).compactMap { _ in
                vocabulary.randomElement(using: &random)
            }
            return words == [""] ? [] : words
        }
        var bound: [(number: Int, words: [String])] = []
        for number in 0..<300 {
            if bound.isEmpty || Int.random(in: 0..<300, using: &random) > number {
                let words = randomWords()
                let limit = index.memoryBytes + TopicIndex<Int>.maxMemoryBytes(of: joined(words))
                index.insert(number, pattern: joined(words))
                bound.append((number, words))
                #expect(index.memoryBytes <= limit)
            } else {
                let removed = bound.remove(at: Int.random(in: bound.indices, using: &random))
                index.remove(removed.number, pattern: joined(removed.words))
            }
            let key = randomWords()
            index.remove(-1, pattern: joined(key))
            #expect(search(key).values == bound.filter { matches($0.words[...], key[...]) }.map(\.number), "\(key)")
        }
        for (number, words) in bound { index.remove(number, pattern: joined(words)) }
        #expect(index.memoryBytes == 0)
    }

    @Test(arguments: ["device", "*", "#"])
    func `patterns that do not match add no steps`(prefix: String) {
        let results = [0..<10, 10..<10_000].map { numbers in
            for number in numbers { index.insert(number, pattern: joined([prefix, "\(number)", "#"])) }
            return search(["device", "7", "state"])
        }
        #expect(results[1].values == [7])
        #expect(results[1].steps == results[0].steps)
    }

    @Test(arguments: ["a", "*", "#"])
    func `repeated multi-word wildcards cost one step per word`(separator: String) {
        let pattern = (0..<63).flatMap { _ in ["#", separator] } + ["b"]
        let key = [String](repeating: "a", count: 127)
        index.insert(0, pattern: joined(pattern))
        #expect(search(key).values.isEmpty)
        #expect(search(key).steps <= pattern.count + key.count)
        #expect(search(key + ["b"]).values == [0])
    }

    @Test func `canonically equivalent Unicode names are distinct`() {
        #expect(ShortString("\u{e9}".utf8) != ShortString("e\u{301}".utf8))
    }
}
