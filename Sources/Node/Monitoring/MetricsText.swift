// Renders metrics in Prometheus text format 0.0.4 or OpenMetrics 1.0.

package enum MetricsText {
    package enum Format: Sendable {
        case prometheus, openMetrics

        package var contentType: String {
            switch self {
            case .prometheus: "text/plain; version=0.0.4; charset=utf-8"
            case .openMetrics: "application/openmetrics-text; version=1.0.0; charset=utf-8"
            }
        }

        /// Negotiates the format from an Accept header. OpenMetrics is used only if the client prefers it.
        package init(accept: String?) {
            var best: (format: Format, quality: Double)?
            for entry in (accept ?? "").lowercased().split(separator: ",") {
                let parts = entry.split(separator: ";").map { $0.filter { !$0.isWhitespace } }
                let version = parts.first { $0.hasPrefix("version=") }?.dropFirst(8)
                let quality = parts.first { $0.hasPrefix("q=") }.flatMap { Double($0.dropFirst(2)) } ?? 1
                let format: Format
                switch parts.first {
                case "application/openmetrics-text" where version == nil || version == "1.0.0": format = .openMetrics
                case "text/plain": format = .prometheus
                default: continue
                }
                if quality > best?.quality ?? 0 { best = (format, quality) }
            }
            self = best?.format ?? .prometheus
        }
    }

    package static func render(_ families: [MetricFamily], format: Format) -> String {
        var text = ""
        text.reserveCapacity(families.reduce(0) { $0 + $1.samples.count } * 96)
        for family in families {
            // OpenMetrics omits `_total` from a counter's family name but requires it on the samples.
            let isCounter = format == .openMetrics && family.kind == .counter
            let dropsTotalSuffix = isCounter && family.name.hasSuffix("_total")
            let name = dropsTotalSuffix ? String(family.name.dropLast("_total".count)) : family.name
            let kind = isCounter && !dropsTotalSuffix ? "unknown" : family.kind.rawValue
            text += "# HELP \(name) \(family.help)\n# TYPE \(name) \(kind)\n"
            let nameAndBrace = family.name + "{"
            for sample in family.samples {
                if sample.suffix.isEmpty, !sample.labels.isEmpty {
                    text += nameAndBrace
                } else {
                    text += family.name
                    text += sample.suffix
                    if !sample.labels.isEmpty { text += "{" }
                }
                text += sample.labels
                text += sample.labels.isEmpty ? " " : "} "
                text += sample.value
                text += "\n"
            }
        }
        if format == .openMetrics { text += "# EOF\n" }
        return text
    }
}
