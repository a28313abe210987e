// What a channel does with the messages that its client publishes: checks and routes them, and confirms them or keeps them for a commit.

import Basics
import Bytes
import Environment
import Monitoring

/// A message with the queues that it was routed to when it came.
struct RoutedMessage {
    let message: Message
    let isMandatory: Bool
    let route: Route
    /// It is a request or a reply.
    let isAwaited: Bool

    /// What counts while it waits for a commit.
    var weight: Int { message.weight + (route.queues.count + route.waits.count) * 104 }
}

/// The publishes of a channel that the client has no ack or nack for.
struct Confirms {
    /// From the tag `first` on. Nil for a publish that waits; true for one that the client knows of.
    private var states: ArraySlice<Bool?> = []
    private var first: UInt64 = 1
    /// Tags with a fate that the client does not know yet.
    private var due: [(tag: UInt64, isStored: Bool)] = []

    mutating func add() -> UInt64 {
        states.append(nil)
        return first + UInt64(states.count) - 1
    }

    /// Returns whether it is the first since `takeDue`.
    mutating func finish(_ tag: UInt64, isStored: Bool) -> Bool {
        due.append((tag, isStored))
        return due.count == 1
    }

    /// Returns what to send, in order. One ack stands for several where no earlier publish is open.
    mutating func takeDue() -> [(tag: UInt64, isStored: Bool, isMultiple: Bool)] {
        var frames: [(tag: UInt64, isStored: Bool, isMultiple: Bool)] = []
        var joinsLast = false
        for (tag, isStored) in exchange(&due, with: []).sorted(by: { $0.tag < $1.tag }) {
            let isFirst = tag == first
            states[states.startIndex + Int(tag - first)] = true
            while states.first == .some(true) { (states, first) = (states.dropFirst(), first + 1) }
            if isFirst, isStored, joinsLast {
                frames[frames.count - 1] = (tag, true, true)
            } else {
                frames.append((tag, isStored, false))
            }
            joinsLast = isFirst && isStored
        }
        states.forgetRemoved()
        return frames
    }
}

extension AmqpChannel {
    /// Who consumes it gets direct replies, and names it as reply-to.
    static let replyQueue: Name = "amq.rabbitmq.reply-to"
    /// The address of a channel that waits for them begins so, and goes on with the id of its broker.
    static let replyPrefix = "amq.rabbitmq.reply-to."
    static let noRoomForTransaction = AmqpError(
        .preconditionFailed, "the queues have no room for this transaction (martlet.amqp.queues.max.bytes)")

    /// Returns whether the command is done with its memory. Else it counts until the message has its fate, so that a client cannot send
    /// faster than the logs write.
    func publish(_ publication: Publication, _ command: Command) throws(AmqpError) -> Bool {
        let routed = try route(publication, command.content)
        published.add(1, at: host.loop.now)
        host.countReceived(routed, isForConfirm: mode == .confirming)
        guard mode != .transactional else {
            uncommittedMessages.append(routed)
            host.messageMemory.used += routed.weight
            guard !host.messageMemory.isExceeded else { throw AmqpChannel.noRoomForTransaction }
            return true
        }
        let (tag, byteCount) = (mode == .confirming ? confirms.add() : nil, command.byteCount)
        client.beginPublish(byteCount, to: routed.route.queues.first?.id)
        let mayWait = pace.admits(at: host.loop.now, isEarly: openCount > 0, lastWait: host.linger.lastWait)
        enqueue(routed, mayWait: mayWait && !routed.isAwaited) { [self] fate in
            client.finishPublish(byteCount)
            if tag != nil { host.count(.confirmed) }
            if let tag, confirms.finish(tag, isStored: fate == .stored) { client.confirmSoon(self) }
        }
        return false
    }

    func sendConfirms() {
        for (tag, isStored, isMultiple) in confirms.takeDue() where client.has(self) {
            client.send(
                Frame.method(isStored ? MethodId(60, 80) : MethodId(60, 120), on: number) {
                    $0.writeInteger(tag)
                    $0.write(bits: isMultiple)
                })
        }
    }

    private func route(_ publication: Publication, _ content: Command.Content?) throws(AmqpError) -> RoutedMessage {
        guard !publication.isImmediate else { throw AmqpError(.notImplemented, "immediate=true") }
        let name = publication.exchange
        try client.require(.write, .exchange(name), for: .basicPublish)
        if !name.isEmpty, case let exchange = try virtualHost.exchange(name), exchange.declaration.isInternal {
            throw AmqpError(.accessRefused, "cannot publish to internal \(exchange.title)")
        }
        switch content {
        case nil: preconditionFailure("a publish is a command only with its content")
        case .tooLarge(let size):
            throw AmqpError(
                .preconditionFailed, "message size \(size) is larger than configured max size \(CommandAssembler.bodyMax)")
        case .message(let given, let body):
            var properties = try checked(given)
            var (keys, hidden, source) = ([publication.key], [Name](), Message.Source.amqp)
            if let headers = given.headers {
                (keys, hidden) = try (keys + self.keys(in: "CC", of: given), self.keys(in: "BCC", of: given))
                if headers["BCC"] != nil { properties.headers?["BCC"] = nil }
                if headers["x-death"] != nil { source = .republished }
            }
            try client.require(.write, keys: keys + hidden, of: name, for: .basicPublish)
            return RoutedMessage(
                message: Message(exchange: name, keys: keys, properties, body: body, from: source),
                isMandatory: publication.isMandatory,
                route: virtualHost.route(from: name, keys + hidden, given, steps: &host.routingSteps),
                isAwaited: given[.replyTo] != nil || given[.correlationId] != nil)
        }
    }

