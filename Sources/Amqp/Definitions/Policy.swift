// Policies and rights: what holds for the queues and exchanges whose names match an expression, anywhere in the name.

import Patterns

struct Policy {
    static let targets = ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"]

    private let pattern: JavaPattern
    private let target: String
    /// Of several that match, only that with the highest one counts.
    let priority: Int
    /// Arguments without their `x-`.
    let definition: FieldTable

    init(_ table: FieldTable) throws(NamePatternProblem) {
        pattern = try JavaPattern(table["pattern"]?.string ?? "", refusesSets: false)
        (target, priority) = (table["apply-to"]?.string ?? "all", table["priority"]?.number ?? 0)
        definition = table["definition"]?.table ?? [:]
    }

    /// `kind` is nil for an exchange.
    func applies(to name: Name, _ kind: QueueSettings.Kind?) -> Bool {
        let own = kind.map { ["queues", $0 == .stream ? "streams" : "\($0)_queues"] } ?? ["exchanges"]
        return (target == "all" || own.contains(target)) && pattern.matches(name)
    }
}

/// What a user may do in a virtual host.
struct Rights {
    enum Kind: String, CaseIterable {
        case configure, write, read
    }

    /// An empty expression matches nothing, and is not here.
    private var patterns: [Kind: JavaPattern] = [:]

    init(_ table: FieldTable) throws(NamePatternProblem) {
        for kind in Kind.allCases {
            guard let text = table[Name(kind.rawValue.utf8)]?.string, !text.isEmpty else { continue }
            patterns[kind] = try JavaPattern(text, refusesSets: false)
        }
    }

    func allows(_ kind: Kind, _ name: Name) -> Bool { patterns[kind]?.matches(name) ?? false }
}

extension JavaPattern {
    fileprivate func matches(_ name: Name) -> Bool { (try? match(Array(name.description.utf8))) != nil }
}
