// Connections, channels and consumers in the management API. Without the tag `monitoring` a user sees its own connections and channels alone.

extension ApiCall {
    private func clients(_ list: Name, in reports: [FieldTable]) -> [FieldTable] {
        reports.flatMap { $0.list(list) }.filter { caller.has(.monitoring) || $0["user"]?.name == caller.name }
    }

    func listClients(_ list: Name) throws {
        let wanted = names.isEmpty ? nil : try virtualHost().name
        survey(["clients": .bool(true)]) { [self] in
            respond(rows: clients(list, in: $0).filter { wanted == nil || $0["vhost"]?.name == wanted })
        }
    }

    /// Lists those that have the name of the path in the field at `path`.
    func listClients(_ list: Name, whose path: [Name]) {
        survey(["clients": .bool(true)]) { [self] reports in
            respond(
                rows: clients(list, in: reports).filter { row in
                    path.reduce(FieldValue.table(row)) { $0.table?[$1] ?? .void }.name == names[0]
                })
        }
    }

    func showClient(_ list: Name) {
        survey(["clients": .bool(true), "consumers": .bool(true), "queues": .bool(list == "channels")]) { [self] reports in
            guard let found = clients(list, in: reports).first(where: { $0["name"]?.name == names[0] }) else {
                throw ManagementProblem.missing("'\(names[0])' is not among the open \(list)")
            }
            let own = consumers(in: reports).filter { $0["channel_details"]?.table?["name"] == found["name"] }
            respond(list == "channels" ? found + ["consumer_details": .list(own)] : found)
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
