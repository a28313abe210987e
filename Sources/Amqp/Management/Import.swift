// Takes a file of `rabbitmqctl export_definitions`. Each of its objects is a step: a request of the management API, with what that will do.
// Nothing is deleted, and no queue or exchange is changed. With `?plan=true` the steps are only listed.
//
// Owner: the loop of the queues.

import Basics
import Environment

final class Import {
    static let noParameters = "Martlet has no shovels, federation or other parameters"
    static let noLimits = "Martlet has no limits for virtual hosts and users; see max.connections and max.connections.per.ip"

    private enum Action: String {
        case create, change
        /// It is there, as the file has it.
        case keep
        /// It means nothing to clients.
        case ignore
        /// It has no counterpart, or contradicts what is there.
        case skip
        case fail
    }

    private struct Step {
        let list: Name
        /// The place in its list; -1 for a virtual host that the file only uses.
        let index: Int
        var host: Name = ""
        var title = ""
        var action = Action.skip
        var note = ""
        var method = "PUT"
        var path: [Name] = []
        var body: FieldTable = [:]
    }

    /// In the order in which they are done.
    private static let lists: [Name] = [
        "vhosts", "users", "permissions", "topic_permissions", "global_parameters", "parameters", "policies", "exchanges", "queues",
        "bindings",
    ]
    private static let runningMax = 16
    private static let plannedPerTurn = 100

    private let call: ApiCall
    private var steps: [Step] = []
    /// The queues and exchanges that earlier steps make.
    private var planned: [Name: Set<Destination>] = [:]
    /// Stand for the virtual hosts that have no definitions yet.
    private var emptyHosts: [Name: VirtualHost] = [:]
    private var nextIndex = 0
    private var runningCount = 0

    init(_ call: ApiCall) { self.call = call }

    private var table: DefinitionTable { call.host.table }

    func start() throws {
        guard Import.lists.contains(where: { call.body[$0] != nil }) else {
            throw ManagementProblem.invalid("these are no definitions: expected lists such as queues, exchanges, users and vhosts")
        }
        var objects: [(list: Name, index: Int, value: FieldValue)] = []
        for list in Import.lists {
            guard case .array(let values) = call.body[list].flatMap({ $0 == .void ? nil : $0 }) ?? .array([]) else {
                throw ManagementProblem.invalid("'\(list)' must be an array of objects")
            }
            objects += values.enumerated().map { (list, $0, $1) }
        }
        plan(objects[...])
    }

    /// Others have their turns in between.
    private func plan(_ objects: ArraySlice<(list: Name, index: Int, value: FieldValue)>) {
        steps += objects.prefix(Import.plannedPerTurn).map(step)
        guard objects.count <= Import.plannedPerTurn else {
            return _ = call.host.after(.zero) { [self] in plan(objects.dropFirst(Import.plannedPerTurn)) }
        }
        let named = Set(steps.filter { $0.list == "vhosts" && $0.action != .skip }.map(\.title))
        let used = Set(steps.filter { $0.action == .create && !$0.host.isEmpty }.map(\.host))
        let missing = used.filter { !named.contains($0.description) && !call.accounts.exists(host: $0) }.sorted {
            $0.description < $1.description
        }
        steps.insert(
            contentsOf: missing.map {
                step("vhosts", -1, .table(["name": .text($0), "metadata": call.body["metadata"] ?? .void]))
            }, at: 0)
        if call.query["plan"] == "true" { call.respond(rows: rows) } else { proceed() }
    }

    // MARK: The plan

    private func step(_ list: Name, _ index: Int, _ value: FieldValue) -> Step {
        var step = Step(list: list, index: index, body: value.table ?? [:])
        step.title = (step.body["name"] ?? step.body["user"])?.string ?? "number \(index + 1)"
        do {
            guard value.table != nil else { throw ManagementProblem.invalid("expected an object") }
            if !["vhosts", "users", "global_parameters"].contains(list) {
                step.host = try call.names.first ?? step.body.name("vhost", else: "/")
            }
            try plan(&step)
        } catch {
            (step.action, step.note) = (.skip, ManagementProblem.of(error).reason)
        }
        return step
    }

