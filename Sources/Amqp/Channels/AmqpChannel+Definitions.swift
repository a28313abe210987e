// Declares and deletes exchanges, queues and bindings. A declare that has changed the definitions begins again, since another broker may have
// been first: then it finds what there is now, and compares that.

import Basics
import Bytes
import ClusterImage
import Metadata
import Monitoring
import Operations
import Replicas
import Shares

extension AmqpChannel {
    private func commit(_ change: DefinitionChange, _ method: ClientMethod, then: @escaping () throws(AmqpError) -> Void)
        throws(AmqpError)
    {
        commitCount += 1
        guard commitCount <= 5 else { throw AmqpError(.resourceError, "others delete again and again what this client declares") }
        let finish = waiting(method) { [self] (error: AmqpError?) throws(AmqpError) in
            if let error { throw error }
            if isOpen { try then() }
        }
        host.writer.commit(change, then: finish)
    }

    // MARK: Exchanges

    func declare(_ given: ExchangeDeclaration, _ method: ClientMethod) throws(AmqpError) {
        var declaration = given
        (declaration.name, declaration.host) = (given.name.withoutLineEnds, virtualHost.name)
        guard !declaration.isPassive, !declaration.name.isEmpty else {
            _ = try virtualHost.exchange(declaration.name)
            return respond(to: method)
        }
        try client.require(.configure, .exchange(declaration.name), for: .exchangeDeclare)
        let made = try Exchange(declaration)
        if made.isDelayed, let gap = host.node.featureGaps[.delaysAndIds], gap.isCertain {
            throw AmqpError(.preconditionFailed, "no delayed exchange can be declared until \(gap.end)")
        }
        var change = DefinitionChange()
        if let known = virtualHost.exchanges[made.name], host.table.garbage[made.key] == nil {
            try virtualHost.requireEqual(declaration, known)
            return respond(to: method)
        }
        try virtualHost.requireFree(made.name, "exchange")
        if let alternate = made.alternate {
            try client.require(.read, .exchange(made.name), for: .exchangeDeclare)
            try client.require(.write, .exchange(alternate), for: .exchangeDeclare)
        }
        try host.requireRoom(made.weight)
        var table = declaration.table
        table["id"] = .text("\(host.makeId())")
        host.writer.remove(made.key, in: &change)
        change.setIfMissing(made.key, table.text)
        try commit(change, method) { [self] () throws(AmqpError) in try declare(given, method) }
    }

    func deleteExchange(_ name: Name, ifUnused: Bool, _ method: ClientMethod) throws(AmqpError) {
        guard !name.isEmpty else { throw VirtualHost.defaultExchangeError }
        guard !name.hasPrefix("amq.") else {
            throw AmqpError(.accessRefused, "deletion of system \(Title.exchange(name, in: virtualHost.name)) not allowed")
        }
        try client.require(.configure, .exchange(name), for: .exchangeDelete)
        guard let exchange = virtualHost.exchanges[name] else { return respond(to: method) }
        guard !ifUnused || !exchange.isBound else { throw AmqpError(.preconditionFailed, "\(exchange.title) in use") }
        var change = DefinitionChange()
        host.writer.remove(exchange.key, in: &change)
        try commit(change, method) { [self] in respond(to: method) }
    }

    // MARK: Queues

    private func queueName(_ given: Name) throws(AmqpError) -> Name {
        guard given.isEmpty else { return given.withoutLineEnds }
        guard let lastQueue else { throw AmqpError(.notFound, "no previously declared queue") }
        return lastQueue
    }

    /// Returns a queue that the client reads.
    func queue(_ given: Name, for method: AuditedMethod) throws(AmqpError) -> QueueDefinition {
        let name = try queueName(given)
        try client.require(.read, .queue(name), for: method)
        return try virtualHost.queue(name, for: client)
    }

    func respond(to method: ClientMethod, declared name: Name, _ answer: Answer) {
        respond(to: method) {
            $0.write(name: name)
            $0.writeInteger(UInt32(clamping: answer.readyCount))
            $0.writeInteger(UInt32(clamping: answer.consumerCount))
        }
    }

