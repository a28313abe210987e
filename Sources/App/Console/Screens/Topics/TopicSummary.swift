// The summary at the top of a topic's page: size, growth and retention.

import Basics
import ClientCore

enum TopicSummary {
    static func html(_ topic: TopicInfo, userSession: UserSession) -> Html {
        let statistics = TopicPageStatistics.all([topic], userSession: userSession)[topic.name]
        let size = TopicPageStatistics.sizes([topic], userSession: userSession)[topic.name]
        // Ignore errors, so that a user without access to the settings still sees the rest.
        let settings: [ConfigEntry]? = try? userSession.perform {
            $0.describeConfigs(.topic(topic.name), completion: $1)
        }
        let values = Dictionary((settings ?? []).map { ($0.name, $0.value ?? "") }) { first, _ in first }
        var details: [(name: String, value: Html)] = []
        if let statistics {
            details += [
                ("Records", "\(DisplayFormat.count(statistics.records))"),
                ("Last minute", statistics.recordsInLastMinute.map { "\(DisplayFormat.count($0))" } ?? "–"),
                ("Last record", statistics.latestTimestamp.map { DisplayFormat.time($0) } ?? "–"),
            ]
        }
        if let size { details.append(("Size", "\(DisplayFormat.bytes(size))")) }
        if let retentionSummary = retentionSummary(values) { details.append(("Retention", "\(retentionSummary)")) }
        return Layout.definitionList(details + [("Partitions", "\(topic.partitions.count)")])
    }

    /// Describes the topic's retention and compaction policy.
    private static func retentionSummary(_ settings: [String: String]) -> String? {
        guard let policy = settings["cleanup.policy"], let time = settings["retention.ms"].flatMap({ Int64($0) }) else {
            return nil
        }
        let compactionText = policy.contains("compact") ? "compacted" : ""
        guard policy.contains("delete") else { return compactionText.isEmpty ? "unlimited" : compactionText }
        let bytes = settings["retention.bytes"].flatMap { Int64($0) }.flatMap { $0 < 0 ? nil : $0 }
        let limits = [
            time < 0 ? nil : DisplayFormat.span(.milliseconds(time)),
            bytes.map { "\(DisplayFormat.bytes($0)) per partition" },
        ]
        let text = limits.compactMap(\.self).joined(separator: ", at most ")
        return [compactionText, text.isEmpty ? "unlimited" : text].filter { !$0.isEmpty }.joined(separator: ", ")
    }
}
