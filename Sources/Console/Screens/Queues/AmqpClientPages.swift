// The connections and channels of AMQP, and the end of a connection.

import AdminClient
import Basics
import Client

enum AmqpClientPages {
    private static let connectionFields = [
        "name", "user_provided_name", "user", "vhost", "node", "state", "ssl", "channels", "connected_at", "peer_host",
        "peer_port", "client_properties.product", "client_properties.version",
    ]

    static func connections(_ visit: Visit) throws -> Reply {
        if let form = visit.form {
            try visit.person.api(.delete, ["connections", form["connection"]], query: [("reason", "Closed in the console")])
            return .redirect("?\(visit.query.text)")
        }
        let all = try visit.person.api(.get, ["connections"], query: [("columns", connectionFields.joined(separator: ","))]).items
        let found = matching(all, visit.query, in: ["name", "user_provided_name", "user", "vhost"])
        var table = Table(
            "Connections",
            [
                .text("Connection"), .text("Software"), .text("User"), .text("Virtual host"), .text("Broker"), .number("Channels"),
                .text("Since (UTC)"), .text("State"), .text(""),
            ])
        table.empty = all.isEmpty ? "No client of AMQP is connected." : "No connection has “\(visit.query["q"])”."
        table.fill(found, visit.query) { row($0, visit.person) }
        let body: Html = """
            \(Field.search("Find a name, user or address", visit.query))
            <p class="count" role="status">\(Figures.count(found.count, "connection"))</p>
            <div class="dense">\(table.html)</div>
            \(Layout.commands(["martlet", "amqp", "connections"]))
            """
        return AmqpTabs.connections.page(body)
    }

    private static func row(_ connection: ApiObject, _ person: Person) -> [Html] {
        let (name, own, software) = (
            connection["name"].text, connection["user_provided_name"].text, connection["client_properties"]
        )
        let address = "\(connection["peer_host"].text):\(connection["peer_port"].text)"
        let close = ActionButton(
            title: "Close", fields: [("connection", name)],
            meaning: "Close the connection \(own.isEmpty ? "" : own + " ")from \(address)")
        let link: Html = "<a class=\"name\" href=\"amqp-channels?connection=\(query: name)\">\(own.isEmpty ? address : own)</a>"
        let state = Layout.mark(connection["state"].text == "running" ? .good : .warning, connection["state"].text)
        return [
            own.isEmpty ? link : "\(link)<br><span class=\"off\">\(address)</span>",
            "<span class=\"name\">\(software["product"].text) \(software["version"].text)</span>", "\(connection["user"].text)",
            "\(connection["vhost"].text)",
            connection["node"].broker, connection["channels"].count,
            Figures.time(Timestamp(milliseconds: Int64(connection["connected_at"].number)), withZone: false),
            connection["ssl"].isTrue ? "\(state) \(Layout.mark(.note, "TLS"))" : state, close.html(for: person),
        ]
    }

    /// Those of one connection, or all.
    static func channels(_ visit: Visit) throws -> Reply {
        let connection = visit.query["connection"]
        let all = try visit.person.api(.get, connection.isEmpty ? ["channels"] : ["connections", connection, "channels"]).items
        let found = matching(all, visit.query, in: ["name", "user", "vhost"])
        var table = Table(
            "Channels",
            [
                .text("Channel"), .text("User"), .text("Virtual host"), .text("Mode"), .number("Consumers"), .number("Prefetch"),
                .number("Unacked"), .number("Unconfirmed"), .number("In"), .number("Deliver"), .text("State"),
            ])
        table.empty = all.isEmpty ? "No channel is open." : "No channel has “\(visit.query["q"])”."
        table.fill(found, visit.query, row: row(ofChannel:))
        let one: Html = "<p>Those of the connection \(connection). <a href=\"amqp-channels\">All channels</a></p>"
        let body: Html = """
            \(connection.isEmpty ? Field.search("Find a user or address", visit.query) : one)
            <p class="count" role="status">\(Figures.count(found.count, "channel"))</p>
            <div class="dense">\(table.html)</div>
            \(Layout.commands(["martlet", "amqp", "channels"]))
            """
        return AmqpTabs.channels.page(body)
    }

    private static func row(ofChannel channel: ApiObject) -> [Html] {
        let (connection, shared) = (channel["connection_details"], channel["global_prefetch_count"])
        let address = "\(connection["peer_host"].text):\(connection["peer_port"].text)"
        let mode = channel["confirm"].isTrue ? "confirm" : channel["transactional"].isTrue ? "transactional" : "–"
        return [
            "<a href=\"amqp-connections?q=\(query: connection["name"].text)\">\(address)</a>&nbsp;(\(channel["number"].number))",
            "\(channel["user"].text)", "\(channel["vhost"].text)", "\(mode)", channel["consumer_count"].count,
            channel["prefetch_count"].limit + (shared.number > 0 ? ", \(shared.count) for all" : .none),
            channel["messages_unacknowledged"].count, channel["messages_unconfirmed"].count, channel.rate(of: "publish"),
            channel.rate(of: "deliver_get"),
            Layout.mark(channel["state"].text == "running" ? .good : .warning, channel["state"].text),
        ]
    }

    private static func matching(_ all: [ApiObject], _ query: Query, in fields: [String]) -> [ApiObject] {
        let word = query["q"].lowercased()
        return all.filter { client in word.isEmpty || fields.contains { client[$0].text.lowercased().contains(word) } }
    }
}
