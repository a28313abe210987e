// The queues of all virtual hosts, with their messages in the words of RabbitMQ's first page. The broker sorts and cuts the list.

import AdminClient
import Client

enum QueueList {
    /// The columns with numbers: their titles, their names in the address, and their fields in the API.
    private static let measures: [(title: String, key: String, field: String)] = [
        ("Ready", "ready", "messages_ready"), ("Unacked", "unacked", "messages_unacknowledged"),
        ("Total", "total", "messages"), ("Consumers", "consumers", "consumers"),
        ("In", "in", "message_stats.publish_details.rate"), ("Deliver", "deliver", "message_stats.deliver_get_details.rate"),
        ("Ack", "ack", "message_stats.ack_details.rate"),
    ]

    static func show(_ visit: Visit) throws -> Reply {
        let hosts: HostChoice
        do {
            hosts = try HostChoice(visit)
        } catch ClientError.refused where visit.person.hasKafkaAccess, is Problem where visit.person.hasKafkaAccess {
            return try QueueTopicList.show(visit)
        }
        let query = visit.query
        let sorting = measures.first { $0.key == query["sort"] }
        let order = [("name", query["q"]), ("sort", sorting?.field ?? "name"), ("sort_reverse", "\(sorting != nil)")]
        let list = try ApiList(["queues"] + hosts.path, visit, choice: order)
        let overview = try visit.person.api(.get, ["overview"])
        var table = table(list, hosts, sortedBy: sorting?.key ?? "", visit)
        table.empty =
            query["q"].isEmpty
            ? "There are no queues. A client of AMQP declares one, or martlet queue create."
            : "No queue has “\(query["q"])” in its name."
        let totals = overview["object_totals"]
        let clients: [(name: String, value: Html)] = [
            ("Consumers", totals["consumers"].count), ("Connections", totals["connections"].count),
        ]
        let body: Html = """
            \(Layout.facts(counts(overview["queue_totals"]) + rates(overview) + clients))
            \(Field.search("Find a queue", query, more: hosts.menu + (sorting.map { Field.hidden("sort", $0.key) } ?? .none)))
            <p class="count" role="status">\(Figures.count(list.count, "queue"))</p>
            <div class="dense">\(table.html)</div>
            \(Layout.commands(["martlet", "queue", "list"] + hosts.option))
            """
        return AmqpTabs.queues.page(body)
    }

    /// Of a queue, or of all.
    static func counts(_ object: ApiObject) -> [(name: String, value: Html)] {
        [
            ("Ready", object["messages_ready"].count), ("Unacked", object["messages_unacknowledged"].count),
            ("Total", object["messages"].count),
        ]
    }

    /// Of a queue, or of all.
    static func rates(_ object: ApiObject) -> [(name: String, value: Html)] {
        [("In", object.rate(of: "publish")), ("Deliver", object.rate(of: "deliver_get")), ("Ack", object.rate(of: "ack"))]
    }

    private static func table(_ list: ApiList, _ hosts: HostChoice, sortedBy sorting: String, _ visit: Visit) -> Table {
        func column(_ title: String, _ key: String) -> Table.Column {
            let order: Table.Column.Order? = key != sorting ? nil : key.isEmpty ? .ascending : .descending
            return Table.Column(
                title: title, isNumber: !key.isEmpty, sortedBy: visit.query.with(("page", ""), ("sort", key)), order: order)
        }
        var columns = [column("Queue", "")] + hosts.columns + [.text("Type")]
        columns += measures.map { column($0.title, $0.key) } + [.number("Delayed"), .number("Dead letters"), .text("Log")]
        var table = Table("Queues", columns)
        let reports = QueueReport.all(behind: list.items, visit.person)
        list.fill(&table) { queue in
            let (place, report) = (AmqpPlace(.queue, queue["name"].text, in: queue["vhost"].text), reports[queue["topic"].text])
            var cells = [place.link + (queue["state"].text == "down" ? " " + Layout.mark(.bad, "down") : .none)]
            cells += hosts.cells(queue) + ["\(queue["type"].text)"]
            cells += counts(queue).map(\.value) + [queue["consumers"].count] + rates(queue).map(\.value)
            return cells + [report?.delayed ?? "–", report?.deadLetters ?? "–", log(of: queue)]
        }
        return table
    }

    /// The ways to the topic and the share group. A temporary queue has neither, and a stream no group.
    static func log(of queue: ApiObject) -> Html {
        let topic = queue["topic"].text
        guard !topic.isEmpty else { return "<span class=\"off\">in memory</span>" }
        let link: Html = "<a href=\"topic?name=\(query: topic)\" aria-label=\"The topic \(topic)\">topic</a>"
        guard queue["type"].text != "stream" else { return link }
        return "\(link),&nbsp;<a href=\"share-group?name=\(query: topic)\" aria-label=\"The share group \(topic)\">group</a>"
    }
}
