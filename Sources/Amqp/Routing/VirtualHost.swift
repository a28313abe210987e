// The virtual host `/` of this node: its exchanges, queues and bindings, and the way of a message through them. All of it is in memory.
//
// Owner: one loop. The connections of other loops send it their commands by mailbox, so that nothing here needs a lock.

import Basics
import Environment

final class VirtualHost {
    /// Keys of one message: its own, and those in the headers CC and BCC.
    static let keysMax = 100
    /// Steps of routing after which the loop serves others first.
    static let stepsPerTurn = 200_000
    /// Dead letters that one turn of the loop routes.
    private static let lettersPerTurn = 1000

    let loop: any EventLoop
    let environment: Environment
    let logger: Logger
    let messageMemory: MemoryBudget
    /// For exchanges, queues, bindings, channels and consumers.
    let definitionMemory: MemoryBudget
    var exchanges: [Name: Exchange] = [:]
    var queues: [Name: MemoryQueue] = [:]
    /// The bindings of each destination, which end with it.
    var incoming: [Destination: Set<Binding>] = [:]
    /// The channels that wait for direct replies, by their addresses.
    var replyChannels: [Name: AmqpChannel] = [:]
    private var clients: [UInt64: AmqpClient] = [:]
    /// Clients with something for their sessions, in the order in which they got it.
    private var dirty: [AmqpClient] = []
    /// Clients whose next command is a publish, for which there is no memory.
    private var blocked: [AmqpClient] = []
    /// Clients with more commands than one turn of the loop has handled.
    private var postponed: [AmqpClient] = []
    /// Rises with the work of routing: by one for each destination, and for each word or header that is compared.
    private(set) var routingSteps = 0
    /// They are routed after the step that has made them, since they may lead to others.
    private var deadLetters: ArraySlice<DeadLetter> = []
    private var lastSerial: UInt64 = 0
    private var willContinue = false

    init(_ loop: any EventLoop, _ environment: Environment, _ logger: Logger, messageBytesMax: Int) {
        (self.loop, self.environment, self.logger) = (loop, environment, logger)
        messageMemory = MemoryBudget(max: messageBytesMax)
        definitionMemory = MemoryBudget(max: min(environment.memoryBytes / 8, 256 << 20))
        let builtIn = [
            ("amq.direct", "direct"), ("amq.fanout", "fanout"), ("amq.topic", "topic"), ("amq.headers", "headers"),
            ("amq.match", "headers"), ("amq.rabbitmq.trace", "topic"),
        ]
        for (name, type) in builtIn {
            let declaration = ExchangeDeclaration(name: Name(name.utf8), type: Name(type.utf8), isInternal: name.hasSuffix("trace"))
            exchanges[declaration.name] = try? Exchange(declaration)
        }
    }

    /// Numbers that rise: the order of queues, and of the messages in them.
    func nextSerial() -> UInt64 {
        lastSerial += 1
        return lastSerial
    }

    /// Returns `prefix` and 22 random characters.
    func makeName(_ prefix: String) -> Name {
        var random = RandomSourceGenerator(environment.random)
        return Name("\(prefix)\(Uuid.random(using: &random))".utf8)
    }

    // MARK: Clients

    func add(_ client: AmqpClient) { clients[client.id] = client }

    /// Runs `step` for a client that is still there, and all that follows from it.
    func handle(for id: UInt64, _ step: (AmqpClient) -> Void) {
        if let client = clients[id] { step(client) }
        finishStep()
    }

    func remove(_ client: AmqpClient) {
        clients[client.id] = nil
        blocked.removeAll { $0 === client }
    }

    func markDirty(_ client: AmqpClient) { dirty.append(client) }

    func postpone(_ client: AmqpClient) { postponed.append(client) }

    func block(_ client: AmqpClient) {
        blocked.append(client)
        logger.warning(
            "connection", "AMQP publishers wait until consumers take messages: the queues are full (martlet.amqp.queues.max.bytes)",
            [("bytes", "\(messageMemory.used)")], atMostEvery: .seconds(60))
    }

