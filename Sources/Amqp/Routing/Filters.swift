// What the bindings of topic exchanges and of headers exchanges ask of a message.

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
    }

    func matches(_ headers: [Name: FieldValue]) -> Bool {
        func has(_ field: FieldTable.Field) -> Bool {
            headers[field.name].map { field.value == .void || field.value.isEquivalent(to: $0) } ?? false
        }
        return needsAll ? wanted.allSatisfy(has) : wanted.contains(where: has)
    }
}
