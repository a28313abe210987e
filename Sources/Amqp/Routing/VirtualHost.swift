// A virtual host as this broker knows it from the metadata: its exchanges, queues, bindings, policies and rights, and the way of a message
// through them. `DefinitionTable` alone changes the definitions.
//
// Owner: the loop of the queues.

import Basics

/// Where a message goes.
struct Route {
    /// A delayed exchange, from which the message goes on later with these keys.
    struct Wait {
        let exchange: Exchange
        let milliseconds: Int
        let keys: [Name]
    }

    var queues: [QueueDefinition]
    var waits: [Wait] = []

    var isEmpty: Bool { queues.isEmpty && waits.isEmpty }

    /// A route to each of its queues and delayed exchanges alone, with the id of that.
    var parts: [(id: Uuid, route: Route)] {
        waits.map { ($0.exchange.id, Route(queues: [], waits: [$0])) } + queues.map { ($0.id, Route(queues: [$0])) }
    }
}

final class VirtualHost {
    /// Keys of one message: its own, and those in the headers CC and BCC.
    static let keysMax = 100

    let name: Name
    var exchanges: [Name: Exchange] = [:]
    var queues: [Name: QueueDefinition] = [:]
    /// The bindings of each destination, which end with it.
    var incoming: [Destination: Set<Binding>] = [:]
    var policies: [Name: Policy] = [:]
    var operatorPolicies: [Name: Policy] = [:]
    var rights: [Name: Rights] = [:]
    /// For the routing keys of topic exchanges, by user and exchange. Without an entry all keys are allowed.
    var topicRights: [[Name]: Rights] = [:]
    /// The `x-queue-type` of queues that are declared without one; nil for `classic`.
    var usualType: FieldValue?
    /// Rises with each change of the rights.
    var rightsRevision = 0
    /// The channels of this broker that wait for direct replies, by their addresses.
    var replyChannels: [Name: AmqpChannel] = [:]

    init(_ name: Name) {
        self.name = name
        let builtIn = [
            ("amq.direct", "direct"), ("amq.fanout", "fanout"), ("amq.topic", "topic"), ("amq.headers", "headers"),
            ("amq.match", "headers"), ("amq.rabbitmq.trace", "topic"),
        ]
        for (own, type) in builtIn {
            let declaration = ExchangeDeclaration(
                host: name, name: Name(own.utf8), type: Name(type.utf8), isInternal: own.hasSuffix("trace"))
            exchanges[declaration.name] = try? Exchange(declaration)
        }
    }

    func id(of destination: Destination) -> Uuid? {
        switch destination {
        case .queue(let name): queues[name]?.id
        case .exchange(let name): exchanges[name]?.id
        }
    }

    /// The value of the definition of a binding between the present ends; nil if one is missing.
    func ends(of binding: Binding) -> String? {
        exchanges[binding.source].flatMap { source in id(of: binding.destination).map { "\(source.id) \($0)" } }
    }

    // MARK: Policies

    private static func best(_ policies: [Name: Policy], _ name: Name, _ kind: QueueSettings.Kind?) -> (
        name: Name, definition: FieldTable
    )? {
        let matching = policies.filter { $0.value.applies(to: name, kind) }
        return matching.max { ($0.value.priority, $1.key.description) < ($1.value.priority, $0.key.description) }.map {
            ($0.key, $0.value.definition)
        }
    }

    /// `kind` is nil for an exchange.
    func policy(for name: Name, _ kind: QueueSettings.Kind?) -> (name: Name, definition: FieldTable)? {
        VirtualHost.best(policies, name, kind)
    }

    /// What its policies say together.
    func policyDefinition(of queue: QueueDefinition) -> FieldTable {
        Policy.joined(
            queue.policies.usual.flatMap { policies[$0]?.definition } ?? [:],
            queue.policies.ofOperator.flatMap { operatorPolicies[$0]?.definition } ?? [:])
    }

    func applyPolicy(to queue: QueueDefinition) {
        let kind = queue.declared.kind
        queue.policies = (policy(for: queue.name, kind)?.name, VirtualHost.best(operatorPolicies, queue.name, kind)?.name)
        queue.settings = queue.declared
        if queue.policies != (nil, nil) {
            queue.settings.apply(policy: policyDefinition(of: queue), arguments: queue.declaration.arguments)
        }
    }

    /// Gives a new queue the usual type if it can have that, and one that exists its own.
    func withUsualType(_ given: QueueDeclaration) -> QueueDeclaration {
        guard let usualType, given.arguments["x-queue-type"] == nil, given.isDurable, !given.isExclusive, !given.isAutoDelete,
            !given.name.isEmpty
        else { return given }
        var declaration = given
        declaration.arguments["x-queue-type"] = queues[given.name].map { .text($0.declared.kind.rawValue) } ?? usualType
        return declaration
    }

    func applyPolicy(to exchange: Exchange) {
        let key: Name = "alternate-exchange"
        let name = (exchange.declaration.arguments[key] ?? policy(for: exchange.name, nil)?.definition[key])?.name
        exchange.alternate = name == "" ? nil : name
    }

    // MARK: Routing

    /// The queues that get a message, each once, in the same order at every broker. `steps` rises by one for each destination, and for each
    /// word or header that is compared.
    func route(from name: Name, _ keys: [Name], _ properties: Properties, steps: inout Int) -> Route {
        steps += 1
        if name.isEmpty, keys.count == 1 { return Route(queues: queues[keys[0]].map { [$0] } ?? []) }
        var (visited, open, found) = (Set<Destination>(), [Destination.exchange(name)], Route(queues: []))
        while let next = open.popLast() {
            steps += 1
            guard visited.insert(next).inserted else { continue }
            switch next {
            case .queue(let name): if let queue = queues[name] { found.queues.append(queue) }
            case .exchange(""): open += keys.map { .queue($0) }
            case .exchange(let name):
                guard let exchange = exchanges[name] else { continue }
                if let milliseconds = exchange.delay(of: properties) {
                    found.waits.append(Route.Wait(exchange: exchange, milliseconds: milliseconds, keys: keys))
                    continue
                }
                steps += exchange.comparedSize * keys.count
                let destinations = exchange.destinations(keys, properties, chance: steps)
                open += destinations.isEmpty ? exchange.alternate.map { [.exchange($0)] } ?? [] : destinations
            }
        }
        found.queues.sort { $0.id < $1.id }
        found.waits.sort { $0.exchange.id < $1.exchange.id }
        return found
    }
}
