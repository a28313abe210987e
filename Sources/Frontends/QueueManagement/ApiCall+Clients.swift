// Management API handlers for connections, channels and consumers. Without the `monitoring` tag, users see only their
// own connections and channels.
//
// The clients of brokers that do not respond in time are omitted.

import AmqpEncoding
import QueueEngine

extension ApiCall {
    /// Reserved for a list before its length is known.
    private static let clientListBytes = 4 << 20
    private static let bytesPerConsumer = 1024

    /// Restricts `filter` to the connections that the caller may see.
    private func restricted(_ filter: FieldTable) -> FieldTable {
        caller.has(.monitoring) ? filter : ["user": .text(caller.name)] + filter.without("user")
    }

    private func respond(clients: ClientList) {
        reserve(ApiCall.clientListBytes) { clients.load { try ListResponse(self).send($0) } }
    }

    func listClients(_ kind: ClientKind) throws {
        let hosts: Set<ShortString>? = pathParameters.isEmpty ? nil : [try virtualHost().name]
        respond(clients: ClientList(kind, like: restricted([:]), in: hosts, for: self))
    }

    /// Filters by the connection `name` or `user` in the path.
    func listClients(_ kind: ClientKind, by field: ShortString) {
        guard caller.has(.monitoring) || field != "user" || pathParameters[0] == caller.name else {
            return respond(rows: [])
        }
        respond(clients: ClientList(kind, like: restricted([field: .text(pathParameters[0])]), for: self))
    }

    func listConsumers() throws {
        respond(clients: ClientList(.consumers, like: [:], in: Set(try virtualHosts().map(\.name)), for: self))
    }

    /// Finds the connection or channel that the path names.
    private func find(
        _ kind: ClientKind, like filter: FieldTable, completion: @escaping (FieldTable) throws -> Void
    ) {
        let name = pathParameters[0]
        ClientList(kind, like: restricted(filter), for: self).load { source in
            try source.rows((0..<source.count).filter { source.key($0).name == name }) { rows in
                guard let found = rows.compactMap(\.self).first else {
                    throw ManagementError.notFound("'\(name)' was not found among the open \(kind.rawValue)")
                }
                try completion(found)
            }
        }
    }

    func showConnection() { find(.connections, like: ["name": .text(pathParameters[0])]) { self.respond($0) } }

    /// A channel's name is its connection's name followed by its number in parentheses.
    func showChannel() {
        let parts = pathParameters[0].bytes.split(separator: UInt8(ascii: "(")).map { ShortString($0.dropLast()) }
        let number = parts.last.flatMap { Int($0.description) } ?? 0
        let filter: FieldTable = ["name": .text(parts.first ?? RowKey.noName), "channel": .long(number)]
        find(.channels, like: filter) { self.respond($0, consumerCount: $0.count("consumer_count"), like: filter) }
    }

    /// Responds with a queue or channel and its `consumer_details`.
    func respond(_ object: FieldTable, consumerCount: Int, like filter: FieldTable) {
        guard consumerCount > 0, listOptions.hasColumn("consumer_details") else {
            return respond(object + ["consumer_details": .array([])])
        }
        reserve(min(consumerCount, 1 << 20) * ApiCall.bytesPerConsumer) {
            ClientList(.consumers, like: filter, for: self).load {
                try ListResponse(self).send(object, lists: [("consumer_details", $0)])
            }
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
