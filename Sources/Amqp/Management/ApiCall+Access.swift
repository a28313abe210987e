// Virtual hosts, users, rights and policies in the management API: the definitions that no channel can make.

import Basics
import ClusterImage
import Operations
import Replicas

extension ApiCall {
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
        let keys = DefinitionKey.Kind.allCases.flatMap(host.table.keys).filter { $0.host == home.name }.map(\.text)
        for key in keys + home.exchanges.values.filter({ $0.id != .zero }).map(\.key).sorted() { change.remove(key) }
        for queue in home.queues.values.sorted(by: { $0.id < $1.id }) {
            if queue.home == nil { change.removeTopic(queue.id) } else { change.remove(queue.key) }
        }
        commit(change)
    }

    // MARK: Users

    /// Only an administrator sees the hash of a password.
    func shown(_ user: FieldTable) -> FieldTable {
        let kept = caller.has(.administrator) ? user : user.without("password_hash")
        return kept + (kept["password_hash"] == nil ? ["password_hash": .text("")] : [:]) + ["limits": .table([:])]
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

    /// A user keeps its password unless the request has one.
    func putUser() throws {
        guard !names[0].isEmpty else { throw ManagementProblem.invalid("a user needs a name") }
        let key = DefinitionKey(.user, "", names[0])
        var (change, value, former) = (DefinitionChange(), try StoredObject.value(.user, of: body), host.table.object(key))
        if value["password_hash"] == nil {
            value = value + (former?.without("name", "tags") ?? [:])
        } else if accounts.hasClusterPassword(names[0]) {
            throw ManagementProblem.invalid(
                "'\(names[0])' is a user of the cluster, whose password martlet user changes; send only its tags")
        }
        change.set(key.text, value.text)
        commit(change, isNew: former == nil && !accounts.otherUsers.contains(names[0]))
    }

    /// Its rights go, too, and so its connections end.
    func deleteUser() throws {
        guard !accounts.otherUsers.contains(names[0]) else {
            throw ManagementProblem.invalid(
                accounts.hasClusterPassword(names[0])
                    ? "'\(names[0])' is a user of the cluster: martlet user delete removes it"
                    : "'\(names[0])' is the default user: set martlet.amqp.default.user without a value on each broker")
        }
        let keys = [.user, .rights, .topicRights].flatMap(host.table.keys).filter { $0.name == names[0] }
        guard keys.contains(where: { $0.kind == .user }) else { throw ManagementProblem.missing("there is no user '\(names[0])'") }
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