    /// Ends each command and each timer: routes dead letters, lets publishers go on, and hands the sessions what they shall send.
    func finishStep() {
        routeDeadLetters()
        if !blocked.isEmpty, messageMemory.used <= messageMemory.max / 10 * 9 {
            let waiting = blocked
            blocked = []
            for client in waiting { client.unblock() }
        }
        let due = dirty
        dirty = []
        for client in due { client.flush() }
        guard !deadLetters.isEmpty || !postponed.isEmpty, !willContinue else { return }
        willContinue = true
        let host = Confined(self, to: loop)
        loop.post {
            host.value.willContinue = false
            for client in Swift.exchange(&host.value.postponed, with: []) { client.proceed() }
            host.value.finishStep()
        }
    }

    // MARK: Routing

    /// The queues that get a message, each once, in the order in which they were made.
    func route(from name: Name, _ keys: [Name], _ headers: FieldTable?) -> [MemoryQueue] {
        let keys = keys.count > 1 ? Array(Set(keys)) : keys
        var (visited, open, found) = (Set<Destination>(), [Destination.exchange(name)], [MemoryQueue]())
        while let next = open.popLast() {
            routingSteps += 1
            guard visited.insert(next).inserted else { continue }
            switch next {
            case .queue(let name): if let queue = queues[name] { found.append(queue) }
            case .exchange(""): open += keys.map { .queue($0) }
            case .exchange(let name):
                guard let exchange = exchanges[name] else { continue }
                routingSteps += exchange.comparedSize * keys.count
                let destinations = exchange.destinations(keys, headers)
                open += destinations.isEmpty ? exchange.alternate.map { [.exchange($0)] } ?? [] : destinations
            }
        }
        return found.sorted { $0.serial < $1.serial }
    }

    /// Queues a message for the dead letter exchange of its queue, if that has one.
    func bury(_ entry: QueuedMessage, of queue: MemoryQueue, _ reason: DeadLetter.Reason) {
        guard let exchange = queue.settings.deadLetterExchange else { return }
        // Queues that pass letters to each other can multiply them.
        guard !isOverfull || deadLetters.count < VirtualHost.lettersPerTurn else { return logDroppedLetter(of: queue.name) }
        deadLetters.append(
            DeadLetter(entry: entry, queue: queue.name, reason: reason, exchange: exchange, key: queue.settings.deadLetterKey))
    }

    func routeDeadLetters() {
        var count = 0
        let lastStep = routingSteps + VirtualHost.stepsPerTurn
        while count < VirtualHost.lettersPerTurn, routingSteps < lastStep, let letter = deadLetters.popFirst() {
            guard let (message, headers) = letter.message(at: environment.clock.wallClock, messageMemory) else { continue }
            let targets = route(from: letter.exchange, message.keys, headers).filter {
                !DeadLetter.wouldCircle(headers, to: $0.name)
            }
            count += 1 + targets.count
            guard !isOverfull || targets.count < 2 else {
                logDroppedLetter(of: letter.queue)
                continue
            }
            for queue in targets { _ = queue.add(message) }
        }
        // A slice keeps what was taken from its front.
        if deadLetters.startIndex > deadLetters.count { deadLetters = ArraySlice(deadLetters.map(\.self)) }
    }

    private var isOverfull: Bool { messageMemory.used / 2 > messageMemory.max }

    private func logDroppedLetter(of queue: Name) {
        logger.warning(
            "connection", "dropped an AMQP dead letter: the queues have twice the bytes of martlet.amqp.queues.max.bytes",
            [("queue", "\(queue)")], atMostEvery: .seconds(10))
    }
}

/// Bytes in use, and how many there may be.
final class MemoryBudget {
    let max: Int
    /// Never negative.
    var used = 0

    init(max: Int) { self.max = max }

    var isExceeded: Bool { used > max }

    /// Takes the bytes of a definition.
    func take(_ count: Int) throws(AmqpError) {
        guard used + count <= max else {
            throw AmqpError(
                .resourceError,
                "the exchanges, queues, bindings, channels and consumers of this node have \(max) bytes: delete some")
        }
        used += count
    }
}
