// A queue in memory: which consumer gets which message, and which messages expire or have no room.
//
// A message is either ready here, or held by one channel until that acknowledges it. Only ready ones count for the length, and only the first of
// them is looked at for its expiry.

import Basics
import Bytes
import Environment

final class MemoryQueue {
    /// Messages that expire in one turn of the loop.
    private static let expiriesPerTurn = 1000
    /// A delivery may look at all consumers of its queue.
    private static let consumersMax = 10_000

    let declaration: QueueDeclaration
    let settings: QueueSettings
    /// The client of an exclusive queue, with which it ends.
    private(set) weak var owner: AmqpClient?
    let serial: UInt64
    private unowned let host: VirtualHost
    private var ready: ReadyMessages
    /// The highest priority first, and within one in the order of their turns.
    private(set) var consumers: [Consumer] = []
    private var expiryTimer: (token: TimerToken, deadline: Instant)?
    private var unusedTimer: TimerToken?
    private var isClosed = false

    init(_ declaration: QueueDeclaration, _ settings: QueueSettings, owner: AmqpClient?, _ host: VirtualHost) {
        (self.declaration, self.settings, self.host, serial) = (declaration, settings, host, host.nextSerial())
        ready = ReadyMessages(priorityMax: settings.priorityMax)
        self.owner = owner
    }

    var name: Name { declaration.name }
    var readyCount: Int { ready.count }
    var weight: Int { 2048 + 8 * settings.priorityMax + declaration.arguments.weight }

    // MARK: Messages

    /// Returns false if the queue is full and rejects the message.
    func add(_ message: Message) -> Bool {
        let timeToLive = [settings.timeToLive, message.timeToLive].compactMap(\.self).min()
        let entry = QueuedMessage(message, serial: host.nextSerial(), deadline: timeToLive.map { host.loop.now + $0 })
        // A consumer that waits gets it, whatever the limits are.
        if ready.count == 0, let consumer = takeTurn() {
            consumer.deliver(entry)
            return true
        }
        if settings.overflow != .dropHead,
            ready.count >= settings.countMax || message.body.count > settings.bytesMax - ready.byteCount
        {
            if settings.overflow == .rejectAndBury { host.bury(entry, of: self, .length) }
            return false
        }
        ready.insert(entry)
        dispatch()
        return true
    }

    /// Takes back a message that a channel has held. Call `dispatch` after the last one.
    func requeue(_ entry: QueuedMessage) {
        guard !isClosed else { return }
        entry.returnCount += 1
        if entry.returnCount > settings.returnsMax { host.bury(entry, of: self, .returns) } else { ready.insert(entry) }
    }

    func reject(_ entry: QueuedMessage) { if !isClosed { host.bury(entry, of: self, .rejected) } }

    /// The next message, for a client that asks for one.
    func take() -> QueuedMessage? {
        markUsed()
        defer { dispatch() }
        return dropExpired(max: .max) ? ready.removeFirst() : nil
    }

    /// Drops the ready messages, and returns how many they were.
    func purge() -> Int {
        defer { ready = ReadyMessages(priorityMax: settings.priorityMax) }
        return ready.count
    }

    /// Gives the consumers what they have room for, and keeps the rest within the limits.
    func dispatch() {
        while dropExpired(max: MemoryQueue.expiriesPerTurn), let consumer = takeTurn(), let entry = ready.removeFirst() {
            consumer.deliver(entry)
        }
        while settings.overflow == .dropHead, ready.count > settings.countMax || ready.byteCount > settings.bytesMax,
            let oldest = ready.removeOldest()
        {
            host.bury(oldest, of: self, .length)
        }
        guard let deadline = ready.first?.deadline, deadline < expiryTimer?.deadline ?? .distantFuture else { return }
        if let expiryTimer { host.loop.cancel(expiryTimer.token) }
        // The time of a turn stands still, so the rest of many expired messages gets a later one.
        let token = host.loop.schedule(at: max(deadline, host.loop.now + .milliseconds(1))) { [self] in
            expiryTimer = nil
            dispatch()
            host.finishStep()
        }
        expiryTimer = (token, deadline)
    }

    /// Returns whether the first message can be delivered.
    private func dropExpired(max: Int) -> Bool {
        var count = 0
        while let first = ready.first {
            guard let deadline = first.deadline, deadline <= host.loop.now else { return true }
            guard count < max else { break }
            _ = ready.removeFirst()
            host.bury(first, of: self, .expired)
            count += 1
        }
        return false
    }

    // MARK: Consumers

    /// Returns the consumer that gets the next message. It goes behind the others of its priority.
    private func takeTurn() -> Consumer? {
        guard !settings.hasOneActiveConsumer else { return consumers.first.flatMap { $0.hasRoom ? $0 : nil } }
        guard let index = consumers.firstIndex(where: \.hasRoom) else { return nil }
        let consumer = consumers.remove(at: index)
        insert(consumer)
        return consumer
    }

    private func insert(_ consumer: Consumer) {
        let isByPriority = !settings.hasOneActiveConsumer || settings.kind == .quorum
        let last = isByPriority ? consumers.lastIndex { $0.priority >= consumer.priority } : consumers.indices.last
        consumers.insert(consumer, at: last.map { $0 + 1 } ?? 0)
    }

    /// Call `dispatch` when the client knows that it consumes.
    func add(_ consumer: Consumer) throws(AmqpError) {
        guard consumers.first?.isExclusive != true, !consumer.isExclusive || consumers.isEmpty else {
            throw AmqpError(.accessRefused, "\(Resource.queue(name)) in exclusive use")
        }
        guard consumers.count < MemoryQueue.consumersMax else {
            throw AmqpError(
                .preconditionFailed, "\(Resource.queue(name)) has \(MemoryQueue.consumersMax) consumers, and can have no more")
        }
        insert(consumer)
        markUsed()
    }

    /// An auto-delete queue ends with its last consumer.
    func remove(_ consumer: Consumer) {
        consumers.removeAll { $0 === consumer }
        if consumers.isEmpty, declaration.isAutoDelete { return host.delete(self) }
        markUsed()
    }

    // MARK: End

    /// The time for which the queue may be unused begins anew.
    func markUsed() {
        if let unusedTimer { host.loop.cancel(unusedTimer) }
        unusedTimer = nil
        guard let time = settings.unusedMax, consumers.isEmpty, !isClosed else { return }
        unusedTimer = host.loop.schedule(at: host.loop.now + time) { [self] in
            host.delete(self)
            host.finishStep()
        }
    }

    /// The host has deleted the queue. Channels may still hold its messages.
    func close() {
        isClosed = true
        for timer in [expiryTimer?.token, unusedTimer] { if let timer { host.loop.cancel(timer) } }
        _ = purge()
        let ended = consumers
        consumers = []
        for consumer in ended { consumer.channel.handleEndOfQueue(consumer) }
    }
}
