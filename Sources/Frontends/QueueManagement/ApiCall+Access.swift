// Management API handlers for virtual hosts, users, permissions and policies. `ApiRoute` specifies the role that each
// requires.
//
// A caller with an empty name came over the Kafka protocol, as the CLI does. A trusted caller has full access without
// explicit permissions. External users (SCRAM, PLAIN and the default user) exist without an AMQP definition. The
// `.rights` and `.topicRights` kinds are RabbitMQ's permissions and topic permissions.

import AmqpEncoding
import Basics
import ClusterImage
import DataPath
import QueueEngine
import ReplicaManagement

extension ApiCall {
    /// Definitions, and queues, removed per change when deleting a virtual host.
    private static let removalBatchSize = 500
    private static let fullPermissions: FieldTable = [
        "configure": .text(".*"), "write": .text(".*"), "read": .text(".*"),
    ]

    // MARK: Virtual hosts

    func object(ofHost name: ShortString) -> FieldTable {
        let stored = engine.table.object(DefinitionKey(.host, host: name)) ?? [:]
        let metadata: FieldTable = [
            "description": stored["description"] ?? .text(""), "tags": stored["tags"] ?? .array([]),
            "default_queue_type": stored["default_queue_type"] ?? .text("classic"),
        ]
        return ["name": .text(name), "metadata": .table(metadata)] + metadata
    }

    func listVirtualHosts() throws {
        let hosts = try virtualHosts()
        let reader = QueueStatisticsReader(self)
        let source = RowSource(count: hosts.count) {
            RowKey(name: hosts[$0].name)
        } rows: { [self] positions, completion in
            reader.totals(of: positions.map { Array(hosts[$0].queues.values) }) { [self] totals in
                try completion(
                    zip(positions, totals).map { position, total -> FieldTable in
                        let state: FieldTable = ["tracing": .bool(false), "message_stats": .table(total.messageStats)]
                        return object(ofHost: hosts[position].name) + state + total.lengths
                    })
            }
        }
        reserve(totalsBytes + hosts.count * 2 * ApiCall.bytesPerStoredRow) { [self] in
            guard !pathParameters.isEmpty else { return try ListResponse(self).send(source) }
            try source.rows([0]) { self.respond($0[0] ?? [:]) }
        }
    }

    /// Creates or updates a virtual host. Its creator gets full permissions.
    func putVirtualHost() throws {
        guard !pathParameters[0].isEmpty else {
            throw ManagementError.badRequest("the virtual host name must not be empty")
        }
        var change = DefinitionChange()
        let isNew = !accounts.exists(host: pathParameters[0])
        change.set(
            DefinitionKey(.host, host: pathParameters[0]).text, value: try StoredObject.value(.host, of: body).text)
        if isNew, !caller.isTrusted {
            change.set(
                DefinitionKey(.rights, host: pathParameters[0], name: caller.name).text,
                value: ApiCall.fullPermissions.text)
        }
        commit(change, isNew: isNew)
    }

    /// Deletes a virtual host and its contents. Orphaned bindings are swept afterward.
    func deleteVirtualHost() throws {
        let vhost = try virtualHost()
        guard !["/", accounts.defaultVirtualHost].contains(vhost.name) else {
            throw ManagementError.badRequest(
                """
                the virtual host '\(vhost.name)' is built in and cannot be deleted; delete its queues and \
                exchanges instead
                """)
        }
        var change = DefinitionChange()
        let stored = DefinitionKey.Kind.allCases.flatMap(engine.table.keys).filter {
            $0.host == vhost.name && $0.kind != .host
        }
        let keys = stored.map(\.text) + vhost.exchanges.values.filter { $0.id != .zero }.map(\.key).sorted()
        for key in keys.prefix(ApiCall.removalBatchSize) { change.remove(key) }
        for queue in vhost.queues.values.sorted(by: { $0.id < $1.id }).prefix(ApiCall.removalBatchSize) {
            if queue.temporaryHome == nil { change.removeTopic(queue.id) } else { change.remove(queue.key) }
        }
        guard max(keys.count, vhost.queues.count) > ApiCall.removalBatchSize else {
            change.remove(DefinitionKey(.host, host: vhost.name).text)
            return commit(change)
        }
        engine.writer.commit(change) { [self] error in
            attempt { if let error { throw error } else { try deleteVirtualHost() } }
        }
    }

    // MARK: Users

