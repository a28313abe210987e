// Looks up exchanges and queues, and checks that redeclarations are equivalent to the existing definitions.

package import AmqpEncoding
import Basics

extension VirtualHost {
    static let defaultExchangeError = QueueError(
        .accessDenied, explanation: "operation not permitted on the default exchange")

    package func exchange(_ requestedName: ShortString) throws(QueueError) -> Exchange {
        guard !requestedName.isEmpty else { throw VirtualHost.defaultExchangeError }
        guard let exchange = exchanges[requestedName] else {
            throw QueueError(.notFound, explanation: "no \(ResourceTitle.exchange(requestedName, in: name))")
        }
        return exchange
    }

    /// Throws if the queue is missing or exclusive to another connection. Does not check permissions.
    func queue(_ requestedName: ShortString, for client: QueueSession) throws(QueueError) -> QueueDefinition {
        guard let queue = queues[requestedName] else {
            throw QueueError(.notFound, explanation: "no \(ResourceTitle.queue(requestedName, in: name))")
        }
        guard !queue.declaration.isExclusive || client.owns(queue) else { throw VirtualHost.locked(queue) }
        return queue
    }

    private static func locked(_ queue: QueueDefinition) -> QueueError {
        QueueError(
            .locked,
            explanation:
                """
                cannot obtain exclusive access to locked \(queue.title). It could be originally declared on \
                another connection or the exclusive property value does not match that of the original \
                declaration.
                """)
    }

    package func requireEqual(_ declaration: ExchangeDeclaration, exchange: Exchange) throws(QueueError) {
        let existing = exchange.declaration
        let resource = exchange.title
        try requireEqual("type", received: declaration.type, current: existing.type, resource: resource)
        try requireEqual("durable", received: declaration.isDurable, current: existing.isDurable, resource: resource)
        try requireEqual("internal", received: declaration.isInternal, current: existing.isInternal, resource: resource)
        try requireEqual(
            "auto_delete", received: declaration.isAutoDelete, current: existing.isAutoDelete, resource: resource)
        if exchange.isDelayed {
            try requireEquivalent(
                "x-delayed-type", received: declaration.arguments, current: existing.arguments, resource: resource)
        }
        try requireEquivalent(
            "alternate-exchange", received: declaration.arguments, current: existing.arguments, resource: resource)
    }

    package func requireEqual(_ declaration: QueueDeclaration, kind: QueueSettings.Kind, queue: QueueDefinition)
        throws(QueueError)
    {
        let existing = queue.declaration
        let resource = queue.title
        guard declaration.isExclusive == existing.isExclusive else { throw VirtualHost.locked(queue) }
        try requireEqual("durable", received: declaration.isDurable, current: existing.isDurable, resource: resource)
        try requireEqual(
            "auto_delete", received: declaration.isAutoDelete, current: existing.isAutoDelete, resource: resource)
        try requireEqual("x-queue-type", received: kind, current: queue.declared.kind, resource: resource)
        for name in kind.arguments + kind.ignoredArguments {
            try requireEquivalent(
                name, received: declaration.arguments, current: existing.arguments, resource: resource)
        }
    }

    func requireUnreserved(_ name: ShortString, kind: String) throws(QueueError) {
        if name.hasPrefix("amq.") {
            throw QueueError(.accessDenied, explanation: "\(kind) name '\(name)' contains reserved prefix 'amq.*'")
        }
    }

    private func inequivalent(_ name: ShortString, received: String, current: String, resource: String) -> QueueError {
        QueueError(
            .preconditionFailed,
            explanation: "inequivalent arg '\(name)' for \(resource): received \(received) but current is \(current)")
    }

    private func requireEqual<Value: Equatable>(_ name: ShortString, received: Value, current: Value, resource: String)
        throws(QueueError)
    {
        if received != current {
            throw inequivalent(name, received: "'\(received)'", current: "'\(current)'", resource: resource)
        }
    }

    private func requireEquivalent(_ name: ShortString, received: FieldTable, current: FieldTable, resource: String)
        throws(QueueError)
    {
        func described(_ value: FieldValue?) -> String {
            value.map { "the value '\($0.displayText)' of type '\($0.typeName)'" } ?? "none"
        }
        switch (received[name], current[name]) {
        case (nil, nil): return
        case (let received?, let current?) where received.isEquivalent(to: current): return
        case (let received?, let current?)
        where received.typeName == current.typeName || received.number != nil && current.number != nil:
            throw inequivalent(
                name, received: "'\(received.displayText)'", current: "'\(current.displayText)'", resource: resource)
        case (let received, let current):
            throw inequivalent(name, received: described(received), current: described(current), resource: resource)
        }
    }
}

extension ShortString {
    /// Strips CR and LF, as RabbitMQ does for queue and exchange names.
    var withoutLineBreaks: ShortString {
        bytes.contains { $0 == 10 || $0 == 13 } ? ShortString(bytes.filter { $0 != 10 && $0 != 13 }) : self
    }
}
