// Whether what a client declares agrees with what there is.

extension VirtualHost {
    static let defaultExchangeError = AmqpError(.accessRefused, "operation not permitted on the default exchange")

    func exchange(_ given: Name) throws(AmqpError) -> Exchange {
        guard !given.isEmpty else { throw VirtualHost.defaultExchangeError }
        guard let exchange = exchanges[given] else { throw AmqpError(.notFound, "no \(Title.exchange(given, in: name))") }
        return exchange
    }

    /// Returns a queue that `client` may use.
    func queue(_ given: Name, for client: AmqpClient) throws(AmqpError) -> QueueDefinition {
        guard let queue = queues[given] else { throw AmqpError(.notFound, "no \(Title.queue(given, in: name))") }
        guard !queue.declaration.isExclusive || client.owns(queue) else { throw VirtualHost.locked(queue) }
        return queue
    }

    private static func locked(_ queue: QueueDefinition) -> AmqpError {
        AmqpError(
            .resourceLocked,
            "cannot obtain exclusive access to locked \(queue.title). It could be originally declared on another connection or the"
                + " exclusive property value does not match that of the original declaration.")
    }

    func requireEqual(_ declaration: ExchangeDeclaration, _ exchange: Exchange) throws(AmqpError) {
        let (known, resource) = (exchange.declaration, exchange.title)
        try requireEqual("type", declaration.type, known.type, resource)
        try requireEqual("durable", declaration.isDurable, known.isDurable, resource)
        try requireEqual("internal", declaration.isInternal, known.isInternal, resource)
        try requireEqual("auto_delete", declaration.isAutoDelete, known.isAutoDelete, resource)
        if exchange.isDelayed { try requireEquivalent("x-delayed-type", declaration.arguments, known.arguments, resource) }
        try requireEquivalent("alternate-exchange", declaration.arguments, known.arguments, resource)
    }

    func requireEqual(_ declaration: QueueDeclaration, _ kind: QueueSettings.Kind, _ queue: QueueDefinition) throws(AmqpError) {
        let (known, resource) = (queue.declaration, queue.title)
        guard declaration.isExclusive == known.isExclusive else { throw VirtualHost.locked(queue) }
        try requireEqual("durable", declaration.isDurable, known.isDurable, resource)
        try requireEqual("auto_delete", declaration.isAutoDelete, known.isAutoDelete, resource)
        try requireEqual("x-queue-type", kind, queue.declared.kind, resource)
        for name in kind.arguments + kind.idleArguments {
            try requireEquivalent(name, declaration.arguments, known.arguments, resource)
        }
    }

    func requireFree(_ name: Name, _ kind: String) throws(AmqpError) {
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
        case (let received?, let current?)
        where received.typeName == current.typeName || received.number != nil && current.number != nil:
            throw inequivalent(name, "'\(received.shown)'", "'\(current.shown)'", resource)
        case (let received, let current): throw inequivalent(name, described(received), described(current), resource)
        }
    }
}

extension Name {
    /// As RabbitMQ takes the names of queues and exchanges.
    var withoutLineEnds: Name { bytes.contains { $0 == 10 || $0 == 13 } ? Name(bytes.filter { $0 != 10 && $0 != 13 }) : self }
}
