// Imports a `rabbitmqctl export_definitions` file. Each object becomes a step: a management API request and its
// expected effect. Nothing is deleted, and existing queues and exchanges are not changed. `?plan=true` only lists the
// steps.
//
// The import is not atomic: a skipped or failed step does not stop the others, and nothing is rolled back.
//
// Owner: the primary loop.

import AmqpEncoding
import Basics
import Environment
import QueueEngine

final class DefinitionsImport {
    static let parametersUnsupportedMessage = "Martlet does not support shovels, federation or other parameters"
    static let limitsUnsupportedMessage =
        "Martlet does not support virtual host or user limits; see max.connections and max.connections.per.ip"

    private enum Action: String {
        case create, change
        /// The object already exists and matches.
        case keep
        /// The object is irrelevant to clients.
        case ignore
        /// The object is unsupported or conflicts with an existing one.
        case skip
        case fail
    }

    private struct Step {
        let list: ShortString
        /// The index in its list, or -1 for a virtual host that the file references but does not define.
        let index: Int
        var host: ShortString = ""
        var title = ""
        var action = Action.skip
        var note = ""
        var method = "PUT"
        var path: [ShortString] = []
        var body: FieldTable = [:]
    }

    /// The file's top-level lists, in import order.
    private static let lists: [ShortString] = [
        "vhosts", "users", "permissions", "topic_permissions", "global_parameters", "parameters", "policies",
        "exchanges", "queues", "bindings",
    ]
    private static let maxConcurrentSteps = 16
    private static let plannedPerIteration = 100

    private let call: ApiCall
    private var steps: [Step] = []
    /// The queues and exchanges that earlier steps will create, by virtual host.
    private var planned: [ShortString: Set<Destination>] = [:]
    /// Placeholders for virtual hosts without definitions.
    private var emptyHosts: [ShortString: VirtualHost] = [:]
    private var nextIndex = 0
    private var runningCount = 0

    init(_ call: ApiCall) { self.call = call }

    private var table: DefinitionTable { call.engine.table }

    func start() throws {
        guard DefinitionsImport.lists.contains(where: { call.body[$0] != nil }) else {
            throw ManagementError.badRequest(
                "not a definitions file: expected lists such as queues, exchanges, users and vhosts")
        }
        var objects: [(list: ShortString, index: Int, value: FieldValue)] = []
        for list in DefinitionsImport.lists {
            guard case .array(let values) = call.body[list].flatMap({ $0 == .void ? nil : $0 }) ?? .array([]) else {
                throw ManagementError.badRequest("'\(list)' must be an array of objects")
            }
            objects += values.enumerated().map { (list, $0, $1) }
        }
        plan(objects[...])
    }

    /// Plans in batches, yielding the event loop between them.
    private func plan(_ objects: ArraySlice<(list: ShortString, index: Int, value: FieldValue)>) {
        steps += objects.prefix(DefinitionsImport.plannedPerIteration).map(step)
        guard objects.count <= DefinitionsImport.plannedPerIteration else {
            call.schedule { [self] in plan(objects.dropFirst(DefinitionsImport.plannedPerIteration)) }
            return
        }
        let named = Set(steps.filter { $0.list == "vhosts" && $0.action != .skip }.map(\.title))
        let used = Set(steps.filter { $0.action == .create && !$0.host.isEmpty }.map(\.host))
        let missing = used.filter { !named.contains($0.description) && !call.accounts.exists(host: $0) }.sorted {
            $0.description < $1.description
        }
        steps.insert(
            contentsOf: missing.map {
                step(
                    "vhosts", index: -1, value: .table(["name": .text($0), "metadata": call.body["metadata"] ?? .void]))
            }, at: 0)
        let proceed = { [self] in if call.query["plan"] == "true" { respondWithSteps() } else { runSteps() } }
        guard steps.contains(where: { $0.action == .keep }) else { return proceed() }
        // Another client may have just created those objects, and may still be waiting for some broker.
        call.engine.writer.propagate(upTo: table.endOffset, completion: proceed)
    }

    // MARK: Planning

    private func step(_ list: ShortString, index: Int, value: FieldValue) -> Step {
        var step = Step(list: list, index: index, body: value.table ?? [:])
        step.title = (step.body["name"] ?? step.body["user"])?.string ?? "entry \(index + 1)"
        do {
            guard value.table != nil else { throw ManagementError.badRequest("expected an object") }
            if !["vhosts", "users", "global_parameters"].contains(list) {
                step.host = try call.pathParameters.first ?? step.body.shortString("vhost", else: "/")
            }
            try plan(&step)
        } catch {
            step.action = .skip
            step.note = ManagementError.of(error).reason
        }
        return step
    }

