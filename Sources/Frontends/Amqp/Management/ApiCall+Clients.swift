// Management API handlers for connections, channels and consumers. Without the `monitoring` tag, users see only their
// own connections and channels.
//
// `list` is "connections" or "channels". `queryBrokers` queries all brokers for nil and none for an empty list, and
// omits brokers that do not respond in time.

extension ApiCall {
    /// Queries all brokers for the connections that match `filter`, or for their channels.
    private func clients(
        _ list: ShortString, like filter: FieldTable, completion: @escaping ([FieldTable]) throws -> Void
    ) {
        guard caller.has(.monitoring) || filter["user"]?.shortString ?? caller.name == caller.name else {
            return attempt { try completion([]) }
        }
        queryBrokers([list: .table(filter + (caller.has(.monitoring) ? [:] : ["user": .text(caller.name)]))]) {
            try completion($0.flatMap { $0.list(list) })
        }
    }

    func listClients(_ list: ShortString) throws {
        let filter = pathParameters.isEmpty ? nil : try virtualHost().name
        clients(list, like: [:]) {
            self.respond(rows: $0.filter { filter == nil || $0["vhost"]?.shortString == filter })
        }
    }

    /// Filters by the connection `name` or `user` in the path.
    func listClients(_ list: ShortString, by field: ShortString) {
        clients(list, like: [field: .text(pathParameters[0])]) { self.respond(rows: $0) }
    }

    private func findByName(_ rows: [FieldTable], list: ShortString) throws -> FieldTable {
        guard let found = rows.first(where: { $0["name"]?.shortString == pathParameters[0] }) else {
            throw ManagementError.notFound("'\(pathParameters[0])' was not found among the open \(list)")
        }
        return found
    }

    func showConnection() {
        clients("connections", like: ["name": .text(pathParameters[0])]) {
            self.respond(try self.findByName($0, list: "connections"))
        }
    }

    /// A channel's name is its connection's name followed by its number in parentheses.
    func showChannel() {
        let connection = pathParameters[0].bytes.prefix { $0 != UInt8(ascii: "(") }.dropLast()
        clients("channels", like: ["name": .text(Array(connection))]) { [self] rows in
            let found = try findByName(rows, list: "channels")
            queryBrokers(
                ["consumers": .bool(true), "queues": .bool(true)], of: found.count("consumer_count") > 0 ? nil : []
            ) {
                [self] reports in
                respond(
                    found + [
                        "consumer_details": .list(
                            consumers(in: reports).filter { $0["channel_details"]?.table?["name"] == found["name"] })
                    ])
            }
        }
    }

    /// Lists the consumers, with the activity status reported by their queue leaders.
    func consumers(in reports: [FieldTable]) -> [FieldTable] {
        let active = Dictionary(
            ApiCall.statistics(in: reports).compactMap { id, statistics in
                engine.table.queues[id].map { ([$0.declaration.host, $0.name], statistics["active"] ?? .void) }
            }
        ) { first, _ in first }
        return reports.flatMap { $0.list("consumers") }.map { consumer in
            let queue = (["vhost", "name"] as [ShortString]).compactMap { consumer["queue"]?.table?[$0]?.shortString }
            let status =
                active[queue] ?? .void == .void ? "up" : active[queue] == consumer["id"] ? "single_active" : "waiting"
            return consumer.without("id") + ["active": .bool(status != "waiting"), "activity_status": .text(status)]
        }
    }

    func listConsumers() throws {
        let hosts = Set(try virtualHosts().map(\.name))
        queryBrokers(["consumers": .bool(true), "queues": .bool(true)]) { [self] reports in
            respond(
                rows: consumers(in: reports).filter {
                    $0["queue"]?.table?["vhost"]?.shortString.map(hosts.contains) ?? false
                })
        }
    }

    /// Only an administrator may close other users' connections.
    func closeConnections(by field: ShortString) throws {
        var closeRequest: FieldTable = [
            field: .text(pathParameters[0]),
            "reason": .text(ShortString(truncating: reason ?? query["reason"] ?? "Closed via management plugin")),
        ]
        if !caller.has(.administrator) {
            guard field != "user" || pathParameters[0] == caller.name else {
                throw ManagementError.unauthorized("Not administrator user")
            }
            closeRequest["user"] = .text(caller.name)
        }
        queryBrokers(["close": .table(closeRequest)]) { [self] reports in
            guard field == "user" || reports.contains(where: { $0.count("closed") > 0 }) else {
                throw ManagementError.notFound("connection '\(pathParameters[0])' was not found")
            }
            respond(isNew: false)
        }
    }
}
