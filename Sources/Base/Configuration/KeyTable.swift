// The configuration keys of Kafka 4.4 and their support in Martlet.
//
// The table is text with one key in each line, so that it is easy to read and compare. `ConfigurationKey.parse` parses
// a line; a test checks all lines. The columns are separated by `|`:
//
//     name | type | default | range | mode | support | description
//
//     type     bool int long double string list password; `~` before it allows null
//     default  empty: none (for a required or nullable key); "" : the empty string
//     range    lowest..highest (either may be missing), or a choice a,b,c, or P:B for replicas, or A:N for addresses, D for delays,
//              C=P for clients, START for the start of a share group, or empty
//     mode     r read only at start; b dynamic for each broker; c dynamic for the whole cluster
//     support  works; pointless (Martlet has nothing that the key could tune); later (not supported, only sizes or tunes);
//              refused (not supported, and ignoring it would weaken security or durability)

import Basics

/// The definition of a setting: its type, default, valid range, update mode and support level.
package struct ConfigurationKey: Sendable {
    package enum Kind: String, Sendable {
        case bool, int, long, double, string, list, password
    }

    package enum Mode: String, Sendable {
        case readOnly = "r"
        case perBroker = "b"
        case clusterWide = "c"
    }

    package enum Support: String, Sendable {
        case works, pointless, later, refused
    }

    package enum Range: Hashable, Sendable {
        case any
        case between(Double?, Double?)
        case oneOf([String])
        /// Replicas in the form of `ThrottledReplicas`.
        case replicas
        /// Addresses and host names with a number each, as `ConnectionOverrides` reads them.
        case addresses
        /// Durations, as `parseDelayList` reads them.
        case delays
        /// Entries that `ClientMatch` reads.
        case clients
        /// A value of `ShareStart`.
        case shareStart
    }

    package let name: String
    package let kind: Kind
    package let isNullable: Bool
    /// Nil if the key has no default.
    package let defaultValue: String?
    package let range: Range
    package let mode: Mode
    package let support: Support
    package let summary: String

    /// Parses a line of a table. Returns nil unless it has seven valid columns. It works on bytes, since every start of
    /// the program parses some hundred lines.
    static func parse(_ line: ArraySlice<UInt8>) -> ConfigurationKey? {
        let columns = line.split(separator: UInt8(ascii: "|"), omittingEmptySubsequences: false).map(column)
        guard columns.count == 7 else { return nil }
        let isNullable = columns[1].utf8.first == UInt8(ascii: "~")
        guard let kind = Kind(rawValue: isNullable ? String(columns[1].dropFirst()) : columns[1]),
            let mode = Mode(rawValue: columns[4]), let support = Support(rawValue: columns[5]),
            let range = range(columns[3])
        else { return nil }
        let value: String? = columns[2] == "\"\"" ? "" : columns[2].isEmpty ? nil : columns[2]
        return ConfigurationKey(
            name: columns[0], kind: kind, isNullable: isNullable, defaultValue: value, range: range, mode: mode,
            support: support, summary: columns[6])
    }

    /// The text between the spaces that align the columns.
    private static func column(_ bytes: ArraySlice<UInt8>) -> String {
        let space = UInt8(ascii: " ")
        guard let first = bytes.firstIndex(where: { $0 != space }), let last = bytes.lastIndex(where: { $0 != space })
        else {
            return ""
        }
        return String(decoding: bytes[first...last], as: UTF8.self)
    }

    private static func range(_ text: String) -> Range? {
        if text.isEmpty { return .any }
        if text == "P:B" { return .replicas }
        if text == "A:N" { return .addresses }
        if text == "D" { return .delays }
        if text == "C=P" { return .clients }
        if text == "START" { return .shareStart }
        let bytes = Array(text.utf8)
        let point = UInt8(ascii: ".")
        guard let dots = bytes.indices.dropLast().first(where: { bytes[$0] == point && bytes[$0 + 1] == point }) else {
            return .oneOf(text.split(separator: ",").map(String.init))
        }
        let low = String(decoding: bytes[..<dots], as: UTF8.self)
        let high = String(decoding: bytes[(dots + 2)...], as: UTF8.self)
        if !low.isEmpty, Double(low) == nil { return nil }
        if !high.isEmpty, Double(high) == nil { return nil }
        return .between(Double(low), Double(high))
    }
}

