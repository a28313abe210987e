// The list of topics: searched, sorted and cut into pages here, so that it opens as fast with thousands.

import Basics
import Client
import Environment

enum TopicList {
    private enum Sorting: String {
        case name, partitions, size
    }

    static func show(_ visit: Visit) throws -> Reply {
        let query = visit.query
        let all: [TopicInfo] = try visit.person.ask { $0.listTopics(completion: $1) }
        let showsInternal = query.has("internal")
        let word = query["q"].lowercased()
        let found = all.filter { (showsInternal || !$0.isInternal) && (word.isEmpty || $0.name.lowercased().contains(word)) }
        let hidden = all.count { $0.isInternal }
        let match = word.isEmpty ? "" : " with “\(word)” in the name"
        let body: Html = """
            <div class="title"><h1>Topics</h1><a class="button" href="new-topic">New topic</a></div>
            \(searchForm(query, hidden))
            <p class="count" role="status">\(Figures.count(found.count, "topic"))\(match)</p>
            \(table(found, visit).html)
            """
        return .page(Page(title: "Topics", section: .topics, body: body, isLive: true))
    }

    private static func searchForm(_ query: Query, _ hidden: Int) -> Html {
        let sorting = query["sort"].isEmpty ? .none : Field.hidden("sort", query["sort"])
        let box = Field.box("Internal topics (\(hidden))", "internal", isChecked: query.has("internal"))
        return Field.search("Find a topic", query, more: "\(sorting)\(box)")
    }

    private static func table(_ found: [TopicInfo], _ visit: Visit) -> Table {
        let plain = visit.query.with(("page", ""))
        let sorting = Sorting(rawValue: visit.query["sort"]) ?? .name
        func column(_ title: String, _ own: Sorting) -> Table.Column {
            let order: Table.Column.Order? = sorting != own ? nil : own == .name ? .ascending : .descending
            let value = own == .name ? "" : own.rawValue
            return Table.Column(title: title, isNumber: own != .name, sortedBy: plain.with(("sort", value)), order: order)
        }
        var table = Table(
            "Topics",
            [
                column("Topic", .name), column("Partitions", .partitions), .number("Replicas"), .number("Records"),
                .number("Last minute"), .text("Last record (UTC)"), column("Size", .size),
            ])
        // Only a list in the order of sizes needs those of all topics.
        var sizes = sorting == .size ? TopicFigures.sizes(found, visit.person) : [:]
        var ordered = found
        switch sorting {
        case .name: break
        case .partitions: ordered.sort { ($1.partitions.count, $0.name) < ($0.partitions.count, $1.name) }
        case .size: ordered.sort { (sizes[$1.name] ?? 0, $0.name) < (sizes[$0.name] ?? 0, $1.name) }
        }
        let shown = Array(ordered[Paging(ordered.count, visit.query).range])
        if sorting != .size { sizes = TopicFigures.sizes(shown, visit.person) }
        let figures = TopicFigures.all(shown, visit.person)
        table.fill(ordered, visit.query) { topic in
            let known = figures[topic.name]
            return [
                "<a href=\"topic?name=\(query: topic.name)\">\(topic.name)</a> \(TopicMarks.html(topic))",
                "\(topic.partitions.count)", "\(topic.partitions.map(\.replicas.count).max() ?? 0)",
                known.map { "\(Figures.count($0.records))" } ?? "–", known?.recent.map { "\(Figures.count($0))" } ?? "–",
                known?.last.map { Figures.time($0, withZone: false) } ?? "–",
                sizes[topic.name].map { "\(Figures.bytes($0))" } ?? "–",
            ]
        }
        table.empty =
            visit.query["q"].isEmpty
            ? "There are no topics yet. <a href=\"new-topic\">Create one</a>." : "No topic has this in its name."
        return table
    }
}

/// Words that stand beside a topic which needs somebody.
enum TopicMarks {
    static func html(_ topic: TopicInfo) -> Html {
        let withoutLeader = topic.partitions.count { $0.leader == .none }
        let behind = topic.partitions.count { $0.leader != .none && $0.inSync.count < $0.replicas.count }
        return [
            withoutLeader == 0 ? .none : Layout.mark(.bad, "\(withoutLeader) without a leader"),
            behind == 0 ? .none : Layout.mark(.warning, "\(behind) with replicas behind"),
            topic.isInternal ? Layout.mark(.note, "internal") : .none,
        ].joined(by: " ")
    }
}