    func declare(_ given: QueueDeclaration, _ method: ClientMethod) throws(AmqpError) {
        var declaration = given
        (declaration.name, declaration.host) = (given.name.withoutLineEnds, virtualHost.name)
        guard declaration.name != AmqpChannel.replyQueue else {
            return respond(to: method, declared: declaration.name, Answer(consumerCount: 1))
        }
        guard !declaration.name.hasPrefix(AmqpChannel.replyPrefix) else { return findRequester(at: declaration.name, method) }
        guard !declaration.isPassive else { return try count(virtualHost.queue(declaration.name, for: client), given, method) }
        let isNamed = !declaration.name.isEmpty
        declaration = virtualHost.withUsualType(declaration)
        host.count(.queueDeclared)
        if !isNamed { declaration.name = host.makeName("amq.gen-") }
        try client.require(.configure, .queue(declaration.name), for: .queueDeclare)
        let settings = try QueueSettings(declared: declaration, isNamed: isNamed)
        if isNamed, virtualHost.queues[declaration.name] == nil { try virtualHost.requireFree(declaration.name, "queue") }
        // An exclusive queue ends with its connection in any case.
        declaration.isDurable = declaration.isDurable && !declaration.isExclusive
        try create(declaration, settings, given, method, isMade: false)
    }

    private func count(_ queue: QueueDefinition, _ given: QueueDeclaration, _ method: ClientMethod) {
        ask(.count, of: queue, method) { [self] answer throws(AmqpError) in
            guard isOpen else { return }
            guard let answer else { return try declare(given, method) }
            lastQueue = queue.name
            respond(to: method, declared: queue.name, answer)
        }
    }

    /// `isMade`: this method has asked for the queue.
    private func create(
        _ declaration: QueueDeclaration, _ settings: QueueSettings, _ given: QueueDeclaration, _ method: ClientMethod, isMade: Bool
    ) throws(AmqpError) {
        if let known = virtualHost.queues[declaration.name] {
            guard !known.isDoomed else {
                return try commit(host.writer.removal(of: [known]), method) { [self] () throws(AmqpError) in
                    try create(declaration, settings, given, method, isMade: false)
                }
            }
            try virtualHost.requireEqual(declaration, settings.kind, virtualHost.queue(known.name, for: client))
            guard isMade else { return count(known, given, method) }
            host.count(.queueCreated)
            guard known.settings.unusedMax == nil else { return count(known, given, method) }
            lastQueue = known.name
            return respond(to: method, declared: known.name, Answer())
        }
        if let exchange = settings.deadLetterExchange {
            try client.require(.read, .queue(declaration.name), for: .queueDeclare)
            try client.require(.write, .exchange(exchange), for: .queueDeclare)
        }
        try host.requireRoom(2048 + declaration.arguments.weight)
        try commit(creation(of: declaration, settings), method) { [self] () throws(AmqpError) in
            try create(declaration, settings, given, method, isMade: true)
        }
    }

    private func creation(of declaration: QueueDeclaration, _ settings: QueueSettings) throws(AmqpError) -> DefinitionChange {
        guard declaration.isTemporary else {
            guard host.context.view.topic(declaration.topic) == nil else {
                throw AmqpError(
                    .preconditionFailed,
                    "\(Title.queue(declaration.name, in: declaration.host)) needs the topic \(declaration.topic), which is something else:"
                        + " delete that, or choose another name")
            }
            if settings.kind != .stream {
                try requireShareGroups()
                // So the first message need not wait for it.
                host.groups.states.createTopicIfMissing()
            }
            return DefinitionChange(creating: declaration, settings)
        }
        var (change, table) = (DefinitionChange(), declaration.table)
        let key = DefinitionKey(.queue, declaration.host, declaration.name).text
        table["id"] = .text("\(host.makeId())")
        (table["home"], table["epoch"]) = (.long(Int(host.nodeId.rawValue)), .long(Int(host.node.brokerEpoch)))
        if declaration.isExclusive { table["owner"] = .long(Int(truncatingIfNeeded: client.id)) }
        // A queue of this name may have ended with its broker.
        host.writer.remove(key, in: &change)
        change.setIfMissing(key, table.text)
        return change
    }

    /// What is done of a queue is the state of its share group.
    private func requireShareGroups() throws(AmqpError) {
        if let gap = host.node.featureGaps[.shareGroups], gap.isCertain {
            throw AmqpError(.preconditionFailed, "no durable queue can be declared until \(gap.end)")
        }
        guard host.groups.isServed else {
            throw AmqpError(
                .preconditionFailed, "durable queues need share groups: raise the feature share.version of the cluster to 1")
        }
    }

    func purge(_ name: Name, _ method: ClientMethod) throws(AmqpError) {
        let queue = try queue(name, for: .queuePurge)
        guard queue.declared.kind != .stream else {
            throw AmqpError(.notImplemented, "queue.purge not supported by stream queues \(queue.title)")
        }
        ask(.purge, of: queue, method) { [self] answer throws(AmqpError) in
            guard let answer else { throw AmqpError(.notFound, "no \(queue.title)") }
            respond(to: method) { $0.writeInteger(UInt32(clamping: answer.readyCount)) }
        }
    }

