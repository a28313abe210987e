// Who is connected to the brokers, and the end of a connection.

import AdminClient
import Basics
import Client
import Environment

/// The pages about clients.
enum ClientTabs: String, CaseIterable {
    case connections = "Connections"
    case metrics = "Metrics"

    private var screen: String { self == .connections ? "clients" : "client-metrics" }

    static func page(_ tab: ClientTabs, _ body: Html, isLive: Bool = false) -> Reply {
        let links = allCases.map { Layout.menuItem($0.rawValue, "\($0.screen)", isCurrent: $0 == tab) }
        let whole: Html = "<h1>Clients</h1><nav class=\"tabs\" aria-label=\"Clients\"><ul>\(links)</ul></nav>\(body)"
        return .page(Page(title: "Clients: \(tab.rawValue)", section: .clients, body: whole, isLive: isLive))
    }
}

enum ConnectionPages {
    /// The clients with the number of their connections; the connections themselves of one client, or of those that somebody looks for.
    static func list(_ visit: Visit) throws -> Reply {
        if let form = visit.form { return try close(form, visit) }
        let query = visit.query
        let known: [ConnectionInfo] = try visit.person.ask { $0.listConnections(completion: $1) }
        let nodes = known.count { $0.isOfNode }
        let word = query["q"].lowercased()
        let found = known.filter { connection in
            (query.has("nodes") || !connection.isOfNode)
                && (!query.has("client") || connection.clientId == query.exact("client"))
                && (word.isEmpty
                    || [connection.clientId, connection.software, connection.principal, connection.address].contains {
                        $0.lowercased().contains(word)
                    })
        }.sorted { $0.rank < $1.rank }
        let throttled = found.count { $0.throttled != nil }
        let count = Figures.count(found.count, "connection") + (throttled > 0 ? ", \(throttled) slowed down by a quota" : "")
        let isSingle = query.has("client") || !word.isEmpty
        let title = "Connections of the cluster’s nodes (\(nodes))"
        let box = nodes > 0 ? Field.box(title, "nodes", isChecked: query.has("nodes")) : .none
        let body: Html = """
            \(query.has("client") ? Layout.path(("All clients", "clients")) : .none)
            \(Field.search("Find a client, user or address", query, more: box))
            <p class="count" role="status">\(count)</p>
            \(isSingle ? connections(found, visit).html : clients(found, query).html)
            """
        return ClientTabs.page(.connections, body, isLive: true)
    }

    private static func clients(_ connections: [ConnectionInfo], _ query: Query) -> Table {
        var table = Table(
            "Clients",
            [
                .text("Client"), .text("Software"), .text("User"), .text("From"), .number("Connections"), .number("Writes"),
                .number("Reads"), .number("Silent for"), .text("State"),
            ])
        table.empty = "No client is connected."
        let clients = Dictionary(grouping: connections) { [$0.clientId, $0.software, $0.principal] }.values.sorted { left, right in
            (left.first?.rank ?? "") < (right.first?.rank ?? "")
        }
        table.fill(clients, query) { own in
            guard let first = own.first else { return [] }
            let hosts = Set(own.map(\.host)).sorted()
            let address = query.with(("client", first.clientId), ("page", ""))
            // An empty value would be left out of the address.
            let link = first.clientId.isEmpty ? "\(address.text)&client=" : address.text
            return [
                "<a href=\"?\(link)\">\(first.name)</a>", "\(first.software)", "\(first.user)",
                "\(hosts[0])\(hosts.count > 1 ? " and \(hosts.count - 1) more" : "")", "\(Figures.count(own.count))",
                rate(own.compactMap(\.received)), rate(own.compactMap(\.sent)),
                "\(own.map(\.idleTime).min().map { TimeExpression.text($0) } ?? "–")",
                state(own.lazy.compactMap(\.throttled).max()),
            ]
        }
        return table
    }

    private static func connections(_ found: [ConnectionInfo], _ visit: Visit) -> Table {
        var table = Table(
            "Connections",
            [
                .text("Client"), .text("Software"), .text("User"), .text("Address"), .text("Broker"), .number("Writes"),
                .number("Reads"), .number("Open for"), .number("Silent for"), .text("State"), .text(""),
            ])
        table.empty =
            visit.query["q"].isEmpty ? "The client has no connection any more." : "No connection has “\(visit.query["q"])”."
        table.fill(found, visit.query) { row($0, visit.person) }
        return table
    }

    private static func state(_ throttled: Duration?) -> Html {
        throttled.map { Layout.mark(.warning, "waits for \(TimeExpression.text($0))") } ?? Layout.mark(.good, "open")
    }

    /// Bytes a second of some connections; nothing where their brokers do not say it.
    private static func rate(_ bytes: [Int64]) -> Html { bytes.isEmpty ? "–" : "\(Figures.bytes(bytes.reduce(0, +)))/s" }

    private static func row(_ connection: ConnectionInfo, _ person: Person) -> [Html] {
        let fields = [(name: "broker", value: "\(connection.broker)"), (name: "number", value: "\(connection.number)")]
        let close = ActionButton(
            title: "Close", action: "close", fields: fields,
            meaning: "Close the connection of \(connection.name) from \(connection.address)")
        return [
            "\(connection.name)", "\(connection.software)", "\(connection.user)", "\(connection.address)",
            "\(connection.broker.rawValue) <span class=\"off\">\(connection.listener)</span>",
            rate([connection.received].compactMap(\.self)), rate([connection.sent].compactMap(\.self)),
            "\(TimeExpression.text(connection.age))", "\(TimeExpression.text(connection.idleTime))", state(connection.throttled),
            close.html(for: person),
        ]
    }

    private static func close(_ form: Query, _ visit: Visit) throws -> Reply {
        guard let broker = Int32(form["broker"]), let number = UInt64(form["number"]) else { throw Problem.incompleteForm }
        try visit.person.ask { $0.closeConnection(number, of: NodeId(broker), completion: $1) }
        return .redirect("?\(visit.query.text)")
    }
}

extension ConnectionInfo {
    fileprivate var name: String { clientId.isEmpty ? "without a name" : clientId }
    fileprivate var user: String { principal.hasPrefix("User:") ? String(principal.dropFirst(5)) : principal }
    /// The address without the port, which differs for each connection.
    fileprivate var host: String { address.lastIndex(of: ":").map { String(address[..<$0]) } ?? address }

    /// Clients that a quota slows down come first.
    fileprivate var rank: String { "\(throttled == nil ? 1 : 0) \(clientId) \(broker) \(number)" }

    /// Whether another node has made the connection. Nodes call themselves `broker-1`, `node-1` or `broker-1-fetcher-0`.
    fileprivate var isOfNode: Bool {
        let parts = clientId.split(separator: "-")
        guard parts.count >= 2, ["broker", "node"].contains(parts[0]), Int32(parts[1]) != nil else { return false }
        return parts.count == 2 || parts.count == 4 && parts[2] == "fetcher" && Int(parts[3]) != nil
    }
}
