// What the bindings of exchanges by topic, by headers and by hash ask of a message.

import ClusterImage

/// Words between dots: `*` stands for one word, `#` for none or more.
package struct TopicPattern {
    package typealias Word = ArraySlice<UInt8>

    private static let one: Word = [UInt8(ascii: "*")]
    private static let many: Word = [UInt8(ascii: "#")]

    private let words: [Word]

    /// Nil for a key that matches only itself.
    package init?(_ key: Name) {
        words = TopicPattern.words(key)
        guard words.contains(TopicPattern.one) || words.contains(TopicPattern.many) else { return nil }
    }

    /// A word may be empty, but the empty key has none.
    package static func words(_ key: Name) -> [Word] {
        key.isEmpty ? [] : key.bytes.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    }

    package func matches(_ key: [Word]) -> Bool {
        var (own, next) = (0, 0)
        // The last `#`, and the first word of the key that it has not taken. Earlier ones never need to take more.
        var open: (own: Int, next: Int)?
        while next < key.count {
            if own < words.count, words[own] == TopicPattern.many {
                open = (own, next)
                own += 1
            } else if own < words.count, words[own] == TopicPattern.one || words[own] == key[next] {
                (own, next) = (own + 1, next + 1)
            } else if let last = open {
                open = (last.own, last.next + 1)
                (own, next) = (last.own + 1, last.next + 1)
            } else {
                return false
            }
        }
        return words[own...].allSatisfy { $0 == TopicPattern.many }
    }
}

/// All, or any, of some headers with their values. A value of the type void asks only that the header is there.
struct HeaderFilter {
    private let needsAll: Bool
    private let wanted: [FieldTable.Field]

    init(_ arguments: FieldTable) throws(AmqpError) {
        let mode = arguments["x-match"]?.shown ?? "all"
        guard ["all", "any", "all-with-x", "any-with-x"].contains(mode) else {
            throw AmqpError(
                .preconditionFailed, "Invalid x-match field value <<\"\(mode)\">>; expected all, any, all-with-x, or any-with-x")
        }
        needsAll = mode.hasPrefix("all")
        wanted = arguments.fields.filter { $0.name != "x-match" && (mode.hasSuffix("-with-x") || !$0.name.hasPrefix("x-")) }
            .map { FieldTable.Field(name: $0.name, value: $0.value.plain) }
    }

    /// `headers` has plain values.
    func matches(_ headers: [Name: FieldValue]) -> Bool {
        func has(_ field: FieldTable.Field) -> Bool {
            headers[field.name].map { field.value == .void || field.value == $0 } ?? false
        }
        return needsAll ? wanted.allSatisfy(has) : wanted.contains(where: has)
    }
}

/// The share that a binding has of the messages of an exchange by hash. A message goes to the binding of the lowest rank,
/// so that one more binding takes messages from the others, and moves none between them.
struct HashShare {
    private let weight: Double
    private let name: [UInt8]

    /// The key of the binding is its weight.
    init(weighing binding: Binding) throws(AmqpError) {
        guard let weight = Int(binding.key.description) else {
            throw AmqpError(.preconditionFailed, "The binding key must be an integer: <<\"\(binding.key)\">>")
        }
        guard weight > 0 else { throw AmqpError(.preconditionFailed, "The binding key must be greater than 0") }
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

    /// A number with an exponential distribution whose rate is the weight. Only basic operations make it, so that all machines agree.
    func rank(_ digest: UInt64) -> Double {
        let uniform = Double(lastingDigest(name, seed: digest) >> 12 + 1) / Double(1 << 52)
        let ratio = (2 - uniform.significand) / (2 + uniform.significand)
        let series = 2 * ratio * (1 + ratio * ratio * (1.0 / 3 + ratio * ratio * (1.0 / 5 + ratio * ratio / 7)))
        return (series - Double(uniform.exponent + 1) * 0.693_147_180_559_945) / weight
    }
}