    /// Responds with the number of its ready messages. It is no error if there is no such queue.
    func deleteQueue(_ given: Name, ifUnused: Bool, ifEmpty: Bool, _ method: ClientMethod) throws(AmqpError) {
        let name = try queueName(given)
        try client.require(.configure, .queue(name), for: .queueDelete)
        guard virtualHost.queues[name] != nil else { return respond(to: method) { $0.writeInteger(UInt32(0)) } }
        let queue = try virtualHost.queue(name, for: client)
        let delete = { [self] (answer: Answer?) throws(AmqpError) in
            let counts = answer ?? Answer()
            guard !ifEmpty || counts.readyCount == 0 else { throw AmqpError(.preconditionFailed, "\(queue.title) not empty") }
            guard !ifUnused || counts.consumerCount == 0 else { throw AmqpError(.preconditionFailed, "\(queue.title) in use") }
            queue.doomedIn = queue.home == nil ? nil : queue.doomedIn
            try commit(host.writer.removal(of: [queue]), method) { [self] in
                host.count(.queueDeleted)
                respond(to: method) { $0.writeInteger(UInt32(clamping: queue.declared.kind == .stream ? 0 : counts.readyCount)) }
            }
        }
        guard !ifUnused, !ifEmpty else { return ask(.count, of: queue, method, then: delete) }
        // A queue without a leader can be deleted, too.
        let finish = waiting(method) { (reply: QueueHandle.Reply) throws(AmqpError) in
            if case .answered(let answer) = reply { try delete(answer) } else { try delete(nil) }
        }
        host.handle(of: queue).ask(.count, within: .seconds(5), then: finish)
    }

    // MARK: Bindings

    /// Returns a binding that the client may make or remove. An empty key beside an empty name of a queue stands for that name, too.
    func checked(_ given: BindingDeclaration, isUnbind: Bool) throws(AmqpError) -> Binding {
        var binding = given
        binding.source = given.source.withoutLineEnds
        switch given.destination {
        case .exchange(let name): binding.destination = .exchange(name.withoutLineEnds)
        case .queue(let name):
            binding.destination = .queue(try queueName(name))
            if name.isEmpty, given.key.isEmpty { binding.key = try queueName(name) }
        }
        guard !binding.source.isEmpty, binding.destination != .exchange("") else { throw VirtualHost.defaultExchangeError }
        let method: AuditedMethod =
            switch binding.destination {
            case .queue: isUnbind ? .queueUnbind : .queueBind
            case .exchange: isUnbind ? .exchangeUnbind : .exchangeBind
            }
        try client.require(.write, binding.destination, for: method)
        try client.require(.read, .exchange(binding.source), for: method)
        try client.require(.read, keys: [binding.key], of: binding.source, for: method)
        return Binding(binding)
    }

    func bind(_ binding: Binding, _ method: ClientMethod) throws(AmqpError) {
        let source = try virtualHost.exchange(binding.source)
        switch binding.destination {
        case .queue(let name): _ = try virtualHost.queue(name, for: client)
        case .exchange(let name): _ = try virtualHost.exchange(name)
        }
        guard !source.has(binding), let ends = virtualHost.ends(of: binding) else { return respond(to: method) }
        try source.check(binding)
        try host.requireRoom(binding.weight)
        var change = DefinitionChange()
        change.set(DefinitionKey(binding, in: virtualHost.name).text, ends)
        if source.declaration.isAutoDelete, var table = host.table.value(source.key).flatMap({ FieldTable(text: $0) }) {
            // Another value, so that no broker removes the exchange for a last binding that it has seen go.
            table["stamp"] = .text("\(host.makeId())")
            host.writer.remove(source.key, in: &change)
            change.setIfMissing(source.key, table.text)
        }
        try commit(change, method) { [self] () throws(AmqpError) in try bind(binding, method) }
    }

    /// It is no error if there is no such binding.
    func unbind(_ binding: Binding, _ method: ClientMethod) throws(AmqpError) {
        if case .queue(let name) = binding.destination, virtualHost.queues[name] != nil {
            _ = try virtualHost.queue(name, for: client)
        }
        guard virtualHost.exchanges[binding.source]?.has(binding) ?? false else { return respond(to: method) }
        var change = DefinitionChange()
        host.writer.remove(DefinitionKey(binding, in: virtualHost.name).text, in: &change)
        try commit(change, method) { [self] in respond(to: method) }
    }
}
