// All that one broker has of AMQP beside its sockets: the definitions, its clients with their handles of queues, and the queues that it leads.
// Clients and leaders know each other only by letters (`Mailroom`).
//
// Nothing here calls back at once. What has work says so, and `step` does it once for all that a turn of the loop has brought.
//
// Owner: the loop of the queues. The connections of other loops send it their commands by mailbox, so that nothing here needs a lock.

import Basics
import Bytes
import ClusterImage
import Configuration
import Delays
import Environment
import Metadata
import Monitoring
import Operations
import Replicas
import Shares

final class AmqpHost {
    /// Steps of routing after which the loop serves others first.
    static let stepsPerTurn = 200_000
    /// Exchanges of letters between clients and leaders in one turn.
    private static let roundsPerTurn = 4
    private static let sessionCheckInterval = Duration.milliseconds(100)

    let groups: LocalShareGroups
    let delays: LoopDelays
    let context: LoopContext
    let node: NodeContext
    let nodeId: NodeId
    let loop: any EventLoop
    let logger: Logger
    let table = DefinitionTable()
    let producerIds: ProducerIds
    let batches = BatchRoom()
    private(set) lazy var writer = DefinitionWriter(self)
    private(set) lazy var linger = Linger(self)
    private(set) lazy var mailroom = Mailroom(self)
    private(set) lazy var leaders = QueueLeaders(self)
    private(set) lazy var surveys = Surveys(self)
    private(set) lazy var delayed = DelayedMessages(self)
    /// For temporary queues and open transactions.
    let messageMemory: MemoryBudget
    /// For channels and consumers, beside the weight of the definitions.
    let definitionMemory: MemoryBudget
    private var clients: [UInt64: AmqpClient] = [:]
    private var handles: [Uuid: QueueHandle] = [:]
    /// Handles with something to send.
    private var dueHandles: [QueueHandle] = []
    /// Clients with something for their sessions, in the order in which they got it.
    private var dirty: [AmqpClient] = []
    /// Clients whose next command is a publish, for which there is no room.
    private var blocked: [AmqpClient] = []
    /// Clients with commands that can go on.
    private var postponed: [AmqpClient] = []
    /// Queues whose leaders have no room on their disks.
    var diskAlarms: Set<Uuid> = []
    /// Rises with the work of routing.
    var routingSteps = 0
    /// Requests of the management API without a response.
    var runningCalls = 0
    private(set) var meters: [AmqpSample.Event: Meter] = [:]
    /// A sample with the sizes of bodies alone.
    private(set) var sizes = AmqpSample()
    /// It begins with the time, so that no number of a former run of this broker comes again.
    private var lastSerial: Int64
    private var willStep = false
    /// `hasSession` need not ask the node before this time.
    private var sessionCheckedUntil = Instant(nanoseconds: .min)
    private var isAwaitingSession = false
    private(set) var isClosed = false

    init(_ groups: LocalShareGroups, _ delays: LoopDelays) {
        (self.groups, self.delays, context) = (groups, delays, groups.context)
        (node, nodeId, loop, logger) = (context.node, context.node.nodeId, context.loop, context.logger)
        (producerIds, lastSerial) = (ProducerIds(node, on: loop), max(0, node.wallClock.milliseconds) << 16)
        let (given, memory) = (node.configuration.int(NodeConfiguration.amqpQueueBytesKey), node.environment.memoryBytes)
        messageMemory = MemoryBudget(max: given > 0 ? given : memory / 8)
        definitionMemory = MemoryBudget(max: min(memory / 8, 256 << 20))
        updateView()
    }

    /// Numbers that rise, above 0: those of consumers, terms, batches and questions.
    func nextSerial() -> Int64 {
        lastSerial += 1
        return lastSerial
    }

    func makeId() -> Uuid {
        var random = RandomSourceGenerator(node.environment.random)
        return Uuid.random(using: &random)
    }

    /// Returns `prefix` and 22 random characters.
    func makeName(_ prefix: String) -> Name { Name("\(prefix)\(makeId())".utf8) }