    /// Returns the properties as consumers get them.
    private func checked(_ given: Properties) throws(AmqpError) -> Properties {
        if let user = given[.userId], user != client.terms.user, !client.terms.isImpersonator {
            throw AmqpError(
                .preconditionFailed, "user_id property set to '\(user)' but authenticated user was '\(client.terms.user)'")
        }
        if let text = given[.expiration], case let time = Int(text.description), !(0...Message.millisecondsMax).contains(time ?? -1)
        {
            let term = time.map { "{\($0 < 0 ? "value_negative" : "value_too_large"),\($0)}" } ?? "no_integer"
            throw AmqpError(.preconditionFailed, "invalid expiration '\(text)': \(term)")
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
                "invalid message: {unacceptable_type_in_header,\"\(header)\",\(value.typeName)}; expected an array of fewer than \(VirtualHost.keysMax / 2) keys"
            )
        }
        return keys.compactMap(\.name)
    }

    /// The broker whose channel may wait for direct replies at `address`.
    private func replyBroker(_ address: Name) -> NodeId? {
        guard virtualHost.replyChannels[address] == nil else { return host.nodeId }
        let node = address.description.split(separator: ".").dropFirst(3).first.flatMap { Int32($0) }.map { NodeId($0) }
        return node.flatMap { $0 != host.nodeId && host.mailroom.reaches($0) ? $0 : nil }
    }

    /// Responds to the declare of a direct reply address if a channel waits there.
    func findRequester(at address: Name, _ method: ClientMethod) {
        let finish = waiting(method) { [self] (reports: [FieldTable]) throws(AmqpError) in
            guard reports.contains(where: { $0["requester"]?.isTrue ?? false }) else {
                throw AmqpError(.notFound, "no \(Title.queue(address, in: virtualHost.name))")
            }
            respond(to: method, declared: address, Answer(consumerCount: 1))
        }
        let question: FieldTable = ["requester": .table(["vhost": .text(virtualHost.name.bytes), "name": .text(address.bytes)])]
        host.surveys.ask(question, of: replyBroker(address).map { [$0] } ?? [], then: finish)
    }

    /// `then` gets the worst fate that the message has in its queues; the others keep it.
    private func enqueue(_ routed: RoutedMessage, mayWait: Bool = false, then: @escaping (Fate) -> Void) {
        let message = routed.message
        if routed.route.isEmpty, message.exchange.isEmpty, message.keys[0].hasPrefix(AmqpChannel.replyPrefix) {
            if let node = replyBroker(message.keys[0]), host.mailroom.hasRoom(for: node) {
                host.mailroom.send(.reply(host: virtualHost.name, address: message.keys[0], message), to: node)
            }
        } else if routed.route.isEmpty, !routed.isMandatory {
            host.count(.dropped)
        } else if routed.route.isEmpty {
            host.count(.returned)
            send(MethodId(60, 50), message) {
                $0.writeInteger(UInt16(312))
                for name in ["NO_ROUTE", message.exchange, message.keys[0]] { $0.write(name: name) }
            }
        }
        openCount += 1
        host.publish(message, by: routed.route, mayWait: mayWait) { [self] fate in
            then(fate)
            openCount -= 1
            if openCount == 0 { for waiter in exchange(&onPublished, with: []) { waiter() } }
        }
    }

    // MARK: Modes

    func select(_ wanted: Mode, _ method: ClientMethod) throws(AmqpError) {
        guard mode == .plain || mode == wanted else {
            let change = wanted == .confirming ? "tx to confirm" : "confirm to tx"
            throw AmqpError(.preconditionFailed, "cannot switch from \(change) mode")
        }
        mode = wanted
        respond(to: method)
    }

    /// Responds when all of the transaction is stored. It is not atomic over queues.
    func commit(_ method: ClientMethod) throws(AmqpError) {
        guard mode == .transactional else { throw AmqpError(.preconditionFailed, "channel is not transactional") }
        var worst = Fate.stored
        for routed in exchange(&uncommittedMessages, with: []) {
            enqueue(routed) { [host, weight = routed.weight] fate in
                worst = max(worst, fate)
                host.messageMemory.used -= weight
            }
        }
        // Acknowledgements are applied only after the publishes are stored. Otherwise a failure between the two would lose a message
        // that the client has consumed and republished.
        let isStored = { worst == .stored }
        awaitCommitStep(method, if: isStored) { [self] in
            guard !uncommittedAcknowledgements.isEmpty else { return respond(to: method) }
            for (deliveries, outcome) in exchange(&uncommittedAcknowledgements, with: []) { finish(deliveries, outcome) }
            awaitCommitStep(method, if: isStored) { self.respond(to: method) }
        }
    }

    /// Flushes the channel, then continues with `next`. Closes the channel if the flush times out or a publish was not stored.
    private func awaitCommitStep(_ method: ClientMethod, if isStored: @escaping () -> Bool, then next: @escaping () -> Void) {
        let finish = waiting(method) { (isInTime: Bool) throws(AmqpError) in
            guard isInTime, isStored() else { throw AmqpError(.preconditionFailed, "partial tx completion") }
            next()
        }
        flush(within: QueueHandle.timeout * 2, then: finish)
    }

    func rollback(_ method: ClientMethod) throws(AmqpError) {
        guard mode == .transactional else { throw AmqpError(.preconditionFailed, "channel is not transactional") }
        forgetUncommitted()
        respond(to: method)
    }

    /// The channel holds again what was acknowledged since the last commit.
    func forgetUncommitted() {
        for delivery in exchange(&uncommittedAcknowledgements, with: []).flatMap(\.deliveries) {
            held[delivery.tag] = delivery
            firstHeld = min(firstHeld, delivery.tag)
        }
        host.messageMemory.used -= exchange(&uncommittedMessages, with: []).reduce(0) { $0 + $1.weight }
    }
}
