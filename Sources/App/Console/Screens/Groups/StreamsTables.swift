// The task and topology tables shown on a streams group's page.

import AdminClient
import Basics
import ClientCore

enum StreamsTables {
    /// Empty unless the group is a streams group.
    static func sections(_ group: DescribedGroup, query: Query) -> Html {
        guard group.type == "streams" else { return .none }
        return "<h2>Tasks</h2>\(tasks(group, query: query).html)<h2>Topology</h2>\(topology(group, query: query).html)"
    }

    private static func tasks(_ group: DescribedGroup, query: Query) -> Table {
        var table = Table(
            "Tasks",
            columns: [
                .text("Client"), .text("Process"), .text("Active"), .text("Standby"),
                .text("Active after the rebalance"),
            ])
        table.emptyMessage = "The group has no members."
        table.fill(
            group.members.compactMap { member in member.streams.map { (member.clientId, $0) } }, query: query,
            page: "tasks"
        ) {
            client, tasks in
            [
                "\(client)", "<span class=\"data\">\(tasks.endpoint ?? tasks.process)</span>",
                names(tasks.current.active), names(tasks.current.standby + tasks.current.warmup),
                tasks.target.active == tasks.current.active ? "unchanged" : names(tasks.target.active),
            ]
        }
        return table
    }

    private static func topology(_ group: DescribedGroup, query: Query) -> Table {
        var table = Table(
            "Topology",
            columns: [.text("Subtopology"), .text("Source topics"), .text("Repartition topics"), .text("Changelogs")])
        table.emptyMessage = "The topology has no subtopologies."
        table.fill(group.subtopologies, query: query, page: "topology") {
            ["\($0.id)", links($0.sourceTopics), links($0.sinkTopics), links($0.changelogs)]
        }
        return table
    }

    private static func names(_ tasks: [String]) -> Html {
        let more = tasks.count > 50 ? " and \(DisplayFormat.count(tasks.count - 50)) more" : ""
        return tasks.isEmpty ? "–" : "\(tasks.prefix(50).joined(separator: " "))\(more)"
    }

    private static func links(_ topics: [String]) -> Html {
        topics.isEmpty
            ? "–"
            : topics.map { topic -> Html in "<a href=\"topic?name=\(query: topic)\">\(topic)</a>" }.joined(by: ", ")
    }
}
