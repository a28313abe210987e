// What a channel does with the messages that its client publishes: checks and routes them, and confirms them or keeps them for a commit.

import Bytes

/// A message with the queues that it was routed to when it came.
struct RoutedMessage {
    let message: Message
    let isMandatory: Bool
    let queues: [MemoryQueue]

    /// What it will have in its queues, which counts while it waits for a commit.
    var weight: Int { queues.count * (8 + QueuedMessage.weight) }
}

extension AmqpChannel {
    /// Who consumes it gets direct replies, and names it as reply-to.
    static let replyQueue: Name = "amq.rabbitmq.reply-to"
    static let noRoomForTransaction = AmqpError(
        .preconditionFailed, "the queues have no room for this transaction (martlet.amqp.queues.max.bytes)")

    func publish(_ publication: Publication, _ content: Command.Content?) throws(AmqpError) {
        guard !publication.isImmediate else { throw AmqpError(.notImplemented, "immediate=true") }
        let name = publication.exchange
        if !name.isEmpty, try host.exchange(name).declaration.isInternal {
            throw AmqpError(.accessRefused, "cannot publish to internal \(Resource.exchange(name))")
        }
        switch content {
        case nil: preconditionFailure("a publish is a command only with its content")
        case .tooLarge(let size):
            throw AmqpError(
                .preconditionFailed, "message size \(size) is larger than configured max size \(CommandAssembler.bodyMax)")
        case .message(let given, let body):
            var properties = try checked(given)
            let (keys, hidden) = ([publication.key] + (try keys(in: "CC", of: given)), try keys(in: "BCC", of: given))
            if !hidden.isEmpty { properties.headers?["BCC"] = nil }
            let message = Message(exchange: name, keys: keys, properties, body: body, host.messageMemory)
            let routed = RoutedMessage(
                message: message, isMandatory: publication.isMandatory, queues: host.route(from: name, keys + hidden, given.headers)
            )
            try accept(routed)
        }
    }

    /// Returns the properties as consumers get them.
    private func checked(_ given: Properties) throws(AmqpError) -> Properties {
        if let user = given[.userId], user != client.terms.user {
            throw AmqpError(
                .preconditionFailed, "user_id property set to '\(user)' but authenticated user was '\(client.terms.user)'")
        }
        if let text = given[.expiration], Int(text.description) ?? -1 < 0 {
            throw AmqpError(.preconditionFailed, "invalid expiration '\(text)': no_integer")
        }
        guard given[.replyTo] == AmqpChannel.replyQueue else { return given }
        guard let replies else { throw AmqpError(.preconditionFailed, "fast reply consumer does not exist") }
        var properties = given
        properties[.replyTo] = replies.address
        return properties
    }

    private func keys(in header: Name, of properties: Properties) throws(AmqpError) -> [Name] {
        guard let value = properties.headers?[header] else { return [] }
        guard case .array(let keys) = value, keys.count < VirtualHost.keysMax / 2 else {
            throw AmqpError(
                .preconditionFailed,
                "invalid message: the header \(header) must be an array of fewer than \(VirtualHost.keysMax / 2) keys")
        }
        return keys.compactMap(\.name)
    }

    private func accept(_ routed: RoutedMessage) throws(AmqpError) {
        switch mode {
        case .plain: _ = enqueue(routed)
        case .confirming(let last):
            mode = .confirming(last + 1)
            let id = enqueue(routed) ? MethodId(60, 80) : MethodId(60, 120)
            client.send(
                Frame.method(id, on: number) {
                    $0.writeInteger(last + 1)
                    $0.write(bits: false)
                })
        case .transactional:
            uncommittedMessages.append(routed)
            host.messageMemory.used += routed.weight
            guard !host.messageMemory.isExceeded else { throw AmqpChannel.noRoomForTransaction }
        }
    }

    /// Returns false if a queue rejects the message; the others keep it.
    private func enqueue(_ routed: RoutedMessage) -> Bool {
        let message = routed.message
        if message.exchange.isEmpty, let waiting = host.replyChannels[message.keys[0]] {
            waiting.deliverReply(message)
            return true
        }
        if routed.queues.isEmpty, routed.isMandatory {
            send(MethodId(60, 50), message) {
                $0.writeInteger(UInt16(312))
                for name in ["NO_ROUTE", message.exchange, message.keys[0]] { $0.write(name: name) }
            }
        }
        return routed.queues.count { host.queues[$0.name] === $0 && !$0.add(message) } == 0
    }

    // MARK: Modes

    func selectConfirms() throws(AmqpError) {
        if case .transactional = mode { throw AmqpError(.preconditionFailed, "cannot switch from tx to confirm mode") }
        if case .plain = mode { mode = .confirming(0) }
    }

    func selectTransactions() throws(AmqpError) {
        if case .confirming = mode { throw AmqpError(.preconditionFailed, "cannot switch from confirm to tx mode") }
        mode = .transactional
    }

    func commit() throws(AmqpError) {
        guard case .transactional = mode else { throw AmqpError(.preconditionFailed, "channel is not transactional") }
        let (messages, acknowledgements) = (uncommittedMessages, uncommittedAcknowledgements)
        endTransaction()
        let rejectedCount = messages.count { !enqueue($0) }
        for (deliveries, outcome) in acknowledgements { finish(deliveries, outcome) }
        guard rejectedCount == 0 else { throw AmqpError(.preconditionFailed, "partial tx completion") }
    }

    func rollback() throws(AmqpError) {
        guard case .transactional = mode else { throw AmqpError(.preconditionFailed, "channel is not transactional") }
        forgetUncommitted()
    }

    /// The channel holds again what was acknowledged since the last commit.
    func forgetUncommitted() {
        for delivery in uncommittedAcknowledgements.flatMap(\.deliveries) {
            held[delivery.tag] = delivery
            firstHeld = min(firstHeld, delivery.tag)
        }
        endTransaction()
    }

    private func endTransaction() {
        host.messageMemory.used -= uncommittedMessages.reduce(0) { $0 + $1.weight }
        (uncommittedMessages, uncommittedAcknowledgements) = ([], [])
    }
}
