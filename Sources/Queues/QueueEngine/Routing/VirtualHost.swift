// A virtual host's exchanges, queues, bindings, policies and permissions, and message routing through them. This
// is a value, and only `DefinitionTable` changes it.

package import AmqpEncoding
package import Basics

/// The destinations of a message.
package struct Route {
    /// A delayed exchange that will route the message later with these keys.
    struct Delay {
        let exchange: Exchange
        let milliseconds: Int
        let keys: [ShortString]
    }

    package var queues: [QueueDefinition]
    var delays: [Delay] = []
    /// Whether every message with the same exchange and routing keys has this route.
    var dependsOnlyOnKeys = true
    /// The work of the bindings' selectors.
    var selectorSteps = 0

    package init(queues: [QueueDefinition]) { self.queues = queues }

    init(queues: [QueueDefinition], delays: [Delay]) {
        self.queues = queues
        self.delays = delays
    }

    var destinationCount: Int { queues.count + delays.count }
    package var isEmpty: Bool { queues.isEmpty && delays.isEmpty }
}

package struct VirtualHost: Sendable {
    /// The maximum number of routing keys per message, including those in the CC and BCC headers.
    static let maxKeys = 100

    package let name: ShortString
    package var exchanges: SharedDictionary<ShortString, Exchange> = [:]
    package var queues: SharedDictionary<ShortString, QueueDefinition> = [:]
    /// Bindings by destination, so that they can be removed with it.
    package var bindingsByDestination: SharedDictionary<Destination, SharedSet<Binding>> = [:]
    var policies = PolicySet()
    var operatorPolicies = PolicySet()
    var permissions: [ShortString: Permissions] = [:]
    /// For the routing keys of topic exchanges, by user and exchange. Without an entry all keys are allowed.
    var topicPermissions: [[ShortString]: Permissions] = [:]
    /// The `x-queue-type` of queues that are declared without one; nil for `classic`.
    var defaultQueueType: FieldValue?
    /// Incremented whenever permissions change.
    package internal(set) var permissionsRevision = 0
    /// Incremented whenever bindings change.
    package internal(set) var bindingsRevision = 0

    package init(_ name: ShortString) {
        self.name = name
        let builtIn = [
            ("amq.direct", "direct"), ("amq.fanout", "fanout"), ("amq.topic", "topic"), ("amq.headers", "headers"),
            ("amq.match", "headers"), ("amq.rabbitmq.trace", "topic"),
        ]
        for (exchangeName, type) in builtIn {
            let declaration = ExchangeDeclaration(
                host: name, name: ShortString(exchangeName.utf8), type: ShortString(type.utf8),
                isInternal: exchangeName.hasSuffix("trace"))
            exchanges[declaration.name] = try? Exchange(declaration)
        }
    }

    package func id(of destination: Destination) -> Uuid? {
        switch destination {
        case .queue(let name): queues[name]?.id
        case .exchange(let name): exchanges[name]?.id
        }
    }

    /// Excludes a queue's implicit binding to the default exchange.
    package func storedBindings(to destination: Destination) -> [Binding] {
        bindingsByDestination[destination].map(Array.init) ?? []
    }

    /// A binding's stored value: the current source and destination IDs. Nil if either is missing.
    func endpointIds(of binding: Binding) -> String? {
        exchanges[binding.source].flatMap { source in id(of: binding.destination).map { "\(source.id) \($0)" } }
    }

    // MARK: Policies

    /// Applies the policies that changed since the last call. Returns the new definitions of the affected queues,
    /// which the caller must store.
    mutating func applyChangedPolicies() -> [QueueDefinition] {
        let changes = policies.takeChanges()
        let operatorChanges = operatorPolicies.takeChanges()
        for (name, exchange) in exchanges {
            let policy = policies.select(for: name, kind: nil, current: exchange.policy, after: changes)
            if policy != exchange.policy || changes.contains(policy) { setPolicy(policy, of: exchange) }
        }
        var affected: [QueueDefinition] = []
        for (name, queue) in queues {
            let kind = queue.declared.kind
            let old = queue.policies
            let new = (
                policies.select(for: name, kind: kind, current: old.user, after: changes),
                operatorPolicies.select(for: name, kind: kind, current: old.operatorPolicy, after: operatorChanges)
            )
            if new != old || changes.contains(old.user) || operatorChanges.contains(old.operatorPolicy) {
                affected.append(QueueDefinition(queue, policies: new, definition: definition(of: new)))
            }
        }
        return affected
    }

    /// A queue's policy merged with its operator policy.
    package func definition(of names: QueueDefinition.Policies) -> FieldTable {
        Policy.merged(
            names.user.flatMap { policies[$0]?.definition } ?? [:],
            limits: names.operatorPolicy.flatMap { operatorPolicies[$0]?.definition } ?? [:])
    }

    /// Returns the queue with the policies that match it.
    mutating func applyPolicies(to queue: QueueDefinition) -> QueueDefinition {
        let kind = queue.declared.kind
        let names = (policies.select(for: queue.name, kind: kind), operatorPolicies.select(for: queue.name, kind: kind))
        return QueueDefinition(queue, policies: names, definition: definition(of: names))
    }

    /// Fills in a missing `x-queue-type` for eligible queues: the existing queue's type, or else the default.
    package func withDefaultType(_ requested: QueueDeclaration) -> QueueDeclaration {
        guard let defaultQueueType, requested.arguments["x-queue-type"] == nil, requested.isDurable,
            !requested.isExclusive, !requested.isAutoDelete, !requested.name.isEmpty
        else { return requested }
        var declaration = requested
        declaration.arguments["x-queue-type"] =
            queues[requested.name].map { .text($0.declared.kind.rawValue) } ?? defaultQueueType
        return declaration
    }

    /// Adds the exchange with the policy that matches it.
    mutating func add(_ exchange: Exchange) { setPolicy(policies.select(for: exchange.name, kind: nil), of: exchange) }

    private mutating func setPolicy(_ policy: ShortString?, of exchange: Exchange) {
        let key: ShortString = "alternate-exchange"
        let name = (exchange.declaration.arguments[key] ?? policy.flatMap { policies[$0]?.definition[key] })?
            .shortString
        var changed = exchange
        changed.policy = policy
        changed.alternate = name == "" ? nil : name
        exchanges[exchange.name] = changed
    }

    // MARK: Routing

    /// Returns a message's destinations without duplicates, in the same order on every broker, following
    /// exchange-to-exchange bindings and alternate exchanges. Increments `steps` for each destination visited and each
    /// word or header compared. Callers use that count to yield the event loop, and it also seeds random exchanges.
    func route(
        from name: ShortString, keys: [ShortString], properties: Properties, conventions: any QueueConventions,
        steps: inout Int
    ) -> Route {
        steps += 1
        if name.isEmpty, keys.count == 1 { return Route(queues: queues[keys[0]].map { [$0] } ?? []) }
        // Exchanges are visited in hash order, so only the count before and after the whole search is reproducible.
        let seed = steps
        var visited = Set<Destination>()
        var pending = [Destination.exchange(name)]
        var found = Route(queues: [])
        while let next = pending.popLast() {
            steps += 1
            guard visited.insert(next).inserted else { continue }
            switch next {
            case .queue(let name): if let queue = queues[name] { found.queues.append(queue) }
            case .exchange(""): pending += keys.map { .queue($0) }
            case .exchange(let name):
                guard let exchange = exchanges[name] else { continue }
                if exchange.isDelayed || exchange.kind == .headers || exchange.kind.picksOneBinding {
                    found.dependsOnlyOnKeys = false
                }
                if let milliseconds = exchange.delay(of: properties) {
                    found.delays.append(Route.Delay(exchange: exchange, milliseconds: milliseconds, keys: keys))
                    continue
                }
                let destinations = exchange.destinations(
                    keys, properties: properties, conventions: conventions, seed: seed, steps: &steps,
                    route: &found)
                pending += destinations.isEmpty ? exchange.alternate.map { [.exchange($0)] } ?? [] : destinations
            }
        }
        // A selector's steps are much cheaper than those of routing.
        steps += found.selectorSteps / 8
        found.queues.sort { $0.id < $1.id }
        found.delays.sort { $0.exchange.id < $1.exchange.id }
        return found
    }
}
