// The definitions of all virtual hosts at one offset of the metadata log. A new view changes only what it concerns.
//
// What has lost its reason is garbage: it does not count, and `DefinitionWriter` removes it from the log. Such are a binding without one of its
// ends, a temporary queue whose broker was fenced or has started anew, and an auto-delete exchange after its last binding.
//
// Owner: the loop of the queues.

import Basics
import ClusterImage
import Configuration
import Replicas

final class DefinitionTable {
    /// What a view has changed.
    struct Changes {
        /// Queues that are new, gone, or may have other settings or leaders.
        var queues: Set<Uuid> = []
        var hasRights = false
    }

    private typealias Entry = (text: String, key: DefinitionKey, value: String)

    private(set) var hosts: [Name: VirtualHost] = [:]
    private(set) var queues: [Uuid: QueueDefinition] = [:]
    /// Keys to remove, with their values.
    private(set) var garbage: [String: String] = [:]
    /// About what the definitions take in memory.
    private(set) var weight = 0
    /// The image that the table is made of; nil before the first.
    private var image: ClusterImage?
    private var changes = Changes()
    /// The definitions that no channel makes, as objects of the management API, by the texts of their keys.
    private var stored: [String: (key: DefinitionKey, object: FieldTable)] = [:]

    var endOffset: Offset { image?.endOffset ?? .zero }

    /// The table has a virtual host whether it was added or not; the handshake of a client asks the metadata.
    func host(_ name: Name) -> VirtualHost {
        if let known = hosts[name] { return known }
        let made = VirtualHost(name)
        hosts[name] = made
        return made
    }

    func value(_ key: String) -> String? { image?.amqpDefinition(key) }

    func keys(_ kind: DefinitionKey.Kind) -> [DefinitionKey] {
        stored.filter { $0.value.key.kind == kind }.sorted { $0.key < $1.key }.map(\.value.key)
    }
    func object(_ key: DefinitionKey) -> FieldTable? { stored[key.text]?.object }
    func objects(_ kind: DefinitionKey.Kind) -> [FieldTable] { keys(kind).compactMap(object) }

    func apply(_ view: ClusterView) -> Changes {
        let former = exchange(&image, with: view.image)
        // The first views of a node do not follow each other.
        let changed = former.map { view.changes.since == $0.endOffset ? view.changes : ImageChanges(from: $0, to: view.image) }
        var (removed, added) = ([Entry](), [Entry]())
        for shard in changed?.groups.filter(DefinitionShard.isOne) ?? view.image.definitionShards {
            let (before, after) = (former?.configuration(.group, shard) ?? [:], view.image.configuration(.group, shard))
            removed += before.compactMap { key, value in after[key] == value ? nil : DefinitionKey(key).map { (key, $0, value) } }
            added += after.compactMap { key, value in before[key] == value ? nil : DefinitionKey(key).map { (key, $0, value) } }
        }
        for entry in removed { remove(entry) }
        if former?.brokers != view.image.brokers { for queue in queues.values where !isAtHome(queue) { abandon(queue) } }
        let topics = changed.map { view.changed.union($0.topics) } ?? Set(view.image.topics.keys)
        // A deleted topic frees its name first.
        for id in topics where view.image.topics[id] == nil { updateTopic(id, nil) }
        for id in topics { if let topic = view.image.topics[id] { updateTopic(id, topic.name) } }
        for entry in added where entry.key.kind != .binding { add(entry) }
        for entry in added where entry.key.kind == .binding { add(entry) }
        for name in Set((removed + added).filter { [.policy, .operatorPolicy].contains($0.key.kind) }.map(\.key.host)) {
            applyPolicies(host(name))
        }
        return exchange(&changes, with: Changes())
    }

    private func add(_ entry: Entry) {
        let (host, name, table) = (host(entry.key.host), entry.key.name, FieldTable(text: entry.value) ?? [:])
        if let fields = entry.key.fields { stored[entry.text] = (entry.key, fields + table) }
        switch entry.key.kind {
        case .user: break
        case .host: host.usualType = table["default_queue_type"]
        case .operatorPolicy: host.operatorPolicies[name] = try? Policy(table)
        case .topicRights: host.topicRights[entry.key.names] = Rights(topics: table, of: name, in: host.name)
        case .policy: host.policies[name] = try? Policy(table)
        case .rights: change(rights: try? Rights(table), of: name, in: host)
        case .exchange:
            guard host.exchanges[name] == nil, let id = table.id,
                let exchange = try? Exchange(ExchangeDeclaration(entry.key, table), id: id)
            else { return }
            (host.exchanges[name], weight) = (exchange, weight + exchange.weight)
            host.applyPolicy(to: exchange)
        case .queue:
            guard let queue = QueueDefinition(temporary: table), queue.key == entry.text else { return }
            if isAtHome(queue), host.queues[name] == nil { insert(queue) } else { garbage[entry.text] = entry.value }
        case .binding:
            guard let binding = entry.key.binding else { return }
            guard host.ends(of: binding) == entry.value, let source = host.exchanges[binding.source],
                (try? source.add(binding)) != nil
            else { return garbage[entry.text] = entry.value }
            host.incoming[binding.destination, default: []].insert(binding)
            (weight, garbage[entry.text]) = (weight + binding.weight, nil)
            if source.declaration.isAutoDelete { garbage[source.key] = nil }
        }
    }

