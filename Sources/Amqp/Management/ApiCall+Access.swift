// Virtual hosts, users, rights and policies in the management API: the definitions that no channel can make.

import Basics
import ClusterImage
import Operations
import Replicas

extension ApiCall {
    /// Definitions, and queues, of a virtual host that go in one change.
    private static let removedAtOnce = 500

    // MARK: Virtual hosts

    func object(ofHost name: Name) -> FieldTable {
        let said = host.table.object(DefinitionKey(.host, name)) ?? [:]
        let metadata: FieldTable = [
            "description": said["description"] ?? .text(""), "tags": said["tags"] ?? .array([]),
            "default_queue_type": said["default_queue_type"] ?? .text("classic"),
        ]
        return ["name": .text(name), "metadata": .table(metadata)] + metadata
    }

    func listHosts() throws {
        let hosts = try virtualHosts()
        survey(["queues": .bool(true)]) { [self] reports in
            let figures = ApiCall.figures(in: reports)
            let rows = hosts.map { home in
                object(ofHost: home.name) + ["tracing": .bool(false)]
                    + .sum(ApiCall.lengthMeasures, of: home.queues.values.compactMap { figures[$0.id] })
            }
            if names.isEmpty { respond(rows: rows) } else { respond(rows[0]) }
        }
    }

    /// Who has made a virtual host may use it.
    func putHost() throws {
        guard !names[0].isEmpty else { throw ManagementProblem.invalid("a virtual host needs a name") }
        var change = DefinitionChange()
        let isNew = !accounts.exists(host: names[0])
        change.set(DefinitionKey(.host, names[0]).text, try StoredObject.value(.host, of: body).text)
        if isNew, !caller.isTrusted {
            let rights: FieldTable = ["configure": .text(".*"), "write": .text(".*"), "read": .text(".*")]
            change.set(DefinitionKey(.rights, names[0], caller.name).text, rights.text)
        }
        commit(change, isNew: isNew)
    }

    /// It goes with all that is in it. Bindings become garbage.
    func deleteHost() throws {
        let home = try virtualHost()
        guard !["/", accounts.defaultHost].contains(home.name) else {
            throw ManagementProblem.invalid("the virtual host '\(home.name)' is always there; delete its queues and exchanges")
        }
        var change = DefinitionChange()
        let stored = DefinitionKey.Kind.allCases.flatMap(host.table.keys).filter { $0.host == home.name && $0.kind != .host }
        let keys = stored.map(\.text) + home.exchanges.values.filter { $0.id != .zero }.map(\.key).sorted()
        for key in keys.prefix(ApiCall.removedAtOnce) { change.remove(key) }
        for queue in home.queues.values.sorted(by: { $0.id < $1.id }).prefix(ApiCall.removedAtOnce) {
            if queue.home == nil { change.removeTopic(queue.id) } else { change.remove(queue.key) }
        }
        guard max(keys.count, home.queues.count) > ApiCall.removedAtOnce else {
            change.remove(DefinitionKey(.host, home.name).text)
            return commit(change)
        }
        host.writer.commit(change) { [self] error in attempt { if let error { throw error } else { try deleteHost() } } }
    }

    // MARK: Users

    /// Only an administrator sees the hash of a password. Programs expect the field, also where there is none.
    func shown(_ user: FieldTable) -> FieldTable {
        guard caller.has(.administrator) else { return user.without("password_hash") }
        return user + (user["password_hash"] == nil ? ["password_hash": .text("")] : [:]) + ["limits": .table([:])]
    }

    func listUsers() throws {
        let defined = host.table.objects(.user)
        let others = accounts.otherUsers.subtracting(defined.compactMap { $0["name"]?.name }).map { name -> FieldTable in
            ["name": .text(name), "tags": .array(accounts.tags(of: name).map { .text($0) })]
        }
        let rows = (defined + others).map(shown)
        guard !names.isEmpty else { return respond(rows: rows) }
        guard let row = rows.first(where: { $0["name"]?.name == names[0] }) else {
            throw ManagementProblem.missing("there is no user '\(names[0])'")
        }
        respond(row)
    }

