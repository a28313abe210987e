// Connections, channels and consumers in the management API. Without the tag `monitoring` a user sees its own connections and channels alone.

extension ApiCall {
    /// Asks for the connections that have `wanted`, or for their channels.
    private func clients(_ list: Name, like wanted: FieldTable, then: @escaping ([FieldTable]) throws -> Void) {
        guard caller.has(.monitoring) || wanted["user"]?.name ?? caller.name == caller.name else { return attempt { try then([]) } }
        survey([list: .table(wanted + (caller.has(.monitoring) ? [:] : ["user": .text(caller.name)]))]) {
            try then($0.flatMap { $0.list(list) })
        }
    }

    func listClients(_ list: Name) throws {
        let wanted = names.isEmpty ? nil : try virtualHost().name
        clients(list, like: [:]) { self.respond(rows: $0.filter { wanted == nil || $0["vhost"]?.name == wanted }) }
    }

    /// The path has the `name` or the `user` of their connections.
    func listClients(_ list: Name, by field: Name) { clients(list, like: [field: .text(names[0])]) { self.respond(rows: $0) } }

    private func named(_ rows: [FieldTable], _ list: Name) throws -> FieldTable {
        guard let found = rows.first(where: { $0["name"]?.name == names[0] }) else {
            throw ManagementProblem.missing("'\(names[0])' is not among the open \(list)")
        }
        return found
    }

    func showConnection() {
        clients("connections", like: ["name": .text(names[0])]) { self.respond(try self.named($0, "connections")) }
    }

    /// Its name is that of its connection, and its number in brackets.
    func showChannel() {
        let connection = names[0].bytes.prefix { $0 != UInt8(ascii: "(") }.dropLast()
        clients("channels", like: ["name": .text(Array(connection))]) { [self] rows in
            let found = try named(rows, "channels")
            survey(["consumers": .bool(true), "queues": .bool(true)], of: found.count("consumer_count") > 0 ? nil : []) {
                [self] reports in
                respond(
                    found + [
                        "consumer_details": .list(
                            consumers(in: reports).filter { $0["channel_details"]?.table?["name"] == found["name"] })
                    ])
            }
        }
    }

    /// The leaders in `reports` know which consumers are active.
    func consumers(in reports: [FieldTable]) -> [FieldTable] {
        let active = Dictionary(
            ApiCall.figures(in: reports).compactMap { id, figures in
                host.table.queues[id].map { ([$0.declaration.host, $0.name], figures["active"] ?? .void) }
            }
        ) { first, _ in first }
        return reports.flatMap { $0.list("consumers") }.map { consumer in
            let queue = (["vhost", "name"] as [Name]).compactMap { consumer["queue"]?.table?[$0]?.name }
            let status = active[queue] ?? .void == .void ? "up" : active[queue] == consumer["id"] ? "single_active" : "waiting"
            return consumer.without("id") + ["active": .bool(status != "waiting"), "activity_status": .text(status)]
        }
    }

    func listConsumers() throws {
        let hosts = Set(try virtualHosts().map(\.name))
        survey(["consumers": .bool(true), "queues": .bool(true)]) { [self] reports in
            respond(rows: consumers(in: reports).filter { $0["queue"]?.table?["vhost"]?.name.map(hosts.contains) ?? false })
        }
    }

    /// Only an administrator closes the connections of others.
    func closeConnections(by field: Name) throws {
        var order: FieldTable = [
            field: .text(names[0]), "reason": .text(Name(cutting: reason ?? query["reason"] ?? "Closed via management plugin")),
        ]
        if !caller.has(.administrator) {
            guard field != "user" || names[0] == caller.name else { throw ManagementProblem.refused("Not administrator user") }
            order["user"] = .text(caller.name)
        }
        survey(["close": .table(order)]) { [self] reports in
            guard field == "user" || reports.contains(where: { $0.count("closed") > 0 }) else {
                throw ManagementProblem.missing("'\(names[0])' is not among the open connections")
            }
            respond(isNew: false)
        }
    }
}