    private func plan(_ step: inout Step) throws {
        let object = step.body
        // Every stock RabbitMQ export has guest as an administrator. It must not gain anything on a secured node.
        let user =
            step.list == "users"
            ? object["name"] : ["permissions", "topic_permissions"].contains(step.list) ? object["user"] : nil
        if user?.shortString == "guest", [.disabled, .legacy].contains(call.accounts.guestAccess) {
            throw ManagementError.badRequest(
                "a secured node does not import guest; set martlet.amqp.default.user=guest to keep it")
        }
        switch step.list {
        case "vhosts":
            if object["limits"].map({ !$0.items.isEmpty || $0.table?.fields.isEmpty == false }) ?? false {
                step.note = DefinitionsImport.limitsUnsupportedMessage
            }
            try planStored(&step, key: DefinitionKey(.host, host: object.shortString("name")), at: "vhosts")
        case "users": try planUser(&step)
        case "permissions":
            try planStored(
                &step, key: DefinitionKey(.rights, host: step.host, name: object.shortString("user")), at: "permissions"
            )
        case "topic_permissions":
            step.title += " on \(try object.shortString("exchange"))"
            try planStored(
                &step,
                key: DefinitionKey(
                    .topicRights, host: step.host, name: object.shortString("user"),
                    exchange: object.shortString("exchange")),
                at: "topic-permissions"
            )
        case "global_parameters":
            guard
                ["cluster_name", "internal_cluster_id", "cluster_tags", "imported_definition_hash"].contains(step.title)
            else {
                throw ManagementError.badRequest(DefinitionsImport.parametersUnsupportedMessage)
            }
            step.action = .ignore
            step.note = "applies only to the RabbitMQ cluster"
        case "parameters":
            let component = try object.text("component")
            step.title = "\(component) \(step.title)"
            guard component == "operator_policy" else {
                throw ManagementError.badRequest(
                    component == "vhost-limits"
                        ? DefinitionsImport.limitsUnsupportedMessage : DefinitionsImport.parametersUnsupportedMessage)
            }
            step.body = try object.object("value")
            try planPolicy(
                &step, key: DefinitionKey(.operatorPolicy, host: step.host, name: object.shortString("name")),
                at: "operator-policies")
        case "policies":
            try planPolicy(
                &step, key: DefinitionKey(.policy, host: step.host, name: object.shortString("name")), at: "policies")
        case "exchanges": try planExchange(&step)
        case "queues": try planQueue(&step)
        default: try planBinding(&step)
        }
    }

    /// Plans a virtual host, user, permission or policy by comparing it with the stored value.
    private func planStored(_ step: inout Step, key: DefinitionKey, at path: ShortString) throws {
        let fields =
            key.kind == .user
            ? try call.definition(ofUser: key.name, object: step.body, keepsPassword: true)
            : try StoredObject.value(key.kind, of: step.body)
        let value = fields.text
        let existing = table.value(key.text)
        step.path = [path] + (key.kind == .user ? [] : [key.host]) + key.names.prefix(1)
        let exists = key.kind == .host && call.accounts.exists(host: key.host)
        step.action =
            existing == value
            ? .keep : existing != nil ? .change : !exists ? .create : step.body.hasDefaultHostMetadata ? .keep : .change
    }

    private func planUser(_ step: inout Step) throws {
        let name = try step.body.shortString("name")
        if step.body["limits"]?.table?.fields.isEmpty == false {
            step.note = DefinitionsImport.limitsUnsupportedMessage
        }
        if call.accounts.hasFixedPassword(name) {
            step.body = step.body.without("password", "password_hash")
            step.note = "the existing password is kept"
        }
        if call.accounts.isDefault(name), step.body["password_hash"]?.string == "" {
            step.note = """
                the default user keeps its password; set martlet.amqp.default.user to an empty value to disable \
                the user
                """
        }
        try planStored(&step, key: DefinitionKey(.user, host: "", name: name), at: "users")
    }

    /// Drops unsupported keys from the policy, and skips a policy that has no others.
    private func planPolicy(_ step: inout Step, key: DefinitionKey, at path: ShortString) throws {
        let fields = try step.body.object("definition").fields
        let unknown = fields.filter { !Policy.isKnownKey($0.name) }.map { "'\($0.name)'" }.joined(separator: ", ")
        guard fields.isEmpty || fields.contains(where: { Policy.isKnownKey($0.name) }) else {
            throw ManagementError.badRequest("Martlet does not support \(unknown)")
        }
        if !unknown.isEmpty { step.note = "unsupported keys omitted: \(unknown)" }
        step.body["definition"] = .table(FieldTable(fields.filter { Policy.isKnownKey($0.name) }))
        try planStored(&step, key: key, at: path)
    }

    private func virtualHost(_ name: ShortString) -> VirtualHost {
        if let existing = table.hosts[name] ?? emptyHosts[name] { return existing }
        let created = VirtualHost(name)
        emptyHosts[name] = created
        return created
    }

    private func planExchange(_ step: inout Step) throws {
        let declaration = try ApiCall.exchangeDeclaration(
            step.body.shortString("name"), in: step.host, object: step.body)
        let virtualHost = virtualHost(step.host)
        guard !declaration.name.isEmpty, !declaration.name.hasPrefix("amq.") else {
            step.action = .ignore
            step.note = "the default exchange and amq.* exchanges are reserved for the broker"
            return
        }
        _ = try Exchange(declaration)
        if let existing = virtualHost.exchanges[declaration.name] {
            try virtualHost.requireEqual(declaration, exchange: existing)
        }
        step.action = virtualHost.exchanges[declaration.name] == nil ? .create : .keep
        step.path = ["exchanges", step.host, declaration.name]
        planned[step.host, default: []].insert(.exchange(declaration.name))
    }

