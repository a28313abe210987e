// Finds the bindings of a headers exchange that match a message. A binding that needs all of its headers is one trie
// path of conditions. A binding that needs any of them has a path for each condition.

package import AmqpEncoding

/// A header name with a normalized value. A void value only requires the header to be present.
private struct HeaderCondition: TrieLabel {
    /// Cached, because a search may look up a large header at many nodes.
    private let digest: Int
    private let field: FieldTable.Field

    init(_ name: ShortString, value: FieldValue) {
        field = FieldTable.Field(name: name, value: value.normalized)
        digest = field.hashValue
    }

    /// A node can outlive the binding whose bytes it shares.
    var labelBytes: Int { FieldTable([field]).memoryBytes }

    func hash(into hasher: inout Hasher) { hasher.combine(digest) }
}

/// The parsed arguments of a headers binding.
package struct HeaderFilter {
    /// A message matches if it meets all conditions of any path.
    fileprivate let paths: [[HeaderCondition]]

    /// The argument `ignored` is not a condition.
    package init(_ arguments: FieldTable, except ignored: ShortString? = nil) throws(QueueError) {
        let mode = arguments["x-match"]?.displayText ?? "all"
        guard ["all", "any", "all-with-x", "any-with-x"].contains(mode) else {
            throw QueueError(
                .preconditionFailed,
                explanation: "Invalid x-match field value <<\"\(mode)\">>; expected all, any, all-with-x, or any-with-x"
            )
        }
        let conditions = arguments.fields.filter {
            $0.name != "x-match" && $0.name != ignored && (mode.hasSuffix("-with-x") || !$0.name.hasPrefix("x-"))
        }
        .map { HeaderCondition($0.name, value: $0.value) }
        paths = mode.hasPrefix("all") ? [conditions] : conditions.map { [$0] }
    }
}

package struct HeaderIndex<Value: Hashable & Sendable>: Sendable {
    private var trie = BindingTrie<HeaderCondition, Value>()

    package init() {}

    /// Approximate memory use.
    package var memoryBytes: Int { trie.memoryBytes }

    static func maxMemoryBytes(of filter: HeaderFilter) -> Int {
        filter.paths.reduce(0) { $0 + BindingTrie<HeaderCondition, Value>.maxMemoryBytes(of: $1) }
    }

    package mutating func insert(_ value: Value, filter: HeaderFilter) {
        for path in filter.paths { trie.insert(value, at: path) }
    }

    package mutating func remove(_ value: Value, filter: HeaderFilter) {
        for path in filter.paths { trie.remove(value, at: path) }
    }

    /// Visits the values of the matching filters, unordered and possibly repeated. Returns the number of steps taken.
    package func match(_ headers: FieldTable, visit: (Value) -> Void) -> Int {
        var met = [HeaderCondition: Void](minimumCapacity: 2 * headers.fields.count)
        for field in headers.fields {
            // For duplicate names, the first wins.
            guard met.updateValue((), forKey: HeaderCondition(field.name, value: .void)) == nil else { continue }
            met[HeaderCondition(field.name, value: field.value)] = ()
        }
        return headers.fields.count
            + trie.search(from: (), inputs: met, advance: { _, _ in () }, accepts: { _ in true }, visit: visit)
    }
}
