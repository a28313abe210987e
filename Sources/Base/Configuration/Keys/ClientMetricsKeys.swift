// The settings of a client metrics subscription (KIP-714).

package enum ClientMetricsKeys {
    package static let metrics = Setting<[String]>(
        "metrics", default: "", mode: .clusterWide,
        summary: "The name prefixes of the metrics that clients push; * means all, and an empty value means none.")
    package static let intervalMs = Setting<Int>(
        "interval.ms", default: "300000", range: .between(100, 3_600_000), mode: .clusterWide,
        summary: "How often clients push metrics.")
    package static let match = Setting<[String]>(
        "match", default: "", range: .clients, mode: .clusterWide,
        summary: """
            Patterns that select the subscription's clients, such as client_id=shop-.*; an empty value matches \
            all clients.
            """)

    static let all: [ConfigurationKey] = [
        metrics.key, intervalMs.key, match.key,
    ]
}

/// An entry of the setting `match` (KIP-714): an expression that an attribute of the client must match, such as
/// `client_id=shop-.*`.
package struct ClientMatch: Hashable, Sendable {
    package enum Attribute: String, CaseIterable, Sendable {
        case instance = "client_instance_id"
        case clientId = "client_id"
        case softwareName = "client_software_name"
        case softwareVersion = "client_software_version"
        case sourceAddress = "client_source_address"
        case sourcePort = "client_source_port"
    }

    package var attribute: Attribute
    package var expression: String

    /// Nil if `text` names no attribute, or has more than one equals sign.
    package init?(_ text: String) {
        let parts = text.split(separator: "=", omittingEmptySubsequences: false).map { trimmed($0) }
        guard parts.count == 2, let attribute = Attribute(rawValue: parts[0]), !parts[1].isEmpty else { return nil }
        self.attribute = attribute
        expression = parts[1]
    }
}