/// Setting definitions, indexed by name.
package struct KeyTable: Sendable {
    package let keys: [ConfigurationKey]
    private let positions: [String: Int]

    init(_ text: String) {
        let lines = Array(text.utf8).split(separator: UInt8(ascii: "\n")).filter { $0.first != UInt8(ascii: "#") }
        keys = lines.map { line in
            guard let key = ConfigurationKey.parse(line) else {
                preconditionFailure("invalid key: \(String(decoding: line, as: UTF8.self))")
            }
            return key
        }
        positions = Dictionary(keys.enumerated().map { ($1.name, $0) }) { first, _ in first }
    }

    package subscript(name: String) -> ConfigurationKey? { positions[name].map { keys[$0] } }

    /// Returns the closest setting name, if any is similar. Ignores case and treats dots, underscores and dashes alike.
    package func suggestion(for name: String) -> String? {
        var name = trimmed(name).lowercased().replacing("_", with: ".").replacing("-", with: ".")
        for prefix in ["kafka.", "cfg."] where name.hasPrefix(prefix) { name.removeFirst(prefix.count) }
        if self[name] != nil { return name }
        let limit = max(2, name.utf8.count / 4)
        let scored = keys.map { (distance: editDistance(name, $0.name, limit: limit), name: $0.name) }
        guard let best = scored.min(by: { $0.distance < $1.distance }), best.distance <= limit else { return nil }
        return best.name
    }

    /// Kafka's internal test settings. As in Kafka, DescribeConfigs returns them only when set.
    package static let internalKeys: Set<String> = [
        "controller.performance.always.log.threshold.ms", "controller.performance.sample.period.ms",
        "group.consumer.regex.refresh.interval.ms", "group.share.dlq.manager.class.name",
        "group.share.initialize.retry.interval.ms", "group.share.persister.class.name",
        "internal.metadata.delete.delay.millis", "internal.metadata.log.segment.bytes",
        "internal.metadata.max.batch.size.in.bytes", "log.initial.task.delay.ms",
        "producer.id.expiration.check.interval.ms",
        "remote.log.index.file.cache.ttl.ms", "remote.log.manager.task.retry.backoff.max.ms",
        "remote.log.manager.task.retry.backoff.ms", "remote.log.manager.task.retry.jitter",
        "server.max.startup.time.ms",
        "share.coordinator.cold.partition.snapshot.interval.ms", "share.coordinator.state.topic.prune.interval.ms",
        "unclean.leader.election.interval.ms", "unstable.api.versions.enable", "unstable.feature.versions.enable",
    ]

    /// Whether `name` could be a plugin setting: it is neither a known setting nor a likely misspelling of one.
    package static func isCustom(_ name: String) -> Bool {
        broker[name] == nil && ObsoleteKey(name: name) == nil
            && !NodeConfiguration.unsupportedPrefixes.contains(where: name.hasPrefix)
            && broker.suggestion(for: name) == nil
    }

    package static let broker = KeyTable(brokerKeys)
    package static let topic = KeyTable(topicKeys)
    package static let group = KeyTable(groupKeys)
    package static let clientMetrics = KeyTable(clientMetricsKeys)
}

/// Trims whitespace, including Unicode spaces pasted from editors and web pages.
func trimmed(_ text: some StringProtocol) -> String {
    let scalars = text.unicodeScalars
    guard let first = scalars.firstIndex(where: { !isBlank($0) }), let last = scalars.lastIndex(where: { !isBlank($0) })
    else {
        return ""
    }
    return String(String.UnicodeScalarView(scalars[first...last]))
}

/// Also true for characters without a width, such as a byte order mark.
private func isBlank(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0x20, 0x09...0x0d: true
    case 0..<0x80: false
    case 0xfeff, 0x200b...0x200f, 0x2060: true
    default: scalar.properties.isWhitespace
    }
}
