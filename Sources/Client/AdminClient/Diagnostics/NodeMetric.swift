// Parses a broker's Prometheus-style metrics into names, labels and values.

package import Basics
package import ClientCore

/// A broker metric with its labels, such as `martlet_folder_full{folder="/data"}`.
package struct NodeMetric {
    package var node: NodeId
    package var name: String
    package var labels: [String: String] = [:]
    package var value: Double

    package init(_ node: NodeId, entry: ConfigEntry) {
        self.init(node, series: entry.name, value: entry.value.flatMap { Double($0) } ?? 0)
    }

    /// `series` is the name with its labels.
    package init(_ node: NodeId, series: String, value: Double) {
        self.node = node
        self.value = value
        guard let brace = series.firstIndex(of: "{") else {
            name = series
            return
        }
        name = String(series[..<brace])
        labels = NodeMetric.labels(series[series.index(after: brace)...].dropLast())
    }

    /// Parses labels such as `group="a",topic="b"`. Quotes, backslashes and newlines in values are backslash-escaped.
    package static func labels(_ text: some StringProtocol) -> [String: String] {
        var labels: [String: String] = [:]
        var rest = String(text).unicodeScalars[...]
        while let equals = rest.firstIndex(of: "=") {
            let key = String(rest[..<equals])
            rest = rest[equals...].dropFirst(2)
            var value = String.UnicodeScalarView()
            while let next = rest.popFirst(), next != "\"" {
                guard next == "\\", let escaped = rest.popFirst() else {
                    value.append(next)
                    continue
                }
                value.append(escaped == "n" ? "\n" : escaped)
            }
            labels[key] = String(value)
            // Skip the comma.
            _ = rest.popFirst()
        }
        return labels
    }
}