    private func plan(_ step: inout Step) throws {
        let object = step.body
        // Every stock RabbitMQ export has guest as an administrator. It must not gain anything on a secured node.
        let user =
            step.list == "users" ? object["name"] : ["permissions", "topic_permissions"].contains(step.list) ? object["user"] : nil
        if user?.name == "guest", [.disabled, .legacy].contains(call.accounts.guestAccess) {
            throw ManagementProblem.invalid("a secured node does not import guest; set martlet.amqp.default.user=guest to keep it")
        }
        switch step.list {
        case "vhosts":
            if object["limits"].map({ !$0.items.isEmpty || $0.table?.fields.isEmpty == false }) ?? false {
                step.note = Import.noLimits
            }
            try planStored(&step, DefinitionKey(.host, object.name("name")), at: "vhosts")
        case "users": try planUser(&step)
        case "permissions": try planStored(&step, DefinitionKey(.rights, step.host, object.name("user")), at: "permissions")
        case "topic_permissions":
            step.title += " at \(try object.name("exchange"))"
            try planStored(
                &step, DefinitionKey(.topicRights, step.host, object.name("user"), object.name("exchange")), at: "topic-permissions"
            )
        case "global_parameters":
            guard ["cluster_name", "internal_cluster_id", "cluster_tags", "imported_definition_hash"].contains(step.title) else {
                throw ManagementProblem.invalid(Import.noParameters)
            }
            (step.action, step.note) = (.ignore, "it describes the cluster of RabbitMQ")
        case "parameters":
            let component = try object.text("component")
            step.title = "\(component) \(step.title)"
            guard component == "operator_policy" else {
                throw ManagementProblem.invalid(component == "vhost-limits" ? Import.noLimits : Import.noParameters)
            }
            step.body = try object.object("value")
            try planPolicy(&step, DefinitionKey(.operatorPolicy, step.host, object.name("name")), at: "operator-policies")
        case "policies": try planPolicy(&step, DefinitionKey(.policy, step.host, object.name("name")), at: "policies")
        case "exchanges": try planExchange(&step)
        case "queues": try planQueue(&step)
        default: try planBinding(&step)
        }
    }

    private func planStored(_ step: inout Step, _ key: DefinitionKey, at path: Name) throws {
        let fields =
            key.kind == .user
            ? try call.definition(ofUser: key.name, step.body, keepsPassword: true)
            : try StoredObject.value(key.kind, of: step.body)
        let (value, known) = (fields.text, table.value(key.text))
        step.path = [path] + (key.kind == .user ? [] : [key.host]) + key.names.prefix(1)
        let isThere = key.kind == .host && call.accounts.exists(host: key.host)
        step.action =
            known == value ? .keep : known != nil ? .change : !isThere ? .create : step.body.saysNothingOfItsHost ? .keep : .change
    }

    private func planUser(_ step: inout Step) throws {
        let name = try step.body.name("name")
        if step.body["limits"]?.table?.fields.isEmpty == false { step.note = Import.noLimits }
        if call.accounts.hasFixedPassword(name) {
            (step.body, step.note) = (
                step.body.without("password", "password_hash"), "it keeps the password that it has here"
            )
        }
        if call.accounts.isDefault(name), step.body["password_hash"]?.string == "" {
            step.note = "it is the default user, and keeps its password: martlet.amqp.default.user turns it off"
        }
        try planStored(&step, DefinitionKey(.user, "", name), at: "users")
    }

    /// The policy goes without the keys that Martlet does not know.
    private func planPolicy(_ step: inout Step, _ key: DefinitionKey, at path: Name) throws {
        let fields = try step.body.object("definition").fields
        let unknown = fields.filter { !Policy.knows($0.name) }.map { "'\($0.name)'" }.joined(separator: ", ")
        guard fields.isEmpty || fields.contains(where: { Policy.knows($0.name) }) else {
            throw ManagementProblem.invalid("Martlet has no \(unknown)")
        }
        if !unknown.isEmpty { step.note = "without \(unknown), which Martlet does not have" }
        step.body["definition"] = .table(FieldTable(fields.filter { Policy.knows($0.name) }))
        try planStored(&step, key, at: path)
    }

    private func home(_ name: Name) -> VirtualHost {
        if let known = table.hosts[name] ?? emptyHosts[name] { return known }
        let made = VirtualHost(name)
        emptyHosts[name] = made
        return made
    }

    private func planExchange(_ step: inout Step) throws {
        let (declaration, home) = (
            try ApiCall.exchangeDeclaration(step.body.name("name"), in: step.host, step.body), home(step.host)
        )
        guard !declaration.name.isEmpty, !declaration.name.hasPrefix("amq.") else {
            return (step.action, step.note) = (.ignore, "the broker makes those whose names begin with amq.")
        }
        _ = try Exchange(declaration)
        if let known = home.exchanges[declaration.name] { try home.requireEqual(declaration, known) }
        (step.action, step.path) = (
            home.exchanges[declaration.name] == nil ? .create : .keep, ["exchanges", step.host, declaration.name]
        )
        planned[step.host, default: []].insert(.exchange(declaration.name))
    }

