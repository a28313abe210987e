// The policies or the operator policies of a virtual host. Selects the one that applies to a queue or exchange: the
// match with the highest priority and, among equal priorities, the name that sorts first.

import AmqpEncoding

struct PolicySet: Sendable {
    fileprivate typealias Entry = (key: ShortString, value: Policy)

    /// The policies that one metadata update added, replaced or removed.
    struct Changes {
        fileprivate let names: Set<ShortString>
        /// Those that still exist, in order of precedence.
        fileprivate let ranked: [Entry]

        func contains(_ name: ShortString?) -> Bool { name.map(names.contains) ?? false }
    }

    private var policies: [ShortString: Policy] = [:]
    /// All policies in order of precedence; nil until it is needed after a change.
    private var ranked: [Entry]?
    private var changedNames: Set<ShortString> = []

    subscript(name: ShortString) -> Policy? {
        get { policies[name] }
        set {
            policies[name] = newValue
            ranked = nil
            changedNames.insert(name)
        }
    }

    /// Returns the changes since the last call.
    mutating func takeChanges() -> Changes {
        let names = exchange(&changedNames, with: [])
        return Changes(names: names, ranked: names.compactMap(entry).sorted(by: PolicySet.precedes))
    }

    /// Returns the name of the policy that applies. `kind` is nil for an exchange.
    mutating func select(for name: ShortString, kind: QueueSettings.Kind?) -> ShortString? {
        if ranked == nil { ranked = policies.sorted(by: PolicySet.precedes) }
        return ranked?.first { $0.value.applies(to: name, kind: kind) }?.key
    }

    /// Updates a selection. Unless the `current` policy has changed itself, only a changed policy can displace it.
    mutating func select(
        for name: ShortString, kind: QueueSettings.Kind?, current: ShortString?, after changes: Changes
    )
        -> ShortString?
    {
        guard !changes.contains(current) else { return select(for: name, kind: kind) }
        guard let candidate = changes.ranked.first(where: { $0.value.applies(to: name, kind: kind) }) else {
            return current
        }
        if let selected = current.flatMap(entry), PolicySet.precedes(selected, candidate) { return current }
        return candidate.key
    }

    private func entry(_ name: ShortString) -> Entry? { policies[name].map { (name, $0) } }

    private static func precedes(_ left: Entry, _ right: Entry) -> Bool {
        guard left.value.priority == right.value.priority else { return left.value.priority > right.value.priority }
        let names = (left: left.key.description, right: right.key.description)
        // Different bytes can decode to equal strings.
        return names.left == names.right
            ? left.key.bytes.lexicographicallyPrecedes(right.key.bytes) : names.left < names.right
    }
}
