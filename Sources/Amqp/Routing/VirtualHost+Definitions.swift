// Declares and deletes exchanges, queues and bindings.

extension VirtualHost {
    private static let defaultExchangeError = AmqpError(.accessRefused, "operation not permitted on the default exchange")

    // MARK: Exchanges

    func exchange(_ name: Name) throws(AmqpError) -> Exchange {
        guard !name.isEmpty else { throw VirtualHost.defaultExchangeError }
        guard let exchange = exchanges[name] else { throw AmqpError(.notFound, "no \(Resource.exchange(name))") }
        return exchange
    }

    func declare(_ given: ExchangeDeclaration) throws(AmqpError) {
        var declaration = given
        declaration.name = given.name.withoutLineEnds
        guard !declaration.isPassive, !declaration.name.isEmpty else { return _ = try exchange(declaration.name) }
        let made = try Exchange(declaration)
        guard let known = exchanges[made.name]?.declaration else {
            try requireFree(made.name, "exchange")
            try definitionMemory.take(made.weight)
            exchanges[made.name] = made
            return
        }
        let resource = Resource.exchange(made.name)
        try requireEqual("type", declaration.type, known.type, resource)
        try requireEqual("durable", declaration.isDurable, known.isDurable, resource)
        try requireEqual("internal", declaration.isInternal, known.isInternal, resource)
        try requireEqual("auto_delete", declaration.isAutoDelete, known.isAutoDelete, resource)
        try requireEquivalent("alternate-exchange", declaration.arguments, known.arguments, resource)
    }

    func deleteExchange(_ given: Name, ifUnused: Bool) throws(AmqpError) {
        let name = given.withoutLineEnds
        guard !name.isEmpty else { throw VirtualHost.defaultExchangeError }
        guard !name.hasPrefix("amq.") else {
            throw AmqpError(.accessRefused, "deletion of system \(Resource.exchange(name)) not allowed")
        }
        guard let exchange = exchanges[name] else { return }
        guard !ifUnused || !exchange.isBound else { throw AmqpError(.preconditionFailed, "\(Resource.exchange(name)) in use") }
        remove(forget(exchange))
    }

    /// Returns the bindings that end with the exchange.
    private func forget(_ exchange: Exchange) -> [Binding] {
        exchanges[exchange.name] = nil
        definitionMemory.used -= exchange.weight
        return exchange.bindings + (incoming[.exchange(exchange.name)] ?? [])
    }

    // MARK: Queues

    /// Returns a queue that `client` may use.
    func queue(_ name: Name, for client: AmqpClient) throws(AmqpError) -> MemoryQueue {
        guard let queue = queues[name] else { throw AmqpError(.notFound, "no \(Resource.queue(name))") }
        guard queue.owner == nil || queue.owner === client else { throw VirtualHost.locked(name) }
        return queue
    }

    private static func locked(_ name: Name) -> AmqpError {
        AmqpError(
            .resourceLocked,
            "cannot obtain exclusive access to locked \(Resource.queue(name)). It could be originally declared on another connection or the"
                + " exclusive property value does not match that of the original declaration.")
    }

    func declare(_ given: QueueDeclaration, for client: AmqpClient) throws(AmqpError) -> MemoryQueue {
        var declaration = given
        declaration.name = given.name.withoutLineEnds
        guard !declaration.isPassive else { return try queue(declaration.name, for: client) }
        let isNamed = !declaration.name.isEmpty
        if !isNamed { declaration.name = makeName("amq.gen-") }
        let settings = try QueueSettings(declaration, isNamed: isNamed)
        // An exclusive queue ends with its connection in any case.
        declaration.isDurable = declaration.isDurable && !declaration.isExclusive
        guard queues[declaration.name] != nil else {
            if isNamed { try requireFree(declaration.name, "queue") }
            let made = MemoryQueue(declaration, settings, owner: declaration.isExclusive ? client : nil, self)
            try definitionMemory.take(made.weight)
            queues[made.name] = made
            made.owner?.exclusiveQueues.insert(made.name)
            return made
        }
        let (known, resource) = (try queue(declaration.name, for: client), Resource.queue(declaration.name))
        guard declaration.isExclusive == known.declaration.isExclusive else { throw VirtualHost.locked(known.name) }
        try requireEqual("durable", declaration.isDurable, known.declaration.isDurable, resource)
        try requireEqual("auto_delete", declaration.isAutoDelete, known.declaration.isAutoDelete, resource)
        try requireEqual("x-queue-type", settings.kind, known.settings.kind, resource)
        for name in settings.kind.arguments {
            try requireEquivalent(name, declaration.arguments, known.declaration.arguments, resource)
        }
        return known
    }

