// The AMQP definitions (exchanges, queues, bindings, users, policies and permissions) of all virtual hosts at one
// metadata log offset, updated incrementally. A queue is either a topic, or a temporary queue in the memory of its
// `home` broker.
//
// Orphaned definitions are garbage, which `DefinitionWriter` removes from the metadata. These are bindings without a
// source or destination, temporary queues whose broker was fenced or restarted, and auto-delete exchanges that lost
// their last binding. Such an exchange stays usable until it is removed; the others have no effect.
//
// Owner: the queue loop.

import Basics
import ClusterImage
import Configuration
import ReplicaManagement

final class DefinitionTable {
    /// The effects of a metadata update.
    struct Changes {
        /// Queues that were created or deleted, or whose settings or leader may have changed.
        var queues: Set<Uuid> = []
        var permissionsChanged = false
    }

    private typealias Entry = (text: String, key: DefinitionKey, value: String)

    private(set) var hosts: [ShortString: VirtualHost] = [:]
    private(set) var queues: [Uuid: QueueDefinition] = [:]
    /// Keys to remove, with their values.
    private(set) var garbage: [String: String] = [:]
    /// Approximate memory use.
    private(set) var memoryBytes = 0
    /// The last applied image.
    private var image: ClusterImage?
    private var changes = Changes()
    /// Virtual hosts, users, policies and permissions as management API objects, by encoded key.
    private var stored: [String: (key: DefinitionKey, object: FieldTable)] = [:]

    var endOffset: Offset { image?.endOffset ?? .zero }

    /// Returns the virtual host, creating an entry if needed. The handshake checks its existence in the metadata.
    func host(_ name: ShortString) -> VirtualHost {
        if let existing = hosts[name] { return existing }
        let created = VirtualHost(name)
        hosts[name] = created
        return created
    }

    func value(_ key: String) -> String? { image?.amqpDefinition(key) }

    func keys(_ kind: DefinitionKey.Kind) -> [DefinitionKey] {
        stored.filter { $0.value.key.kind == kind }.sorted { $0.key < $1.key }.map(\.value.key)
    }
    func object(_ key: DefinitionKey) -> FieldTable? { stored[key.text]?.object }
    func objects(_ kind: DefinitionKey.Kind) -> [FieldTable] { keys(kind).compactMap(object) }

    /// Applies the difference to the last image. The metadata groups definitions into shards, and only changed shards
    /// are compared.
    func apply(_ view: ClusterView) -> Changes {
        let previous = exchange(&image, with: view.image)
        // A node's first views are not consecutive, so their difference must be computed.
        let changed = previous.map {
            view.changes.previousEndOffset == $0.endOffset ? view.changes : ImageChanges(from: $0, to: view.image)
        }
        var removed: [Entry] = []
        var added: [Entry] = []
        // Parsed one at a time, because the first image brings all bindings at once.
        var addedBindings: [(text: String, value: String)] = []
        for shard in changed?.shards(of: .amqpDefinitions) ?? view.image.definitionShards {
            let before = previous?.entries(ofShard: shard) ?? [:]
            let after = view.image.entries(ofShard: shard)
            var keptCount = 0
            for (text, value) in after {
                if before[text] == value {
                    keptCount += 1
                } else if text.hasPrefix("binding/") {
                    addedBindings.append((text, value))
                } else if let key = DefinitionKey(text) {
                    added.append((text, key, value))
                }
            }
            guard keptCount < before.count else { continue }
            removed += before.compactMap { key, value in
                after[key] == value ? nil : DefinitionKey(key).map { (key, $0, value) }
            }
        }
        for entry in removed { remove(entry) }
        if previous?.brokers != view.image.brokers {
            for queue in queues.values where !hasLiveHomeBroker(queue) { abandon(queue) }
        }
        // A queue's share group has the name of its topic.
        let groupTopics = changed?.groups.compactMap { view.image.topicIds[$0] } ?? []
        let topics = changed.map { view.changedTopicIds.union($0.topics + groupTopics) } ?? Set(view.image.topics.keys)
        // Apply deletions first, because a new topic may reuse the name.
        for id in topics where view.image.topics[id] == nil { updateTopic(id, name: nil) }
        for id in topics { if let topic = view.image.topics[id] { updateTopic(id, name: topic.name) } }
        // Policies come first, so that they are ranked only once for all new queues and exchanges.
        for entry in added where entry.key.kind.isPolicy { add(entry) }
        for entry in added where !entry.key.kind.isPolicy { add(entry) }
        for (text, value) in addedBindings { if let key = DefinitionKey(text) { add((text, key, value)) } }
        for name in Set((removed + added).filter(\.key.kind.isPolicy).map(\.key.host)) {
            changes.queues.formUnion(host(name).applyChangedPolicies())
        }
        return exchange(&changes, with: Changes())
    }