    /// Hides the password hash from non-administrators. Tools expect the field even if it is empty.
    func redacted(_ user: FieldTable) -> FieldTable {
        guard caller.has(.administrator) else { return user.without("password_hash") }
        return user + (user["password_hash"] == nil ? ["password_hash": .text("")] : [:]) + ["limits": .table([:])]
    }

    func listUsers() throws {
        let defined = engine.table.objects(.user)
        let others = accounts.externalUsers.subtracting(defined.compactMap { $0["name"]?.shortString }).map {
            name -> FieldTable in
            ["name": .text(name), "tags": .array(accounts.tags(of: name).map { .text($0) })]
        }
        let rows = (defined + others).map(redacted)
        guard !pathParameters.isEmpty else { return respond(rows: rows) }
        guard let row = rows.first(where: { $0["name"]?.shortString == pathParameters[0] }) else {
            throw ManagementError.notFound("user '\(pathParameters[0])' does not exist")
        }
        respond(row)
    }

    /// Builds a user's stored definition. Omitted tags are kept. An omitted password is cleared, as in RabbitMQ, except
    /// for CLI commands, imports, and users whose password is defined elsewhere.
    func definition(ofUser name: ShortString, object: FieldTable, keepsPassword: Bool) throws -> FieldTable {
        let previous = engine.table.object(DefinitionKey(.user, host: "", name: name))
        let value = try StoredObject.value(
            .user, of: object + ["tags": .array(accounts.tags(of: name).map { .text($0) })])
        let hash = value["password_hash"]?.string
        let isExternal = accounts.hasClusterPassword(name) || accounts.isDefault(name)
        guard hash?.isEmpty ?? true else {
            guard accounts.hasFixedPassword(name) else { return value }
            throw ManagementError.badRequest(
                """
                the password of '\(name)' is managed by martlet user or the broker configuration; only the user's \
                tags can be set here
                """)
        }
        guard isExternal || hash == nil && keepsPassword else { return value }
        return value.without("password_hash") + (previous?.without("name", "tags") ?? [:])
    }

    func putUser() throws {
        guard !pathParameters[0].isEmpty else { throw ManagementError.badRequest("the user name must not be empty") }
        guard !accounts.isDisabled(pathParameters[0]) else {
            throw ManagementError.badRequest(GuestAccess.disabledReason)
        }
        // HTTP tools echo the empty hash that they read, but from the CLI it means "clear the password".
        if caller.name.isEmpty, query["imported"] == nil, body["password_hash"]?.string == "",
            accounts.externalUsers.contains(pathParameters[0])
        {
            throw ManagementError.badRequest(
                """
                cannot clear the password of '\(pathParameters[0])' here: use martlet user delete, or change \
                martlet.amqp.default.user for the default user
                """
            )
        }
        var change = DefinitionChange()
        let key = DefinitionKey(.user, host: "", name: pathParameters[0])
        change.set(
            key.text,
            value: try definition(ofUser: pathParameters[0], object: body, keepsPassword: caller.name.isEmpty).text)
        commit(change, isNew: engine.table.object(key) == nil && !accounts.externalUsers.contains(pathParameters[0]))
    }

    /// Also removes the user's permissions, which closes its connections. A cluster user loses only its AMQP
    /// definitions.
    func deleteUser() throws {
        guard !accounts.isDefault(pathParameters[0]) else {
            throw ManagementError.badRequest(
                """
                '\(pathParameters[0])' is the default user: set martlet.amqp.default.user to an empty value on \
                each broker and restart, then delete the user
                """
            )
        }
        let keys = [.user, .rights, .topicRights].flatMap(engine.table.keys).filter { $0.name == pathParameters[0] }
        guard !keys.isEmpty else {
            throw accounts.hasClusterPassword(pathParameters[0])
                ? ManagementError.badRequest(
                    "'\(pathParameters[0])' is a cluster user: remove it with martlet user delete")
                : ManagementError.notFound("user '\(pathParameters[0])' does not exist")
        }
        var change = DefinitionChange()
        for key in keys { change.remove(key.text) }
        commit(change)
    }