    private func planQueue(_ step: inout Step) throws {
        let (given, home) = (try ApiCall.queueDeclaration(step.body.name("name"), in: step.host, step.body), home(step.host))
        let declaration = home.withUsualType(given)
        guard !declaration.isTemporary, !declaration.name.hasPrefix("amq.") else {
            return (step.action, step.note) = (.ignore, "it is temporary: its client declares it")
        }
        let settings = try QueueSettings(declared: declaration, isNamed: true)
        if let known = home.queues[declaration.name] { try home.requireEqual(declaration, settings.kind, known) }
        (step.action, step.path) = (
            home.queues[declaration.name] == nil ? .create : .keep, ["queues", step.host, declaration.name]
        )
        planned[step.host, default: []].insert(.queue(declaration.name))
    }

    private func planBinding(_ step: inout Step) throws {
        let (object, home) = (step.body, home(step.host))
        let (source, name, type) = (
            try object.name("source"), try object.name("destination"), try object.text("destination_type", else: "queue")
        )
        let key = try object.name("routing_key", else: "")
        step.title = "\(source) to \(name)" + (key.isEmpty ? "" : " by \(key)")
        guard ["queue", "exchange"].contains(type) else {
            throw ManagementProblem.invalid("destination_type must be queue or exchange")
        }
        guard !source.isEmpty else { return (step.action, step.note) = (.ignore, "each queue has it") }
        let destination: Destination = type == "queue" ? .queue(name) : .exchange(name)
        for (end, title) in [(Destination.exchange(source), "exchange '\(source)'"), (destination, "\(type) '\(name)'")]
        where home.id(of: end) == nil && planned[step.host]?.contains(end) != true {
            throw ManagementProblem.invalid("there will be no \(title)")
        }
        let binding = Binding(
            BindingDeclaration(destination: destination, source: source, key: key, arguments: try object.object("arguments")))
        (step.method, step.path) = ("POST", ["bindings", step.host, "e", source, type == "queue" ? "q" : "e", name])
        step.action = home.exchanges[source]?.has(binding) ?? false ? .keep : .create
    }

    private var rows: [FieldTable] {
        steps.map {
            [
                "list": .text($0.list), "index": .long($0.index), "vhost": .text($0.host), "name": .text($0.title),
                "action": .text($0.action.rawValue), "note": .text($0.note),
            ]
        }
    }

    // MARK: Doing it

    /// The steps of one list run beside each other.
    private func proceed() {
        while nextIndex < steps.count, runningCount < Import.runningMax {
            guard runningCount == 0 || steps[nextIndex].list == steps[nextIndex - 1].list else { return }
            let (index, step) = (nextIndex, steps[nextIndex])
            nextIndex += 1
            guard step.action == .create || step.action == .change else { continue }
            runningCount += 1
            ApiCall(step.method, query: ["imported": "true"], body: step.body, by: ApiUser(mayChange: true), call.host).start(
                step.path.map(\.bytes)
            ) {
                [self] result in
                if case .failure(let problem) = result { (steps[index].action, steps[index].note) = (.fail, problem.reason) }
                call.host.after(.zero) { [self] in
                    runningCount -= 1
                    proceed()
                }
            }
        }
        if nextIndex == steps.count, runningCount == 0 { call.attempt(finish) }
    }

    /// With `?report=true` the response lists the steps. Else one that was not done is an error, so that no tool passes over it.
    private func finish() throws {
        guard call.query["report"] != "true" else { return call.respond(rows: rows) }
        let open = steps.filter { $0.action == .skip || $0.action == .fail }
        guard !open.isEmpty else { return call.respond(isNew: false) }
        let texts = open.prefix(20).map { "\($0.list) '\($0.title)': \($0.note)" }
        throw ManagementProblem.invalid("all is imported but \(open.count): \(texts.joined(separator: "; "))")
    }
}

extension FieldTable {
    /// Whether an object of a virtual host has only what every one has.
    fileprivate var saysNothingOfItsHost: Bool {
        (try? StoredObject.value(.host, of: self) == StoredObject.value(.host, of: [:])) ?? false
    }
}