    private func planQueue(_ step: inout Step) throws {
        let requested = try ApiCall.queueDeclaration(step.body.shortString("name"), in: step.host, object: step.body)
        let virtualHost = virtualHost(step.host)
        let declaration = virtualHost.withDefaultType(requested)
        guard !declaration.isTemporary, !declaration.name.hasPrefix("amq.") else {
            step.action = .ignore
            step.note = "temporary queues are declared by their clients"
            return
        }
        let settings = try QueueSettings(declared: declaration, isNamed: true)
        if let existing = virtualHost.queues[declaration.name] {
            try virtualHost.requireEqual(declaration, kind: settings.kind, queue: existing)
        }
        step.action = virtualHost.queues[declaration.name] == nil ? .create : .keep
        step.path = ["queues", step.host, declaration.name]
        planned[step.host, default: []].insert(.queue(declaration.name))
    }

    private func planBinding(_ step: inout Step) throws {
        let object = step.body
        let virtualHost = virtualHost(step.host)
        let source = try object.shortString("source")
        let name = try object.shortString("destination")
        let type = try object.text("destination_type", else: "queue")
        let key = try object.shortString("routing_key", else: "")
        step.title = "\(source) to \(name)" + (key.isEmpty ? "" : " with key \(key)")
        guard ["queue", "exchange"].contains(type) else {
            throw ManagementError.badRequest("destination_type must be queue or exchange")
        }
        guard !source.isEmpty else {
            step.action = .ignore
            step.note = "every queue is implicitly bound to the default exchange"
            return
        }
        let destination: Destination = type == "queue" ? .queue(name) : .exchange(name)
        for (endpoint, title) in [
            (Destination.exchange(source), "exchange '\(source)'"), (destination, "\(type) '\(name)'"),
        ]
        where virtualHost.id(of: endpoint) == nil && planned[step.host]?.contains(endpoint) != true {
            throw ManagementError.badRequest("\(title) does not exist and will not be imported")
        }
        let binding = Binding(
            BindingDeclaration(
                destination: destination, source: source, key: key, arguments: try object.object("arguments")))
        step.method = "POST"
        step.path = ["bindings", step.host, "e", source, type == "queue" ? "q" : "e", name]
        step.action = virtualHost.exchanges[source]?.has(binding) ?? false ? .keep : .create
        if step.action == .create { _ = try BindingSelector(of: binding) }
    }

    private func respondWithSteps() {
        // Equal keys keep the steps in their order.
        let source = RowSource(steps) { _ in
            RowKey()
        } row: {
            [
                "list": .text($0.list), "index": .long($0.index), "vhost": .text($0.host), "name": .text($0.title),
                "action": .text($0.action.rawValue), "note": .text($0.note),
            ]
        }
        call.attempt { try ListResponse(call).send(source) }
    }

    // MARK: Execution

    /// Runs the steps with administrator permissions. Steps from the same list run concurrently.
    private func runSteps() {
        while nextIndex < steps.count, runningCount < DefinitionsImport.maxConcurrentSteps {
            guard runningCount == 0 || steps[nextIndex].list == steps[nextIndex - 1].list else { return }
            let index = nextIndex
            let step = steps[nextIndex]
            nextIndex += 1
            guard step.action == .create || step.action == .change else { continue }
            runningCount += 1
            ApiCall(
                step.method, query: ["imported": "true"], body: step.body, by: ApiUser(canModify: true),
                engine: call.engine
            ).start(
                step.path.map(\.bytes)
            ) {
                [self] result in
                if case .failure(let problem) = result {
                    steps[index].action = .fail
                    steps[index].note = problem.reason
                }
                call.engine.after(.zero) { [self] in
                    runningCount -= 1
                    runSteps()
                }
            }
        }
        if nextIndex == steps.count, runningCount == 0 { call.attempt(finish) }
    }

    /// With `?report=true` the response lists the steps. Otherwise a skipped or failed step is an error, so that tools
    /// cannot miss it.
    private func finish() throws {
        guard call.query["report"] != "true" else { return respondWithSteps() }
        let unimported = steps.lazy.filter { $0.action == .skip || $0.action == .fail }
        guard !unimported.isEmpty else { return call.respond(isNew: false) }
        let texts = unimported.prefix(20).map { "\($0.list) '\($0.title)': \($0.note)" }
        throw ManagementError.badRequest(
            "imported all but \(unimported.count) of the definitions: \(texts.joined(separator: "; "))")
    }
}

extension FieldTable {
    /// Whether a virtual host object has only default values.
    fileprivate var hasDefaultHostMetadata: Bool {
        (try? StoredObject.value(.host, of: self) == StoredObject.value(.host, of: [:])) ?? false
    }
}
