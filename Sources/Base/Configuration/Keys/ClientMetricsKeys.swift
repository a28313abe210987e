// The settings of a client metrics subscription (KIP-714).

package enum ClientMetricsKeys {
    package static let metrics = Setting<[String]>(
        "metrics", default: "", mode: .clusterWide,
        summary: "Prefixes of the metrics that clients push; * for all, and none without a value.")
    package static let intervalMs = Setting<Int>(
        "interval.ms", default: "300000", range: .between(100, 3_600_000), mode: .clusterWide,
        summary: "The time between two pushes.")
    package static let match = Setting<[String]>(
        "match", default: "", range: .clients, mode: .clusterWide,
        summary: "Which clients the subscription is for, such as client_id=shop-.*; all without a value.")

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