    /// The definition that an object gives a user. Without tags it keeps its own. Without a password it has none any more, as in RabbitMQ,
    /// but for commands, files, and users that have one from elsewhere.
    func definition(ofUser name: Name, _ object: FieldTable, keepsPassword: Bool) throws -> FieldTable {
        let former = host.table.object(DefinitionKey(.user, "", name))
        let value = try StoredObject.value(.user, of: object + ["tags": .array(accounts.tags(of: name).map { .text($0) })])
        let (hash, isOther) = (value["password_hash"]?.string, accounts.hasClusterPassword(name) || accounts.isDefault(name))
        guard hash?.isEmpty ?? true else {
            guard accounts.hasFixedPassword(name) else { return value }
            throw ManagementProblem.invalid(
                "'\(name)' has its password from martlet user or from the configuration; send only its tags")
        }
        guard isOther || hash == nil && keepsPassword else { return value }
        return value.without("password_hash") + (former?.without("name", "tags") ?? [:])
    }

    func putUser() throws {
        guard !names[0].isEmpty else { throw ManagementProblem.invalid("a user needs a name") }
        guard !accounts.isDisabled(names[0]) else { throw ManagementProblem.invalid(GuestAccess.disabledReason) }
        // Programs send back the empty hash that they have read; a command means it.
        if caller.name.isEmpty, query["imported"] == nil, body["password_hash"]?.string == "",
            accounts.otherUsers.contains(names[0])
        {
            throw ManagementProblem.invalid(
                "'\(names[0])' keeps its password: martlet user delete, or martlet.amqp.default.user, takes it away")
        }
        var change = DefinitionChange()
        let key = DefinitionKey(.user, "", names[0])
        change.set(key.text, try definition(ofUser: names[0], body, keepsPassword: caller.name.isEmpty).text)
        commit(change, isNew: host.table.object(key) == nil && !accounts.otherUsers.contains(names[0]))
    }

    /// Its rights go, too, and so its connections end. A user of the cluster loses only what it has of AMQP.
    func deleteUser() throws {
        guard !accounts.isDefault(names[0]) else {
            throw ManagementProblem.invalid(
                "'\(names[0])' is the default user: set martlet.amqp.default.user without a value on each broker, and then delete it again"
            )
        }
        let keys = [.user, .rights, .topicRights].flatMap(host.table.keys).filter { $0.name == names[0] }
        guard !keys.isEmpty else {
            throw accounts.hasClusterPassword(names[0])
                ? ManagementProblem.invalid("'\(names[0])' is a user of the cluster: martlet user delete removes it")
                : ManagementProblem.missing("there is no user '\(names[0])'")
        }
        var change = DefinitionChange()
        for key in keys { change.remove(key.text) }
        commit(change)
    }

    // MARK: Rights and policies

    func list(_ kind: DefinitionKey.Kind, ofUser user: Name) {
        respond(rows: host.table.objects(kind).filter { $0["user"]?.name == user })
    }

    /// The keys that the path names, by as many parts as it has.
    private func keys(_ kind: DefinitionKey.Kind) throws -> [DefinitionKey] {
        let hosts = Set(try virtualHosts().map(\.name))
        return host.table.keys(kind).filter { hosts.contains($0.host) && $0.names.starts(with: names.dropFirst()) }
    }

    private func existingKeys(_ kind: DefinitionKey.Kind) throws -> [DefinitionKey] {
        guard case let found = try keys(kind), !found.isEmpty else {
            throw ManagementProblem.missing("found no \(kind.rawValue) for '\(names[1])' in the virtual host '\(names[0])'")
        }
        return found
    }

    func list(_ kind: DefinitionKey.Kind) throws { respond(rows: try keys(kind).compactMap(host.table.object)) }
    func show(_ kind: DefinitionKey.Kind) throws { respond(host.table.object(try existingKeys(kind)[0]) ?? [:]) }

    func put(_ kind: DefinitionKey.Kind) throws {
        guard !names[1].isEmpty else { throw ManagementProblem.invalid("the name is empty") }
        let key = DefinitionKey(kind, try virtualHost().name, names[1], kind == .topicRights ? try body.name("exchange") : nil)
        var change = DefinitionChange()
        change.set(key.text, try StoredObject.value(kind, of: body).text)
        commit(change, isNew: host.table.object(key) == nil)
    }

    func delete(_ kind: DefinitionKey.Kind) throws {
        var change = DefinitionChange()
        for key in try existingKeys(kind) { change.remove(key.text) }
        commit(change)
    }
}