    /// Throws unless the node has memory for a definition, a channel or a consumer.
    func requireRoom(_ weight: Int) throws(AmqpError) {
        guard table.weight + definitionMemory.used + weight > definitionMemory.max else { return }
        throw AmqpError(
            .resourceError,
            "the exchanges, queues, bindings, channels and consumers of this node have \(definitionMemory.max) bytes: delete some")
    }

    // MARK: Steps

    /// Has `step` run behind all that is in the mailbox: one sync may have finished the batches of many queues.
    func wake() {
        guard !willStep, !isClosed else { return }
        willStep = true
        let host = Confined(self, to: loop)
        loop.post { host.value.step() }
    }

    /// Runs `action` after `delay`, unless the node has stopped by then.
    @discardableResult
    func after(_ delay: Duration, _ action: @escaping () -> Void) -> TimerToken {
        loop.schedule(at: loop.now + delay) { [self] in
            guard !isClosed else { return }
            action()
            wake()
        }
    }

    private var hasWork: Bool { !dueHandles.isEmpty || mailroom.hasLetters || leaders.hasWork || !postponed.isEmpty }

    private func step() {
        guard !isClosed else { return }
        for client in exchange(&postponed, with: []) { client.proceed() }
        for _ in 0..<AmqpHost.roundsPerTurn where hasWork {
            for handle in exchange(&dueHandles, with: []) { handle.flush() }
            for (letter, sender) in mailroom.takeLetters() { read(letter, from: sender) }
            leaders.work()
        }
        if !blocked.isEmpty { unblockPublishers() }
        for client in exchange(&dirty, with: []) { client.flush() }
        mailroom.flush()
        willStep = false
        if hasWork { wake() }
    }

    private func unblockPublishers() {
        guard hasSession else {
            if !exchange(&isAwaitingSession, with: true) { after(AmqpHost.sessionCheckInterval) { self.isAwaitingSession = false } }
            return
        }
        guard diskAlarms.isEmpty, messageMemory.used <= messageMemory.max / 10 * 9 else { return }
        for client in exchange(&blocked, with: []) { client.unblock() }
    }

    private func read(_ letter: Letter, from sender: NodeId) {
        switch letter {
        case .call(let id, let term, let call): leaders.receive(call, for: id, term: term, from: sender)
        case .event(let id, let term, let event):
            if case .deliver(_, let client, let entry) = event { countDelivered(entry.message.weight, to: client, by: sender) }
            handles[id]?.receive(event, term: term)
        case .rollCall(let id, let epoch):
            handles[id]?.attach(to: (sender, epoch))
            leaders.handOver(id, to: sender, in: epoch)
            mailroom.send(.present(queue: id, epoch), to: sender)
        case .handover(let id, let bounds): leaders.receive(handover: bounds, of: id, from: sender)
        case .present(let id, let epoch): leaders.markPresent(sender, at: id, in: epoch)
        case .credit(let client, let count): leaders.credit(count, to: client, of: sender)
        case .reply(let host, let address, let message): table.hosts[host]?.replyChannels[address]?.deliverReply(message)
        case .catchUp(let offset): writer.catchUp(to: offset, for: sender)
        case .caughtUp(let offset): writer.markCaughtUp(sender, offset)
        case .survey(let number, let question): mailroom.send(.report(number: number, report(question)), to: sender)
        case .report(let number, let report): surveys.receive(report, number: number, from: sender)
        }
    }

    private func countDelivered(_ weight: Int, to id: UInt64, by leader: NodeId) {
        guard let client = clients[id] else { return mailroom.send(.credit(client: id, byteCount: weight), to: leader) }
        client.owe(weight, to: leader)
    }

    // MARK: The cluster

    /// Where a queue is served; nil while it has no leader.
    func place(of queue: QueueDefinition) -> QueuePlace? {
        if let home = queue.home { return (home.node, .none) }
        return context.view.image.topics[queue.id]?.partitions[0].flatMap { $0.leader == .none ? nil : ($0.leader, $0.leaderEpoch) }
    }