    private func remove(_ entry: Entry) {
        let (host, name) = (host(entry.key.host), entry.key.name)
        stored[entry.text] = nil
        switch entry.key.kind {
        case .user: break
        case .host: (host.usualType, changes.hasRights) = (nil, true)
        case .operatorPolicy: host.operatorPolicies[name] = nil
        case .topicRights: host.topicRights[entry.key.names] = nil
        case .policy: host.policies[name] = nil
        case .rights: change(rights: nil, of: name, in: host)
        case .exchange:
            guard let exchange = host.exchanges[name], exchange.id != .zero,
                exchange.id != FieldTable(text: value(entry.text) ?? "")?.id
            else { break }
            (host.exchanges[name], weight) = (nil, weight - exchange.weight)
            for binding in exchange.bindings + (host.incoming[.exchange(name)] ?? []) { unbind(binding, in: host) }
        case .queue: if let queue = host.queues[name], queue.home != nil { remove(queue) }
        case .binding: if let binding = entry.key.binding { unbind(binding, in: host) }
        }
        garbage[entry.text] = nil
    }

    private func change(rights: Rights?, of user: Name, in host: VirtualHost) {
        (host.rights[user], host.rightsRevision, changes.hasRights) = (rights, host.rightsRevision + 1, true)
    }

    /// The binding does not count any more. If the log still has it, it is garbage.
    private func unbind(_ binding: Binding, in host: VirtualHost) {
        guard host.incoming[binding.destination]?.remove(binding) != nil else { return }
        if host.incoming[binding.destination]?.isEmpty ?? false { host.incoming[binding.destination] = nil }
        weight -= binding.weight
        let key = DefinitionKey(binding, in: host.name).text
        discarded(key)
        guard let source = host.exchanges[binding.source] else { return }
        source.remove(binding)
        if source.declaration.isAutoDelete, !source.isBound, FieldTable(text: value(source.key) ?? "")?.id == source.id {
            discarded(source.key)
        }
    }

    private func discarded(_ key: String) { garbage[key] = value(key) }

    // MARK: Queues

    private func isAtHome(_ queue: QueueDefinition) -> Bool {
        queue.home.map { home in image?.brokers[home.node].map { !$0.isFenced && $0.epoch == home.epoch } ?? false } ?? true
    }

    private func abandon(_ queue: QueueDefinition) {
        remove(queue)
        discarded(queue.key)
    }

    private func updateTopic(_ id: Uuid, _ name: String?) {
        let made = name.flatMap { name in
            name.hasPrefix("queue") ? QueueDefinition(topic: name, id, image?.configuration(.topic, name) ?? [:]) : nil
        }
        if let known = queues[id] {
            guard let made, made.declared.kind == known.declared.kind, known.home == nil else { return remove(known) }
            known.declared = made.declared
            host(known.declaration.host).applyPolicy(to: known)
            changes.queues.insert(id)
        } else if let made {
            // Two brokers have declared the name at one time.
            if let rival = host(made.declaration.host).queues[made.name] { abandon(rival) }
            insert(made)
        }
    }

    private func insert(_ queue: QueueDefinition) {
        let host = host(queue.declaration.host)
        (host.queues[queue.name], queues[queue.id], weight) = (queue, queue, weight + queue.weight)
        host.applyPolicy(to: queue)
        changes.queues.insert(queue.id)
    }

    private func remove(_ queue: QueueDefinition) {
        let host = host(queue.declaration.host)
        (host.queues[queue.name], queues[queue.id], weight) = (nil, nil, weight - queue.weight)
        for binding in host.incoming[.queue(queue.name)] ?? [] { unbind(binding, in: host) }
        changes.queues.insert(queue.id)
    }

    private func applyPolicies(_ host: VirtualHost) {
        for exchange in host.exchanges.values { host.applyPolicy(to: exchange) }
        for queue in host.queues.values {
            host.applyPolicy(to: queue)
            changes.queues.insert(queue.id)
        }
    }
}
