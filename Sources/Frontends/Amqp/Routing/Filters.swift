// Binding matchers for topic, headers and hash exchanges.

import ClusterImage

/// A topic binding key of dot-separated words. `*` matches exactly one word and `#` matches zero or more.
package struct TopicPattern {
    package typealias Word = ArraySlice<UInt8>

    private static let singleWordWildcard: Word = [UInt8(ascii: "*")]
    private static let multiWordWildcard: Word = [UInt8(ascii: "#")]

    private let words: [Word]

    /// Returns nil if the key has no wildcards.
    package init?(_ key: ShortString) {
        words = TopicPattern.words(key)
        guard words.contains(TopicPattern.singleWordWildcard) || words.contains(TopicPattern.multiWordWildcard) else {
            return nil
        }
    }

    /// Splits a key at its dots. Words may be empty, but an empty key has no words.
    package static func words(_ key: ShortString) -> [Word] {
        key.isEmpty ? [] : key.bytes.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    }

    package func matches(_ key: [Word]) -> Bool {
        var patternIndex = 0
        var keyIndex = 0
        // The backtracking point: the last `#` and the first key word it has not consumed. Earlier ones never need to
        // consume more.
        var backtrack: (own: Int, next: Int)?
        while keyIndex < key.count {
            if patternIndex < words.count, words[patternIndex] == TopicPattern.multiWordWildcard {
                backtrack = (patternIndex, keyIndex)
                patternIndex += 1
            } else if patternIndex < words.count,
                words[patternIndex] == TopicPattern.singleWordWildcard || words[patternIndex] == key[keyIndex]
            {
                patternIndex += 1
                keyIndex += 1
            } else if let last = backtrack {
                backtrack = (last.own, last.next + 1)
                patternIndex = last.own + 1
                keyIndex = last.next + 1
            } else {
                return false
            }
        }
        return words[patternIndex...].allSatisfy { $0 == TopicPattern.multiWordWildcard }
    }
}

/// Matches all or any of a set of headers. A void value only requires the header to be present.
struct HeaderFilter {
    private let needsAll: Bool
    private let requiredFields: [FieldTable.Field]

    init(_ arguments: FieldTable) throws(AmqpError) {
        let mode = arguments["x-match"]?.displayText ?? "all"
        guard ["all", "any", "all-with-x", "any-with-x"].contains(mode) else {
            throw AmqpError(
                .preconditionFailed,
                explanation: "Invalid x-match field value <<\"\(mode)\">>; expected all, any, all-with-x, or any-with-x"
            )
        }
        needsAll = mode.hasPrefix("all")
        requiredFields = arguments.fields.filter {
            $0.name != "x-match" && (mode.hasSuffix("-with-x") || !$0.name.hasPrefix("x-"))
        }
        .map { FieldTable.Field(name: $0.name, value: $0.value.normalized) }
    }

    /// The values in `headers` must be normalized.
    func matches(_ headers: [ShortString: FieldValue]) -> Bool {
        func has(_ field: FieldTable.Field) -> Bool {
            headers[field.name].map { field.value == .void || field.value == $0 } ?? false
        }
        return needsAll ? requiredFields.allSatisfy(has) : requiredFields.contains(where: has)
    }
}

/// A binding's share of a hash exchange, using weighted rendezvous hashing. The lowest rank wins, so adding a binding
/// moves no messages between existing ones.
struct WeightedDestination {
    private let weight: Double
    private let name: [UInt8]

    /// Parses the binding key as the weight.
    init(weighing binding: Binding) throws(AmqpError) {
        guard let weight = Int(binding.key.description) else {
            throw AmqpError(
                .preconditionFailed, explanation: "The binding key must be an integer: <<\"\(binding.key)\">>")
        }
        guard weight > 0 else {
            throw AmqpError(.preconditionFailed, explanation: "The binding key must be greater than 0")
        }
        self.init(binding.destination, weight: weight)
    }

    init(_ destination: Destination, weight: Int) {
        self.weight = Double(weight)
        name =
            switch destination {
            case .queue(let name): name.bytes
            case .exchange(let name): [0] + name.bytes
            }
    }

    /// Computes -ln(u) / weight, where u in (0, 1] is a hash of the destination and the message's `digest`. The
    /// logarithm is a series that uses only basic arithmetic, so that all machines agree.
    func rank(_ digest: UInt64) -> Double {
        let uniform = Double(stableHash(name, seed: digest) >> 12 + 1) / Double(1 << 52)
        let ratio = (2 - uniform.significand) / (2 + uniform.significand)
        let series = 2 * ratio * (1 + ratio * ratio * (1.0 / 3 + ratio * ratio * (1.0 / 5 + ratio * ratio / 7)))
        return (series - Double(uniform.exponent + 1) * 0.693_147_180_559_945) / weight
    }
}
