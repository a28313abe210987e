// Policies and rights: what holds for the queues and exchanges whose names match an expression, anywhere in the name.

import Patterns

struct Policy {
    private static let targets = ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"]

    private static let keys: [Name] = [
        "message-ttl", "expires", "max-length", "max-length-bytes", "max-age", "overflow", "dead-letter-exchange",
        "dead-letter-routing-key", "dead-letter-strategy", "delivery-limit", "consumer-timeout", "alternate-exchange",
    ]
    /// These ask for what every queue has.
    private static let needlessKeys: [Name] = [
        "queue-leader-locator", "queue-master-locator", "queue-mode", "queue-version", "target-group-size",
        "max-in-memory-length", "max-in-memory-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes",
    ]
    /// A policy with one of these passes over the queues of that kind, as does one with a key `ha-…` over all but classic ones.
    private static let foreignKeys: [QueueSettings.Kind: Set<Name>] = [
        .classic: [
            "max-age", "stream-max-segment-size-bytes", "delivery-limit", "dead-letter-strategy", "max-in-memory-length",
            "max-in-memory-bytes", "target-group-size",
        ],
        .quorum: ["max-age", "stream-max-segment-size-bytes", "queue-mode", "queue-master-locator"],
        .stream: [
            "expires", "message-ttl", "dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy", "max-length",
            "max-in-memory-length", "max-in-memory-bytes", "overflow", "queue-mode", "delivery-limit", "queue-master-locator",
            "target-group-size",
        ],
    ]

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

    static func knows(_ key: Name) -> Bool { keys.contains(key) || needlessKeys.contains(key) || key.hasPrefix("ha-") }

    /// A definition under that of an operator's policy: of two numbers the lower one counts, and else the operator's value.
    static func joined(_ definition: FieldTable, _ limits: FieldTable) -> FieldTable {
        limits.fields.reduce(into: definition) { joined, limit in
            if let own = joined[limit.name]?.number, let most = limit.value.number, (0..<max(0, most)).contains(own) { return }
            joined[limit.name] = limit.value
        }
    }

    /// Why a policy would not do what it says; nil if it would.
    static func problem(with table: FieldTable) -> String? {
        guard targets.contains(table["apply-to"]?.string ?? "all") else {
            return "apply-to must be one of \(targets.joined(separator: ", "))"
        }
        guard let fields = table["definition"]?.table?.fields, !fields.isEmpty else {
            return "the definition must be an object with keys, such as {\"max-length\": 1000}"
        }
        for field in fields {
            let (name, value) = (field.name, field.value)
            switch name {
            case "message-ttl", "max-length", "max-length-bytes", "delivery-limit", "expires", "consumer-timeout":
                let least = name == "delivery-limit" ? -1 : name == "expires" || name == "consumer-timeout" ? 1 : 0
                if value.number ?? -2 < least { return "\(name) must be a whole number of at least \(least)" }
            case "dead-letter-exchange", "dead-letter-routing-key", "alternate-exchange":
                if value.name == nil { return "\(name) must be a text of at most 255 bytes" }
            case "overflow":
                if value.string.flatMap(QueueSettings.Overflow.init) == nil {
                    return "overflow must be drop-head, reject-publish or reject-publish-dlx"
                }
            case "dead-letter-strategy":
                if value != .text("at-most-once"), value != .text("at-least-once") {
                    return "\(name) must be at-most-once or at-least-once"
                }
            case "max-age": if value.name.flatMap(QueueSettings.age) == nil { return "max-age must be a time such as 7D or 12h" }
            default:
                if !knows(name) {
                    return "Martlet has no '\(name)' in policies; expected \(keys.map(\.description).joined(separator: ", "))"
                }
            }
        }
        return nil
    }

    /// `kind` is nil for an exchange.
    func applies(to name: Name, _ kind: QueueSettings.Kind?) -> Bool {
        let own = kind.map { ["queues", $0 == .stream ? "streams" : "\($0)_queues"] } ?? ["exchanges"]
        return (target == "all" || own.contains(target)) && kind.map(fits) ?? true && pattern.matches(name)
    }

    private func fits(_ kind: QueueSettings.Kind) -> Bool {
        !definition.fields.contains {
            Policy.foreignKeys[kind]?.contains($0.name) ?? false || kind != .classic && $0.name.hasPrefix("ha-")
        }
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

    /// For the routing keys of one topic exchange. `{username}` and `{vhost}` in an expression stand for those names.
    init(topics table: FieldTable, of user: Name, in host: Name) {
        for kind in [Kind.write, .read] {
            guard var text = table[Name(kind.rawValue.utf8)]?.string, !text.isEmpty else { continue }
            for (variable, name) in [("{username}", user), ("{vhost}", host)] {
                text = text.replacing(variable, with: "\\Q\(name.description.replacing("\\E", with: "\\E\\\\E\\Q"))\\E")
            }
            patterns[kind] = try? JavaPattern(text, refusesSets: false)
        }
    }

    func allows(_ kind: Kind, _ name: Name) -> Bool { patterns[kind]?.matches(name) ?? false }
}

extension JavaPattern {
    fileprivate func matches(_ name: Name) -> Bool { (try? match(Array(name.description.utf8))) != nil }
}
