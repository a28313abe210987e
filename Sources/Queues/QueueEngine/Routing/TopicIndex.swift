// Finds the topic patterns that match a routing key. Patterns and keys are dot-separated words. In a pattern, `*`
// matches exactly one word and `#` matches zero or more.
//
// The search never backtracks. It carries the set of all key positions that a pattern prefix can reach, so even
// `#.a.#.a.#` costs one step per pattern word.

package import AmqpEncoding

package struct TopicIndex<Value: Hashable & Sendable>: Sendable {
    private var trie = BindingTrie<ShortString, Value>()

    package init() {}

    /// Approximate memory use.
    package var memoryBytes: Int { trie.memoryBytes }

    package static func maxMemoryBytes(of pattern: ShortString) -> Int {
        BindingTrie<ShortString, Value>.maxMemoryBytes(of: pattern.topicWords)
    }

    package mutating func insert(_ value: Value, pattern: ShortString) { trie.insert(value, at: pattern.topicWords) }
    package mutating func remove(_ value: Value, pattern: ShortString) { trie.remove(value, at: pattern.topicWords) }

    /// Visits the values of the matching patterns in no particular order. Returns the number of steps taken.
    package func match(_ key: ShortString, visit: (Value) -> Void) -> Int {
        let words = key.topicWords
        let end = KeyPositions(words.count)
        var rules = [ShortString: WordRule](minimumCapacity: words.count + 2)
        var anyWord = WordRule()
        for (index, word) in words.enumerated() {
            rules[word, default: WordRule()].positions.formUnion(KeyPositions(index))
            anyWord.positions.formUnion(KeyPositions(index))
        }
        rules[.singleWordWildcard] = anyWord
        rules[.multiWordWildcard] = WordRule(skipsWords: true)
        return words.count
            + trie.search(
                from: KeyPositions(0), inputs: rules,
                advance: { $1.skipsWords ? $0.withAllLater : $0.intersection($1.positions)?.advanced },
                accepts: { $0.intersection(end) != nil }, visit: visit)
    }
}

/// How a pattern word moves through one routing key.
private struct WordRule {
    /// The positions of the key words that it matches.
    var positions = KeyPositions()
    var skipsWords = false
}

/// A bit set of positions in a routing key, each a number of consumed words. A key has at most 256 words.
private struct KeyPositions {
    var low: UInt128 = 0
    var high: UInt128 = 0
    /// Position 256.
    var hasLast = false

    /// Every position moved forward by one word.
    var advanced: KeyPositions { KeyPositions(low: low << 1, high: high << 1 | low >> 127, hasLast: high >> 127 == 1) }

    /// All positions from the first one on. The set must not be empty.
    var withAllLater: KeyPositions {
        KeyPositions(low: low | (0 &- low), high: low == 0 ? high | (0 &- high) : .max, hasLast: true)
    }

    mutating func formUnion(_ other: KeyPositions) {
        self = KeyPositions(low: low | other.low, high: high | other.high, hasLast: hasLast || other.hasLast)
    }

    /// Returns nil if the sets are disjoint.
    func intersection(_ other: KeyPositions) -> KeyPositions? {
        let common = KeyPositions(low: low & other.low, high: high & other.high, hasLast: hasLast && other.hasLast)
        return common.low != 0 || common.high != 0 || common.hasLast ? common : nil
    }
}

extension KeyPositions {
    fileprivate init(_ position: Int) {
        // A bit that is shifted out at either end leaves zero.
        self.init(low: 1 << position, high: 1 << (position - 128), hasLast: position == 256)
    }
}

extension ShortString: TrieLabel {
    fileprivate static let singleWordWildcard: ShortString = "*"
    fileprivate static let multiWordWildcard: ShortString = "#"

    var labelBytes: Int { 48 + bytes.count }
    var hasTopicWildcard: Bool { topicWords.contains(where: \.isTopicWildcard) }
    /// The words of a pattern before its first wildcard.
    var topicPrefix: ArraySlice<ShortString> { topicWords.prefix { !$0.isTopicWildcard } }

    private var isTopicWildcard: Bool { self == .singleWordWildcard || self == .multiWordWildcard }

    /// Words may be empty, but an empty key has no words.
    fileprivate var topicWords: [ShortString] {
        isEmpty
            ? [] : bytes.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).map { ShortString($0) }
    }
}