    /// Deletes the users in the body's list, as `deleteUser` does. Skips unknown users and the default user.
    func deleteUsers() throws {
        guard case .array(let values) = body["users"], values.allSatisfy({ $0.shortString != nil }) else {
            throw ManagementError.badRequest("'users' must be an array of user names")
        }
        let names = Set(values.compactMap(\.shortString))
        // Permissions come first, so that a failure leaves none behind for a later user of the same name.
        let keys = [.rights, .topicRights, .user].flatMap(engine.table.keys).filter {
            names.contains($0.name) && !accounts.isDefault($0.name)
        }
        forEachBatch(of: keys.indices, size: ApiCall.removalBatchSize) { [self] batch, next in
            var change = DefinitionChange()
            for key in keys[batch] {
                change.remove(key.text)
                // The request's own audit entry does not name the users.
                caller.audit?.record(
                    "DELETE", resource: .path("/api/users/" + DefinitionKey.escaped(key.name.bytes)), request: "HTTP",
                    isAllowed: true, rule: "tags: \(caller.tags.joined(separator: ", "))")
            }
            engine.writer.commit(change) { error in self.attempt { if let error { throw error } else { next() } } }
        } completion: {
            self.respond(isNew: false)
        }
    }

    // MARK: Permissions and policies

    /// The stored keys and, for permissions, those that trusted users have implicitly.
    private func effectiveKeys(_ kind: DefinitionKey.Kind) -> [DefinitionKey] {
        guard kind == .rights else { return engine.table.keys(kind) }
        let users = accounts.externalUsers.union(engine.table.keys(.user).map(\.name)).filter {
            accounts.isTrusted($0) && !accounts.isDisabled($0)
        }
        let implicit = hostNames.flatMap { host in users.map { DefinitionKey(.rights, host: host, name: $0) } }
        return engine.table.keys(kind) + implicit.filter { engine.table.object($0) == nil }
    }

    private func effectiveObject(_ key: DefinitionKey) -> FieldTable? {
        if let stored = engine.table.object(key) { return stored }
        return key.kind == .rights && accounts.isTrusted(key.name)
            ? key.fields.map { $0 + ApiCall.fullPermissions } : nil
    }

    private func respond(keys: [DefinitionKey]) {
        reserve(keys.count * ApiCall.bytesPerStoredRow) { [self] in
            try ListResponse(self).send(RowSource(keys, key: { RowKey(of: $0.fields ?? [:]) }, row: effectiveObject))
        }
    }

    func list(_ kind: DefinitionKey.Kind, ofUser user: ShortString) {
        respond(keys: effectiveKeys(kind).filter { $0.name == user })
    }

    /// The keys whose leading components match the path parameters.
    private func matchingPath(_ keys: [DefinitionKey]) throws -> [DefinitionKey] {
        let hosts = Set(try virtualHosts().map(\.name))
        return keys.filter { hosts.contains($0.host) && $0.names.starts(with: pathParameters.dropFirst()) }
    }

    private func notFound(_ kind: DefinitionKey.Kind) -> ManagementError {
        let titles: [DefinitionKey.Kind: String] = [
            .rights: "permissions", .topicRights: "topic permissions", .operatorPolicy: "operator policy",
        ]
        let note =
            kind == .rights && accounts.isTrusted(pathParameters[1])
            ? "; this user has full access by default, so set permissions to restrict it" : ""
        return .notFound(
            """
            no \(titles[kind] ?? kind.rawValue) found for '\(pathParameters[1])' in virtual host \
            '\(pathParameters[0])'\(note)
            """)
    }

    func list(_ kind: DefinitionKey.Kind) throws { respond(keys: try matchingPath(effectiveKeys(kind))) }

    func show(_ kind: DefinitionKey.Kind) throws {
        guard let object = try matchingPath(effectiveKeys(kind)).first.flatMap(effectiveObject) else {
            throw notFound(kind)
        }
        respond(object)
    }

    func put(_ kind: DefinitionKey.Kind) throws {
        guard !pathParameters[1].isEmpty else { throw ManagementError.badRequest("the name is empty") }
        let key = DefinitionKey(
            kind, host: try virtualHost().name, name: pathParameters[1],
            exchange: kind == .topicRights ? try body.shortString("exchange") : nil)
        var change = DefinitionChange()
        change.set(key.text, value: try StoredObject.value(kind, of: body).text)
        commit(change, isNew: engine.table.object(key) == nil)
    }

    func delete(_ kind: DefinitionKey.Kind) throws {
        let keys = try matchingPath(engine.table.keys(kind))
        guard !keys.isEmpty else { throw notFound(kind) }
        var change = DefinitionChange()
        change.awaitsEveryBroker = true
        for key in keys { change.remove(key.text) }
        commit(change)
    }
}