    /// Deletes the queue with its messages, its consumers and its bindings.
    func delete(_ queue: MemoryQueue) {
        guard queues[queue.name] === queue else { return }
        queues[queue.name] = nil
        definitionMemory.used -= queue.weight
        queue.owner?.exclusiveQueues.remove(queue.name)
        queue.close()
        remove(Array(incoming[.queue(queue.name)] ?? []))
    }

    // MARK: Bindings

    func bind(_ declared: BindingDeclaration, for client: AmqpClient) throws(AmqpError) {
        let (binding, source) = (Binding(declared), try exchange(declared.source))
        switch binding.destination {
        case .queue(let name): _ = try queue(name, for: client)
        case .exchange(let name): _ = try exchange(name)
        }
        guard !source.has(binding) else { return }
        try definitionMemory.take(binding.weight)
        do {
            try source.add(binding)
        } catch {
            definitionMemory.used -= binding.weight
            throw error
        }
        incoming[binding.destination, default: []].insert(binding)
    }

    /// It is no error if there is no such binding.
    func unbind(_ declared: BindingDeclaration, for client: AmqpClient) throws(AmqpError) {
        guard !declared.source.isEmpty, declared.destination != .exchange("") else { throw VirtualHost.defaultExchangeError }
        if case .queue(let name) = declared.destination, queues[name] != nil { _ = try queue(name, for: client) }
        remove([Binding(declared)])
    }

    /// An auto-delete exchange ends with its last binding, and those to it with the exchange.
    private func remove(_ bindings: [Binding]) {
        var open = bindings
        while let binding = open.popLast() {
            guard incoming[binding.destination]?.remove(binding) != nil else { continue }
            if incoming[binding.destination]?.isEmpty ?? false { incoming[binding.destination] = nil }
            definitionMemory.used -= binding.weight
            guard let source = exchanges[binding.source] else { continue }
            source.remove(binding)
            if source.declaration.isAutoDelete, !source.isBound { open += forget(source) }
        }
    }

    // MARK: Checks

    private func requireFree(_ name: Name, _ kind: String) throws(AmqpError) {
        if name.hasPrefix("amq.") { throw AmqpError(.accessRefused, "\(kind) name '\(name)' contains reserved prefix 'amq.*'") }
    }

    private func inequivalent(_ name: Name, _ received: String, _ current: String, _ resource: String) -> AmqpError {
        AmqpError(.preconditionFailed, "inequivalent arg '\(name)' for \(resource): received \(received) but current is \(current)")
    }

    private func requireEqual<Value: Equatable>(_ name: Name, _ received: Value, _ current: Value, _ resource: String)
        throws(AmqpError)
    {
        if received != current { throw inequivalent(name, "'\(received)'", "'\(current)'", resource) }
    }

    private func requireEquivalent(_ name: Name, _ received: FieldTable, _ current: FieldTable, _ resource: String)
        throws(AmqpError)
    {
        func described(_ value: FieldValue?) -> String {
            value.map { "the value '\($0.shown)' of type '\($0.typeName)'" } ?? "none"
        }
        switch (received[name], current[name]) {
        case (nil, nil): return
        case (let received?, let current?) where received.isEquivalent(to: current): return
        case (let received?, let current?) where received.typeName == current.typeName:
            throw inequivalent(name, "'\(received.shown)'", "'\(current.shown)'", resource)
        case (let received, let current): throw inequivalent(name, described(received), described(current), resource)
        }
    }
}

extension Name {
    /// As RabbitMQ takes the names of queues and exchanges.
    var withoutLineEnds: Name { Name(bytes.filter { $0 != 10 && $0 != 13 }) }
}
