// One queue: its messages, who consumes them, where they come from, and what it was declared with.

import AdminClient
import Client

enum QueuePage {
    static func show(_ visit: Visit) throws -> Reply {
        let place = AmqpPlace(visit)
        if let form = visit.form { return try BindingForms.unbind(form, at: place, visit.person) }
        let queue = try visit.person.api(.get, place.path)
        var figures = QueueList.counts(queue) + QueueList.rates(queue) + [("Redeliver", queue.rate(of: "redeliver"))]
        if let report = QueueReport.all(behind: [queue], visit.person).values.first {
            figures += [("Delayed", report.delayed)] + (report.letterTopic == nil ? [] : [("Dead letters", report.deadLetters)])
        }
        let down = Layout.note(.bad, "<strong>The leader of this queue does not answer.</strong> <a href=\"brokers\">Brokers</a>")
        let body: Html = """
            \(queue["state"].text == "down" ? down : .none)
            \(Layout.facts(figures))
            \(Layout.facts(home(queue)))
            <h2>Consumers</h2>\(consumers(queue, visit.query))
            <h2>Bindings</h2>\(try BindingForms.table(.incoming, of: place, visit))
            <h2>Arguments</h2>\(queue["arguments"].table("Arguments", empty: "The queue was declared without arguments."))
            <h2>Policy</h2>\(policy(queue))
            \(Layout.commands(place.command("describe")))
            """
        return place.page(.summary, queue, body)
    }

    private static func home(_ queue: ApiObject) -> [(name: String, value: Html)] {
        let inSync = queue["online"].items.map(\.text)
        let replicas = queue["members"].items.map { member -> Html in
            member.broker + (inSync.contains(member.text) ? .none : " " + Layout.mark(.warning, "behind"))
        }
        var facts: [(name: String, value: Html)] = [("Virtual host", "\(queue["vhost"].text)"), ("Leader", queue["node"].broker)]
        if !replicas.isEmpty { facts.append(("Replicas", replicas.joined(by: ", "))) }
        return facts + [("Log", QueueList.log(of: queue))]
    }

    private static func consumers(_ queue: ApiObject, _ query: Query) -> Html {
        var table = Table(
            "Consumers",
            [.text("Consumer"), .text("Channel"), .text("User"), .number("Prefetch"), .text("Acknowledges"), .text("State")])
        let details = queue["consumer_details"].items
        let others = queue["consumers"].number - details.count
        table.empty = others > 0 ? "No client of AMQP consumes this queue." : "Nobody consumes this queue."
        table.fill(details, query, page: "consumers") { consumer in
            let channel = consumer["channel_details"]
            let state = consumer["active"].isTrue ? Layout.mark(.good, "active") : Layout.mark(.note, "waits")
            return [
                "<span class=\"name\">\(consumer["consumer_tag"].text)</span>",
                "<a href=\"amqp-channels?connection=\(query: channel["connection_name"].text)\">\(channel["name"].text)</a>",
                "\(channel["user"].text)", consumer["prefetch_count"].limit, consumer["ack_required"].isTrue ? "yes" : "no",
                ([state] + consumer.marks("exclusive")).joined(by: " "),
            ]
        }
        guard others > 0 else { return table.html }
        let group: Html = "<a href=\"share-group?name=\(query: queue["topic"].text)\">its share group</a>"
        return "\(table.html)<p>\(Figures.count(others, "more consumer")): see \(group).</p>"
    }

    private static func policy(_ queue: ApiObject) -> Html {
        let names = [("Policy", queue["policy"].text), ("Operator policy", queue["operator_policy"].text)].filter { !$0.1.isEmpty }
        let values = queue["effective_policy_definition"].table("What the policy sets", empty: "No policy sets anything here.")
        return (names.isEmpty ? .none : Layout.facts(names.map { ($0.0, "\($0.1)") })) + values
    }
}
