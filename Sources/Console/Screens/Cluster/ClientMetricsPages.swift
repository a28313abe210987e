// The metrics that clients push (KIP-714): the last values of each client, and which metrics they are asked for.

import AdminClient
import Basics
import Client
import Environment
import Reactor

enum ClientMetricsPages {
    /// Common to all names that clients have.
    private static let prefix = "org.apache.kafka."

    static func list(_ visit: Visit) throws -> Reply {
        if let form = visit.form { return try change(form, visit.person) }
        let subscriptions: [MetricSubscription] = try visit.person.ask { $0.listSubscriptions(completion: $1) }
        let clients: [PushingClient] = try visit.person.ask { $0.listPushingClients(completion: $1) }
        let body: Html = """
            <p>Clients measure how long their requests take, and how long records wait in them. They send these metrics to a broker that asks.</p>
            \(clientTable(clients, isAsked: !subscriptions.isEmpty, visit.query).html)
            <h2>What clients are asked for</h2>
            \(subscriptionTable(subscriptions, visit).html)
            <h3>Ask for metrics</h3>
            \(creation(visit.person, isFirst: subscriptions.isEmpty))
            """
        return ClientTabs.page(.metrics, body)
    }

    private static func clientTable(_ clients: [PushingClient], isAsked: Bool, _ query: Query) -> Table {
        var table = Table(
            "Clients with metrics",
            [.text("Client"), .text("Software"), .text("Address"), .number("Broker"), .text("Last metrics")])
        table.empty =
            isAsked
            ? "No client has sent metrics yet. Clients learn that they are asked when they connect."
            : "Clients are not asked for metrics."
        table.fill(clients.sorted { ($0.clientId, $0.instance) < ($1.clientId, $1.instance) }, query) { client in
            let address: Html = "client?broker=\(client.broker.rawValue)&amp;instance=\(query: client.instance)"
            return [
                "<a href=\"\(address)\">\(client.clientId.isEmpty ? client.instance : client.clientId)</a>", "\(client.software)",
                "\(client.address)", "\(client.broker.rawValue)",
                client.pushedAt.map { Figures.time($0) } ?? "<span class=\"off\">none yet</span>",
            ]
        }
        return table
    }

    // MARK: One client

    static func show(_ visit: Visit) throws -> Reply {
        guard let broker = Int32(visit.query["broker"]), !visit.query["instance"].isEmpty else {
            throw Problem("The address of this page lacks the broker or the instance.", status: 404)
        }
        let instance = visit.query["instance"]
        let found: PushingClient? = try visit.person.ask { $0.pushingClient(instance, at: NodeId(broker), completion: $1) }
        guard let client = found else {
            throw Problem("The broker does not know this client any more: its connection has ended.", status: 404)
        }
        let word = visit.query["q"].lowercased()
        let shown = client.metrics.filter { word.isEmpty || "\($0.name) \($0.labels)".lowercased().contains(word) }
        var table = Table("Metrics", [.text("Metric"), .text("Of"), .number("Value")])
        table.empty = client.pushedAt == nil ? "The client has sent no metrics yet." : "No metric has “\(word)” in its name."
        table.fill(shown, visit.query, size: 200) { metric in
            let name = metric.name.hasPrefix(prefix) ? String(metric.name.dropFirst(prefix.count)) : metric.name
            return ["\(name)", "\(metric.labels)", "\(Figures.exact(metric.value))"]
        }
        let body: Html = """
            \(Layout.path(("Clients", "clients"), ("Metrics", "client-metrics")))
            <div class="title"><h1>\(client.clientId.isEmpty ? instance : client.clientId)</h1></div>
            \(Layout.facts([
                ("Software", "\(client.software)"), ("Address", "\(client.address)"),
                ("Last metrics", client.pushedAt.map { Figures.time($0) } ?? "–"),
                ("Sent every", "\(TimeExpression.text(client.interval))"),
                ("Instance", "<span class=\"data\">\(client.instance)</span>"),
            ]))
            \(Field.search("Find a metric", visit.query, more: hidden(visit.query)))
            \(table.html)
            <p class="hint">Totals count since the metrics before these. Only the last values are kept.</p>
            """
        return .page(Page(title: "Metrics of \(client.clientId)", section: .clients, body: body, isLive: true))
    }

    private static func hidden(_ query: Query) -> Html {
        Field.hidden("broker", query["broker"]) + Field.hidden("instance", query["instance"])
    }

    // MARK: Subscriptions

    private static func subscriptionTable(_ subscriptions: [MetricSubscription], _ visit: Visit) -> Table {
        var table = Table("Subscriptions", [.text("Name"), .text("Metrics"), .number("Every"), .text("Clients"), .text("")])
        table.empty = "There are no subscriptions, so clients push no metrics."
        table.fill(subscriptions, visit.query, page: "asked") { subscription in
            [
                "\(subscription.name)", "\(subscription.metrics == "*" ? "all" : subscription.metrics)",
                "\(TimeExpression.text(subscription.interval))", "\(subscription.match.isEmpty ? "all" : subscription.match)",
                ActionButton(
                    title: "Delete", action: "delete", fields: [("name", subscription.name)], meaning: "Delete \(subscription.name)"
                ).html(for: visit.person),
            ]
        }
        return table
    }

    private static func creation(_ person: Person, isFirst: Bool) -> Html {
        """
        <form class="search" method="post">\(Layout.token(person))
        \(Field(title: "Name", name: "name", value: isFirst ? "all-clients" : "", more: " required").html)
        \(Field(title: "Metrics that begin with", name: "metrics", example: "all").html)
        \(Field(title: "Every", name: "interval", value: "1m", example: "such as 30s, 5m", more: " required").html)
        \(Field(title: "Only clients", name: "match", example: "client_id=shop-.*").html)
        <div class="actions"><button name="action" value="set">Ask clients</button></div>
        </form>
        """
    }

    private static func change(_ form: Query, _ person: Person) throws -> Reply {
        let name = form["name"]
        guard !name.isEmpty else { throw Problem("Name the subscription. Nothing was changed.") }
        guard form["action"] == "set" else {
            try person.ask { $0.deleteSubscription(name, completion: $1) }
            return .redirect("client-metrics")
        }
        guard let interval = TimeExpression.duration(form["interval"]) else {
            throw Problem("Write a time with its unit, such as 30s or 5m. Nothing was changed.")
        }
        let subscription = MetricSubscription(
            name: name, metrics: form["metrics"].isEmpty ? "*" : form["metrics"], interval: interval, match: form["match"])
        try person.ask { $0.setSubscription(subscription, completion: $1) }
        return .redirect("client-metrics")
    }
}
