// RabbitMQ policies and user permissions. Both select queues and exchanges by an unanchored regular expression.

package import AmqpEncoding
package import Patterns

package struct Policy {
    private static let targets = ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"]

    private static let keys: [ShortString] = [
        "message-ttl", "expires", "max-length", "max-length-bytes", "max-age", "overflow", "dead-letter-exchange",
        "dead-letter-routing-key", "dead-letter-strategy", "delivery-limit", "consumer-timeout", "alternate-exchange",
    ]
    /// Keys that are accepted but have no effect in Martlet.
    private static let ignoredKeys: [ShortString] = [
        "queue-leader-locator", "queue-master-locator", "queue-mode", "queue-version", "target-group-size",
        "max-in-memory-length", "max-in-memory-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes",
    ]
    /// A policy with one of these keys does not apply to that queue type. One with an `ha-` key skips all but classic
    /// queues.
    private static let unsupportedKeys: [QueueSettings.Kind: Set<ShortString>] = [
        .classic: [
            "max-age", "stream-max-segment-size-bytes", "delivery-limit", "dead-letter-strategy",
            "max-in-memory-length", "max-in-memory-bytes", "target-group-size",
        ],
        .quorum: ["max-age", "stream-max-segment-size-bytes", "queue-mode", "queue-master-locator"],
        .stream: [
            "expires", "message-ttl", "dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy",
            "max-length", "max-in-memory-length", "max-in-memory-bytes", "overflow", "queue-mode", "delivery-limit",
            "queue-master-locator", "target-group-size",
        ],
    ]

    private let pattern: JavaPattern
    private let target: String
    /// Only the matching policy with the highest priority applies.
    let priority: Int
    /// The policy's keys and values. Keys are argument names without the `x-` prefix.
    let definition: FieldTable

    package init(_ table: FieldTable) throws(PatternError) {
        pattern = try JavaPattern(table["pattern"]?.string ?? "", rejectsSetOperations: false)
        target = table["apply-to"]?.string ?? "all"
        priority = table["priority"]?.number ?? 0
        definition = table["definition"]?.table ?? [:]
    }

    package static func isKnownKey(_ key: ShortString) -> Bool {
        keys.contains(key) || ignoredKeys.contains(key) || key.hasPrefix("ha-")
    }

    /// Merges an operator policy into a definition. Of two non-negative numbers the lower wins; otherwise the
    /// operator's value does.
    static func merged(_ definition: FieldTable, limits: FieldTable) -> FieldTable {
        limits.fields.reduce(into: definition) { merged, limit in
            if let current = merged[limit.name]?.number, let maximum = limit.value.number,
                (0..<max(0, maximum)).contains(current)
            {
                return
            }
            merged[limit.name] = limit.value
        }
    }

    /// Returns why the policy is invalid, or nil if it is valid.
    package static func validationError(with table: FieldTable) -> String? {
        guard targets.contains(table["apply-to"]?.string ?? "all") else {
            return "apply-to must be one of \(targets.joined(separator: ", "))"
        }
        guard let fields = table["definition"]?.table?.fields, !fields.isEmpty else {
            return "the definition must be a non-empty object, such as {\"max-length\": 1000}"
        }
        for field in fields {
            let name = field.name
            let value = field.value
            switch name {
            case "message-ttl", "max-length", "max-length-bytes", "delivery-limit", "expires", "consumer-timeout":
                let minimum = name == "delivery-limit" ? -1 : name == "expires" || name == "consumer-timeout" ? 1 : 0
                if value.number ?? -2 < minimum { return "\(name) must be an integer of at least \(minimum)" }
            case "dead-letter-exchange", "dead-letter-routing-key", "alternate-exchange":
                if value.shortString == nil { return "\(name) must be a string of at most 255 bytes" }
            case "overflow":
                if value.string.flatMap(QueueSettings.Overflow.init) == nil {
                    return "overflow must be drop-head, reject-publish or reject-publish-dlx"
                }
            case "dead-letter-strategy":
                if value != .text("at-most-once"), value != .text("at-least-once") {
                    return "\(name) must be at-most-once or at-least-once"
                }
            case "max-age":
                if value.shortString.flatMap(QueueSettings.parseMaxAge) == nil {
                    return "max-age must be a duration such as 7D or 12h"
                }
            default:
                if !isKnownKey(name) {
                    return
                        """
                        unsupported policy key '\(name)'; expected one of \
                        \(keys.map(\.description).joined(separator: ", "))
                        """
                }
            }
        }
        return nil
    }

    /// `kind` is nil for an exchange.
    func applies(to name: ShortString, kind: QueueSettings.Kind?) -> Bool {
        isTarget(kind) && pattern.matches(name) && kind.map(supports) ?? true
    }

    private func isTarget(_ kind: QueueSettings.Kind?) -> Bool {
        switch target {
        case "all": true
        case "queues": kind != nil
        case "classic_queues": kind == .classic
        case "quorum_queues": kind == .quorum
        case "streams": kind == .stream
        case "exchanges": kind == nil
        default: false
        }
    }

    private func supports(_ kind: QueueSettings.Kind) -> Bool {
        !definition.fields.contains {
            Policy.unsupportedKeys[kind]?.contains($0.name) ?? false || kind != .classic && $0.name.hasPrefix("ha-")
        }
    }
}

/// A user's permissions in a virtual host.
package struct Permissions {
    package enum Kind: String, CaseIterable {
        case configure, write, read
    }

    /// Empty patterns match nothing and are omitted.
    private var patterns: [Kind: JavaPattern] = [:]

    package init(_ table: FieldTable) throws(PatternError) {
        for kind in Kind.allCases {
            guard let text = table[ShortString(kind.rawValue.utf8)]?.string, !text.isEmpty else { continue }
            patterns[kind] = try JavaPattern(text, rejectsSetOperations: false)
        }
    }

    /// Parses the routing key permissions for one topic exchange, expanding `{username}` and `{vhost}` in the patterns.
    init(topics table: FieldTable, of user: ShortString, in host: ShortString) {
        for kind in [Kind.write, .read] {
            guard var text = table[ShortString(kind.rawValue.utf8)]?.string, !text.isEmpty else { continue }
            for (variable, name) in [("{username}", user), ("{vhost}", host)] {
                text = text.replacing(variable, with: "\\Q\(name.description.replacing("\\E", with: "\\E\\\\E\\Q"))\\E")
            }
            patterns[kind] = try? JavaPattern(text, rejectsSetOperations: false)
        }
    }

    func allows(_ kind: Kind, name: ShortString) -> Bool { patterns[kind]?.matches(name) ?? false }
}

extension JavaPattern {
    fileprivate func matches(_ name: ShortString) -> Bool { (try? match(Array(name.description.utf8))) != nil }
}
