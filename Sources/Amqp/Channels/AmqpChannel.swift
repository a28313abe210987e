// A channel: handles its methods one after the other. `AmqpChannel+Publishing` and `AmqpChannel+Consuming` have what concerns messages.
//
// Owner: the loop of the virtual host.

import Bytes

final class AmqpChannel {
    static let weight = 512

    /// What the client learns of its publishes.
    enum Mode {
        case plain
        /// Each gets an ack or a nack; the number is that of the last one.
        case confirming(UInt64)
        /// Publishes and acknowledgements wait for a commit.
        case transactional
    }

    let number: UInt16
    unowned let client: AmqpClient
    var mode = Mode.plain
    var uncommittedMessages: [RoutedMessage] = []
    var uncommittedAcknowledgements: [(deliveries: [Delivery], outcome: Acknowledgement.Outcome)] = []
    var consumers: [Name: Consumer] = [:]
    /// The consumer of direct replies, and the address at which others reach it.
    var replies: (tag: Name, address: Name)?
    /// Deliveries that are not acknowledged, by their tags: `firstHeld <= tag <= lastTag`.
    var held: [UInt64: Delivery] = [:]
    var firstHeld: UInt64 = 1
    var lastTag: UInt64 = 0
    /// Deliveries that each later consumer may hold, and all consumers together; 0 for any number.
    var prefetch = (each: 0, all: 0)
    /// Deliveries that consumers hold, including those that a commit will acknowledge.
    var consumedCount = 0
    /// The queues of its consumers take turns in being first, or one of them could use up all room of the client.
    var dispatchCount = 0
    /// The queue that an empty name stands for.
    private var lastQueue: Name?
    /// The broker has closed the channel, and drops all methods until the client agrees.
    private var isClosing = false

    init(_ number: UInt16, _ client: AmqpClient) { (self.number, self.client) = (number, client) }

    var host: VirtualHost { client.host }

    func handle(_ command: Command) throws(AmqpError) {
        let method = command.method
        guard !isClosing else {
            if case .closeChannel = method.kind { respond(to: method) }
            if case .closeChannelOk = method.kind { client.remove(self) }
            return
        }
        switch method.kind {
        case .closeChannel: client.remove(self)
        case .flow(let isActive):
            guard isActive else { throw AmqpError(.notImplemented, "active=false") }
            return respond(to: method) { $0.write(bits: true) }
        case .declareExchange(let declaration): try host.declare(declaration)
        case .deleteExchange(let name, let ifUnused): try host.deleteExchange(name, ifUnused: ifUnused)
        case .declareQueue(let declaration): return try declare(declaration, method)
        case .purge(let name):
            let count = try queue(name).purge()
            return respond(to: method) { $0.writeInteger(UInt32(clamping: count)) }
        case .deleteQueue(let name, let ifUnused, let ifEmpty):
            let count = try deleteQueue(name, ifUnused: ifUnused, ifEmpty: ifEmpty)
            return respond(to: method) { $0.writeInteger(UInt32(clamping: count)) }
        case .bind(let binding): try host.bind(completed(binding), for: client)
        case .unbind(let binding): try host.unbind(completed(binding), for: client)
        case .publish(let publication): return try publish(publication, command.content)
        case .selectConfirms: try selectConfirms()
        case .selectTransactions: try selectTransactions()
        case .commit: try commit()
        case .rollback: try rollback()
        case .qos(let size, let count, let isGlobal):
            return try setPrefetch(size: size, count: Int(count), isGlobal: isGlobal, method)
        case .consume(let subscription): return try consume(subscription, method)
        case .cancel(let tag): return cancel(tag, method)
        case .get(let name, let needsAcknowledgement): return try get(from: queue(name), needsAcknowledgement: needsAcknowledgement)
        case .acknowledge(let acknowledgement): return try acknowledge(acknowledgement)
        case .recover(let requeues): return try recover(requeues: requeues, method)
        case .ignored: return
        default: throw AmqpError(.commandInvalid, "unimplemented method")
        }
        respond(to: method)
    }

    func respond(to method: ClientMethod, _ fields: (inout ByteWriter) -> Void = { _ in }) {
        if method.wantsResponse { client.send(Frame.method(method.responseId, on: number, fields)) }
    }

    /// Sends a method with the content of `message`.
    func send(_ id: MethodId, _ message: Message, properties: ByteSlice? = nil, _ fields: (inout ByteWriter) -> Void) {
        client.send(Frame.method(id, on: number, fields))
        client.send(Frame.content(properties ?? message.properties, message.body, on: number, frameMax: client.terms.frameMax))
    }

    /// Closes the channel for a soft error.
    func fail(_ error: AmqpError) {
        isClosing = true
        release()
        client.send(Frame.close(error, on: number))
    }

    // MARK: Queues

    private func queueName(_ given: Name) throws(AmqpError) -> Name {
        guard given.isEmpty else { return given.withoutLineEnds }
        guard let lastQueue else { throw AmqpError(.notFound, "no previously declared queue") }
        return lastQueue
    }

    func queue(_ name: Name) throws(AmqpError) -> MemoryQueue { try host.queue(queueName(name), for: client) }

    /// An empty key beside an empty name of a queue stands for that name, too.
    private func completed(_ given: BindingDeclaration) throws(AmqpError) -> BindingDeclaration {
        var binding = given
        binding.source = given.source.withoutLineEnds
        switch given.destination {
        case .exchange(let name): binding.destination = .exchange(name.withoutLineEnds)
        case .queue(let name):
            binding.destination = .queue(try queueName(name))
            if name.isEmpty, given.key.isEmpty { binding.key = try queueName(name) }
        }
        return binding
    }

    private func declare(_ declaration: QueueDeclaration, _ method: ClientMethod) throws(AmqpError) {
        var (name, messages, consumers) = (declaration.name, 0, 1)
        if name.hasPrefix(AmqpChannel.replyQueue.description) {
            guard name == AmqpChannel.replyQueue || host.replyChannels[name] != nil else {
                throw AmqpError(.notFound, "no \(Resource.queue(name))")
            }
        } else {
            let queue = try host.declare(declaration, for: client)
            queue.markUsed()
            (name, messages, consumers, lastQueue) = (queue.name, queue.readyCount, queue.consumers.count, queue.name)
        }
        respond(to: method) {
            $0.write(name: name)
            $0.writeInteger(UInt32(clamping: messages))
            $0.writeInteger(UInt32(clamping: consumers))
        }
    }

    /// Returns the number of its ready messages. It is no error if there is no such queue.
    private func deleteQueue(_ name: Name, ifUnused: Bool, ifEmpty: Bool) throws(AmqpError) -> Int {
        guard host.queues[try queueName(name)] != nil else { return 0 }
        let queue = try queue(name)
        guard !ifEmpty || queue.readyCount == 0 else {
            throw AmqpError(.preconditionFailed, "\(Resource.queue(queue.name)) not empty")
        }
        guard !ifUnused || queue.consumers.isEmpty else {
            throw AmqpError(.preconditionFailed, "\(Resource.queue(queue.name)) in use")
        }
        defer { host.delete(queue) }
        return queue.readyCount
    }
}
