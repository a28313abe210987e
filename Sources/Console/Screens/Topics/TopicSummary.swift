// The figures at the head of a topic: how much there is, how fast it grows, and how long it stays.

import Basics
import Client

enum TopicSummary {
    static func html(_ topic: TopicInfo, _ person: Person) -> Html {
        let figures = TopicFigures.all([topic], person)[topic.name]
        let size = TopicFigures.sizes([topic], person)[topic.name]
        // Whoever must not see the settings sees the rest.
        let settings: [ConfigEntry]? = try? person.ask { $0.describeConfigs(.topic(topic.name), completion: $1) }
        let values = Dictionary((settings ?? []).map { ($0.name, $0.value ?? "") }) { first, _ in first }
        var facts: [(name: String, value: Html)] = []
        if let figures {
            facts += [
                ("Records", "\(Figures.count(figures.records))"),
                ("Last minute", figures.recent.map { "\(Figures.count($0))" } ?? "–"),
                ("Last record", figures.last.map { Figures.time($0) } ?? "–"),
            ]
        }
        if let size { facts.append(("Size", "\(Figures.bytes(size))")) }
        if let kept = kept(values) { facts.append(("Kept", "\(kept)")) }
        return Layout.facts(facts + [("Partitions", "\(topic.partitions.count)")])
    }

    /// Which records stay, and for how long.
    private static func kept(_ settings: [String: String]) -> String? {
        guard let policy = settings["cleanup.policy"], let time = settings["retention.ms"].flatMap({ Int64($0) }) else {
            return nil
        }
        let newest = policy.contains("compact") ? "the newest of each key" : ""
        guard policy.contains("delete") else { return newest.isEmpty ? "for ever" : newest }
        let bytes = settings["retention.bytes"].flatMap { Int64($0) }.flatMap { $0 < 0 ? nil : $0 }
        let limits = [time < 0 ? nil : Figures.span(.milliseconds(time)), bytes.map { "\(Figures.bytes($0)) a partition" }]
        let text = limits.compactMap(\.self).joined(separator: ", at most ")
        return [newest, text.isEmpty ? "for ever" : text].filter { !$0.isEmpty }.joined(separator: ", ")
    }
}