    private func add(_ entry: Entry) {
        let host = host(entry.key.host)
        let name = entry.key.name
        let table = FieldTable(text: entry.value) ?? [:]
        if let fields = entry.key.fields { stored[entry.text] = (entry.key, fields + table) }
        switch entry.key.kind {
        case .user: break
        case .host: host.defaultQueueType = table["default_queue_type"]
        case .operatorPolicy: host.operatorPolicies[name] = try? Policy(table)
        case .topicRights: host.topicPermissions[entry.key.names] = Permissions(topics: table, of: name, in: host.name)
        case .policy: host.policies[name] = try? Policy(table)
        case .rights: change(permissions: try? Permissions(table), of: name, in: host)
        case .exchange:
            guard host.exchanges[name] == nil, let id = table.id,
                let exchange = try? Exchange(ExchangeDeclaration(entry.key, table: table), id: id)
            else { return }
            host.exchanges[name] = exchange
            memoryBytes += exchange.memoryBytes
            host.applyPolicy(to: exchange)
        case .queue:
            guard let queue = QueueDefinition(temporary: table), queue.key == entry.text else { return }
            if hasLiveHomeBroker(queue), host.queues[name] == nil {
                insert(queue)
            } else {
                garbage[entry.text] = entry.value
            }
        case .binding:
            guard let binding = entry.key.binding else { return }
            guard host.endpointIds(of: binding) == entry.value, let source = host.exchanges[binding.source],
                (try? changeBindings(of: source) { try source.add(binding) }) != nil
            else {
                garbage[entry.text] = entry.value
                return
            }
            host.bindingsByDestination[binding.destination, default: []].insert(binding)
            memoryBytes += binding.memoryBytes
            garbage[entry.text] = nil
            if source.declaration.isAutoDelete { garbage[source.key] = nil }
        }
    }

    private func remove(_ entry: Entry) {
        let host = host(entry.key.host)
        let name = entry.key.name
        stored[entry.text] = nil
        switch entry.key.kind {
        case .user: break
        case .host:
            host.defaultQueueType = nil
            changes.permissionsChanged = true
        case .operatorPolicy: host.operatorPolicies[name] = nil
        case .topicRights: host.topicPermissions[entry.key.names] = nil
        case .policy: host.policies[name] = nil
        case .rights: change(permissions: nil, of: name, in: host)
        case .exchange:
            guard let exchange = host.exchanges[name], exchange.id != .zero,
                exchange.id != FieldTable(text: value(entry.text) ?? "")?.id
            else { break }
            host.exchanges[name] = nil
            memoryBytes -= exchange.memoryBytes
            for binding in exchange.bindings + (host.bindingsByDestination[.exchange(name)] ?? []) {
                unbind(binding, in: host)
            }
        case .queue: if let queue = host.queues[name], queue.temporaryHome != nil { remove(queue) }
        case .binding: if let binding = entry.key.binding { unbind(binding, in: host) }
        }
        garbage[entry.text] = nil
    }

    private func change(permissions: Permissions?, of user: ShortString, in host: VirtualHost) {
        host.permissions[user] = permissions
        host.permissionsRevision += 1
        changes.permissionsChanged = true
    }

    /// Deactivates the binding, and marks it as garbage if it is still in the log.
    private func unbind(_ binding: Binding, in host: VirtualHost) {
        guard host.bindingsByDestination[binding.destination]?.remove(binding) != nil else { return }
        if host.bindingsByDestination[binding.destination]?.isEmpty ?? false {
            host.bindingsByDestination[binding.destination] = nil
        }
        memoryBytes -= binding.memoryBytes
        let key = DefinitionKey(binding, in: host.name).text
        markGarbage(key)
        guard let source = host.exchanges[binding.source] else { return }
        changeBindings(of: source) { source.remove(binding) }
        if source.declaration.isAutoDelete, !source.isBound, FieldTable(text: value(source.key) ?? "")?.id == source.id
        {
            markGarbage(source.key)
        }
    }

    /// Accounts for the effect of `change` on the size of the exchange's index.
    private func changeBindings(of source: Exchange, change: () throws -> Void) rethrows {
        let before = source.indexBytes
        try change()
        memoryBytes += source.indexBytes - before
    }

    private func markGarbage(_ key: String) { garbage[key] = value(key) }

    // MARK: Queues

    private func hasLiveHomeBroker(_ queue: QueueDefinition) -> Bool {
        queue.temporaryHome.map { home in
            image?.brokers[home.node].map { !$0.isFenced && $0.epoch == home.epoch } ?? false
        }
            ?? true
    }

    private func abandon(_ queue: QueueDefinition) {
        remove(queue)
        markGarbage(queue.key)
    }

    /// Adds, updates or removes the queue that a topic backs. `name` is nil if the topic was deleted.
    private func updateTopic(_ id: Uuid, name: String?) {
        let created = name.flatMap { name in
            name.hasPrefix("queue")
                ? QueueDefinition(
                    topic: name, id: id, values: image?.configuration(.topic, name: name) ?? [:],
                    group: image?.configuration(.group, name: name) ?? [:]) : nil
        }
        if let existing = queues[id] {
            guard let created, created.declared.kind == existing.declared.kind, existing.temporaryHome == nil else {
                return remove(existing)
            }
            existing.declared = created.declared
            host(existing.declaration.host).applyPolicy(to: existing)
            changes.queues.insert(id)
        } else if let created {
            // Two brokers declared the same name concurrently. The topic-backed queue wins.
            if let conflicting = host(created.declaration.host).queues[created.name] { abandon(conflicting) }
            insert(created)
        }
    }

    private func insert(_ queue: QueueDefinition) {
        let host = host(queue.declaration.host)
        host.queues[queue.name] = queue
        queues[queue.id] = queue
        memoryBytes += queue.memoryBytes
        host.applyPolicy(to: queue)
        changes.queues.insert(queue.id)
    }

    private func remove(_ queue: QueueDefinition) {
        let host = host(queue.declaration.host)
        host.queues[queue.name] = nil
        queues[queue.id] = nil
        memoryBytes -= queue.memoryBytes
        for binding in host.bindingsByDestination[.queue(queue.name)] ?? [] { unbind(binding, in: host) }
        changes.queues.insert(queue.id)
    }
}