    /// Whether this broker is unfenced and has current metadata. Otherwise its bindings may be stale, and it must not route messages.
    var hasSession: Bool {
        guard loop.now >= sessionCheckedUntil else { return true }
        guard context.view.image.isUnfenced(nodeId) else { return false }
        sessionCheckedUntil = min(node.sessionEnd, loop.now + AmqpHost.sessionCheckInterval)
        return loop.now < sessionCheckedUntil
    }

    var stalls: [QueueStall] { leaders.stalls + handles.values.compactMap(\.stall) }

    /// Other brokers treat the connections of a fenced broker as closed. Clients restore their queues and consumers only after they
    /// lose the connection, so those that have lost something are disconnected.
    private func closeConnectionsWithLostState(wasFenced: Bool, changed: Set<Uuid>) {
        let deleted = changed.filter { table.queues[$0] == nil }
        for client in connections where client.uses(anyOf: deleted) || wasFenced && client.hasExclusiveState {
            client.forceClose("the cluster has fenced this broker and released the connection's queues or exclusive consumers")
        }
    }

    func updateView() {
        let wasFenced = context.view.image.wasFenced(nodeId, since: table.endOffset)
        let changes = table.apply(context.view)
        sessionCheckedUntil = loop.now
        // A broker that catches up from a snapshot sees only the effects of its fencing.
        if wasFenced || !changes.queues.isEmpty && !hasSession, !node.isStopping {
            closeConnectionsWithLostState(wasFenced: wasFenced, changed: changes.queues)
        }
        mailroom.updateView()
        for id in changes.queues.sorted() {
            if table.queues[id] == nil { handles.removeValue(forKey: id)?.end() } else { handles[id]?.follow() }
            if let queue = table.queues[id], queue.home?.node == nodeId, let owner = queue.home?.owner { adopt(queue, by: owner) }
        }
        leaders.follow(changes.queues)
        if changes.hasRights { for client in allClients { client.checkAdmission() } }
        writer.markCaughtUp(nodeId, table.endOffset)
        writer.sweepLater()
    }

    /// The connection may have ended while its queue was declared.
    private func adopt(_ queue: QueueDefinition, by owner: UInt64) {
        guard let client = clients[owner] else { return queue.isDoomed ? () : writer.discard([queue]) }
        client.exclusiveQueues = client.exclusiveQueues.filter { $0 != queue.id && table.queues[$0] != nil } + [queue.id]
    }

    /// Both this broker and `node` forget what they knew of each other.
    func forget(_ node: NodeId) {
        leaders.forget(node)
        for (_, handle) in handles.sorted(by: { $0.key < $1.key }) { handle.lose(node) }
        // No barrier waits for it.
        loop.runNext { [self] in if !isClosed, !mailroom.reaches(node) { writer.markCaughtUp(node, Offset(.max)) } }
    }

    func close() {
        leaders.closeAll()
        isClosed = true
        // All of these have references to the host.
        for client in allClients { client.end() }
        writer.close()
        surveys.close()
        linger.finish()
        (handles, dueHandles, dirty, postponed) = ([:], [], [], [])
    }

    // MARK: Clients

    var allClients: [AmqpClient] { clients.values.sorted { $0.id < $1.id } }

    /// All clients but errands, in order.
    var connections: [AmqpClient] { allClients.filter { $0.terms.origin != nil } }

    func add(_ client: AmqpClient) {
        clients[client.id] = client
        if client.terms.origin != nil { count(.connectionOpened) }
    }

    func client(_ id: UInt64) -> AmqpClient? { clients[id] }

    func remove(_ client: AmqpClient) {
        clients[client.id] = nil
        if client.terms.origin != nil { count(.connectionClosed) }
        blocked.removeAll { $0 === client }
    }

    func markDirty(_ client: AmqpClient) {
        dirty.append(client)
        wake()
    }

    func postpone(_ client: AmqpClient) {
        postponed.append(client)
        wake()
    }

    /// Why publishers must wait, in the words of connection.blocked; nil if they need not.
    var alarm: Name? {
        if messageMemory.isExceeded { return "low on memory" }
        if !diskAlarms.isEmpty { return "low on disk" }
        return hasSession ? nil : "out of contact with the cluster"
    }

