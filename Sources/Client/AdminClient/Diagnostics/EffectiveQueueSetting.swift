// Formats the `effective_settings` of a management API queue object for the CLI and the console.

import Basics
package import Bytes

package struct EffectiveQueueSetting: Sendable {
    /// The share group setting that limits deliveries to Kafka consumers if the queue has no limit of its own.
    package static let shareLimitKey = "share.delivery.count.limit"

    package let name: String
    package let value: String
    /// Such as `argument` or `policy`.
    package let source: String

    /// Returns nil if the broker is too old to report effective settings. `shareLimit` is the value of
    /// `shareLimitKey`, if the user may read it.
    package static func all(of queue: Json, shareLimit: String?) -> [Self]? {
        guard case .members(let entries) = queue["effective_settings"] else { return nil }
        let settings = entries.map {
            Self(
                name: $0.name.replacing("_", with: " "), value: text(of: $0.value["value"] ?? .null, name: $0.name),
                source: $0.value["source"]?.text ?? "unknown")
        }
        guard queue["type"]?.text != "stream", !entries.contains(where: { $0.name == "max_deliveries" }) else {
            return settings
        }
        let limit =
            queue["topic"]?.text == nil
            ? "no limit" : "AMQP: no limit; Kafka: \(shareLimit ?? "the share group default")"
        return [Self(name: "max deliveries", value: limit, source: "default")] + settings
    }

    private static func text(of value: Json, name: String) -> String {
        let text = value.text ?? value.encoded
        switch name {
        case "max_deliveries" where value.integer == -1: return "no limit"
        case "message_ttl": return "\(text) ms"
        case "dead_letter_exchange" where text.isEmpty: return "amq.default"
        default: return text
        }
    }
}