    func block(_ client: AmqpClient) {
        blocked.append(client)
        let reason =
            messageMemory.isExceeded
            ? "consumers take messages: temporary queues are full (martlet.amqp.queues.max.bytes)"
            : diskAlarms.isEmpty
                ? "this broker reaches the controller and has current metadata" : "the leader of a queue has room on its disk"
        logger.warning("connection", "AMQP publishers wait until \(reason)", atMostEvery: .seconds(60))
    }

    // MARK: Messages

    func count(_ event: AmqpSample.Event, _ count: Int = 1) { meters[event, default: Meter()].add(count, at: loop.now) }

    func countReceived(_ routed: RoutedMessage, isForConfirm: Bool) {
        count(.received)
        count(.routed, routed.route.queues.count)
        if isForConfirm { count(.receivedForConfirm) }
        let size = routed.message.body.count
        sizes.sizes[AmqpSample.sizeBounds.firstIndex { size <= $0 } ?? 0] += 1
        sizes.sizeSum += size
    }

    func handle(of queue: QueueDefinition) -> QueueHandle {
        if let known = handles[queue.id] { return known }
        let made = QueueHandle(queue, self)
        if table.queues[queue.id] === queue { handles[queue.id] = made } else { made.end() }
        return made
    }

    func markDue(_ handle: QueueHandle) {
        dueHandles.append(handle)
        wake()
    }

    /// Puts a message into queues. `then` gets the worst that has become of it, perhaps at once.
    func publish(_ message: Message, to queues: [QueueDefinition], mayWait: Bool = false, then: @escaping (Fate) -> Void) {
        guard !queues.isEmpty else { return then(.stored) }
        guard queues.count > 1 else { return handle(of: queues[0]).publish(message, mayWait: mayWait, then: then) }
        var (remaining, worst) = (queues.count, Fate.stored)
        for queue in queues {
            handle(of: queue).publish(message, mayWait: mayWait) { fate in
                (remaining, worst) = (remaining - 1, max(worst, fate))
                if remaining == 0 { then(worst) }
            }
        }
    }

    /// Puts a message into its queues, and lets it wait at its delayed exchanges.
    func publish(_ message: Message, by route: Route, mayWait: Bool = false, then: @escaping (Fate) -> Void) {
        guard !route.waits.isEmpty else { return publish(message, to: route.queues, mayWait: mayWait, then: then) }
        var (remaining, worst) = (route.waits.count + 1, Fate.stored)
        let finish = { (fate: Fate) in
            (remaining, worst) = (remaining - 1, max(worst, fate))
            if remaining == 0 { then(worst) }
        }
        for wait in route.waits { delayed.add(message, wait, then: finish) }
        publish(message, to: route.queues, then: finish)
    }

    func countDeath(in queue: QueueDefinition, _ reason: DeadLetter.Reason) {
        count([.expired: .expired, .length: .overflowed, .rejected: .rejected][reason] ?? .returnedTooOften)
        queue.traffic(at: loop.now).deadLetterCount += 1
    }

    /// The dead letter of a message, and where it goes; nil if the queue has no exchange for it.
    func deadLetter(of message: Message, in queue: QueueDefinition, _ reason: DeadLetter.Reason) -> (Message, Route)? {
        guard let exchange = queue.settings.deadLetterExchange,
            let (letter, properties) = DeadLetter(
                former: message, queue: queue.name, reason: reason, exchange: exchange, key: queue.settings.deadLetterKey
            ).message(at: node.wallClock)
        else { return nil }
        var route = table.host(queue.declaration.host).route(from: exchange, letter.keys, properties, steps: &routingSteps)
        route.queues.removeAll { DeadLetter.wouldCircle(properties.headers ?? [:], to: $0.name) }
        return (letter, route)
    }
}

/// The broker that serves a queue, and its leader epoch.
typealias QueuePlace = (node: NodeId, epoch: LeaderEpoch)

/// Bytes in use, and how many there may be.
final class MemoryBudget {
    let max: Int
    /// Never negative.
    var used = 0

    init(max: Int) { self.max = max }

    var isExceeded: Bool { used > max }
}
