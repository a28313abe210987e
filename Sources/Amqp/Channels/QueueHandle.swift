// A queue as the channels of one broker use it, wherever its leader is. The handle knows all that the leader knows of this broker, and says it
// again to each new leader: so consumers go on, held messages stay held, and acknowledgements count.
//
// Owner: the loop of the queues.

import Basics
import Environment
import Monitoring

final class QueueHandle {
    /// What a channel gets for a question.
    enum Reply {
        case answered(Answer)
        /// The queue was deleted.
        case gone
        case timedOut
    }

    /// For how long a queue may be without a leader that answers.
    static let timeout = Duration.seconds(30)

    private struct Ask {
        let number: Int64
        let question: Question
        /// It is sent when so many publishes have their fates: a client sees what it has published.
        let position: Int
        let deadline: Instant
        let then: (Reply) -> Void
        var isSent = false
    }

    let queue: QueueDefinition
    let host: AmqpHost
    private lazy var appender = QueueAppender(self)
    /// The latest leader that is known.
    private var place: QueuePlace?
    /// Nil while the handle is not attached.
    private var term: Int64?
    /// Those that the leader has accepted.
    private var consumers: [Int64: Consumer] = [:]
    private var holds: [HoldKey: MessageMark] = [:]
    /// The leader epoch of the last delivery. That leader has accepted all earlier `holds`.
    private var deliveryEpoch: LeaderEpoch?
    /// Dispositions that must be stored and are not known to be. `storedCount` of this term lie before them.
    private var unstored: ArraySlice<(id: Int64, Disposition)> = []
    private var storedCount = 0
    /// Dispositions that are alike, and leave in one letter.
    private var disposing: (ids: [Int64], consumer: Int64, disposition: Disposition)?
    private var asks: [Ask] = []
    private var isDue = false
    private var isWatching = false
    private var isPausing = false
    private var pause = Duration.zero
    private(set) var isGone = false
    /// `BatchRoom` has it in its list.
    var waitsForRoom = false
    /// `Linger` has it in its round.
    var isLingering = false

    /// The consumers of a stream hold the same offsets.
    private struct HoldKey: Hashable {
        let id: Int64
        let consumer: Int64
    }

    init(_ queue: QueueDefinition, _ host: AmqpHost) { (self.queue, self.host, place) = (queue, host, host.place(of: queue)) }

    /// Nil while the handle is not attached.
    var leader: NodeId? { term == nil ? nil : place?.node }

    /// Nil unless publishes wait for the leader.
    var stall: QueueStall? {
        appender.hasMessages ? QueueStall(queue.declaration.topic, .publish, for: host.loop.now - appender.lastProgress) : nil
    }

    // MARK: For channels

    func publish(_ message: Message, mayWait: Bool, then: @escaping (Fate) -> Void) {
        // A queue that is deleted meanwhile counts as done.
        guard !isGone else { return then(.stored) }
        appender.add(message, then: then)
        // A temporary queue has neither a write nor a sync to share, and one with a limit may have no room for a whole round.
        if mayWait, queue.home == nil, queue.settings.countMax == .max, queue.settings.bytesMax == .max {
            host.linger.add(message, of: self)
        } else {
            hurry()
        }
    }

    func hurry() {
        appender.hurry()
        markDue()
    }

    /// `then` runs later.
    func ask(_ question: Question, within time: Duration = QueueHandle.timeout, then: @escaping (Reply) -> Void) {
        guard !isGone else { return _ = host.after(.zero) { then(.gone) } }
        let position: Int =
            switch question {
            case .sync, .flush: 0
            default: appender.addedCount
            }
        asks.append(
            Ask(number: host.nextSerial(), question: question, position: position, deadline: host.loop.now + time, then: then))
        hurry()
    }

    /// The leader has accepted the consumer.
    func add(_ consumer: Consumer) { consumers[consumer.terms.id] = consumer }

    /// Deliveries that are under way go back.
    func remove(consumer id: Int64) {
        consumers[id] = nil
        send(.cancel(consumer: id))
    }

    func hold(_ mark: MessageMark, consumer: Int64) {
        holds[HoldKey(id: mark.id, consumer: consumer)] = mark
        deliveryEpoch = place?.epoch
    }

    func dispose(_ id: Int64, consumer: Int64, _ disposition: Disposition) {
        guard !isGone else { return }
        holds[HoldKey(id: id, consumer: consumer)] = nil
        if disposition.mustBeStored, queue.home == nil, queue.declared.kind != .stream { unstored.append((id, disposition)) }
        if disposing?.consumer != consumer || disposing?.disposition != disposition {
            sendDisposed()
            disposing = ([], consumer, disposition)
        }
        disposing?.ids.append(id)
        markDue()
    }

    // MARK: To the leader

    func markDue() {
        guard !isDue else { return }
        isDue = true
        host.markDue(self)
    }

    /// A call of a handle that is not attached is dropped: the attachment has what follows from it.
    func send(_ call: QueueCall) {
        sendDisposed()
        if let term, let place { host.mailroom.send(.call(queue: queue.id, term: term, call), to: place.node) }
    }

    private func sendDisposed() {
        if let (ids, consumer, disposition) = disposing.take() { send(.dispose(ids, consumer: consumer, disposition)) }
    }

    private var hasBusiness: Bool {
        !consumers.isEmpty || !holds.isEmpty || !unstored.isEmpty || !asks.isEmpty || appender.hasMessages
    }

    func flush() {
        isDue = false
        guard !isGone else { return }
        if term == nil, !isPausing, hasBusiness, let place { attach(to: place) }
        sendDisposed()
        appender.flush()
        for index in asks.indices where term != nil && !asks[index].isSent {
            guard asks[index].position <= appender.finishedCount || appender.isStalled else { continue }
            asks[index].isSent = true
            send(.ask(number: asks[index].number, asks[index].question))
        }
        watchDeadlines()
    }

    /// Begins a new term, unless a later leader is known.
    func attach(to new: QueuePlace, isNeeded: Bool = false) {
        guard new.epoch >= place?.epoch ?? .none else { return }
        waitsForRoom = false
        (place, term, disposing) = (new, nil, nil)
        appender.recall()
        guard hasBusiness || isNeeded else { return }
        guard host.mailroom.reaches(new.node) else { return detach() }
        (term, storedCount) = (host.nextSerial(), 0)
        send(
            .attach(
                Attachment(
                    consumers: consumers.values.map(\.terms).sorted { $0.id < $1.id },
                    claims: holds.map { ($0.value, $0.key.consumer) }.sorted { ($0.0.id, $0.1) < ($1.0.id, $1.1) },
                    unstored: Array(unstored), deliveryEpoch: host.mailroom.supportsQueueRecovery(new.node) ? deliveryEpoch : nil)))
        for index in asks.indices { asks[index].isSent = false }
        markDue()
    }

    /// Applies the view of the loop.
    func follow() {
        guard let new = host.place(of: queue), new.epoch > place?.epoch ?? .none else { return }
        attach(to: new)
    }

    /// `node` has forgotten this broker.
    func lose(_ node: NodeId) { if place?.node == node, term != nil { detach() } }

    private func detach() {
        term = nil
        appender.recall()
        guard !isPausing else { return }
        (isPausing, pause) = (true, min(max(pause * 2, .milliseconds(2)), .milliseconds(200)))
        host.after(pause) { [self] in
            isPausing = false
            markDue()
        }
    }

    private func watchDeadlines() {
        guard !isWatching, !asks.isEmpty || appender.hasMessages else { return }
        isWatching = true
        host.after(.seconds(1)) { [self] in
            let now = host.loop.now
            let late = asks.filter { $0.deadline <= now }
            asks.removeAll { $0.deadline <= now }
            // The leader shall forget what it may have done for them.
            if late.contains(where: \.isSent), let place { attach(to: place, isNeeded: true) }
            for ask in late { ask.then(.timedOut) }
            appender.expire()
            isWatching = false
            markDue()
        }
    }

    // MARK: From the leader

    func receive(_ event: QueueEvent, term: Int64) {
        guard term == self.term else { return }
        if case .detached = event { return detach() }
        pause = .zero
        switch event {
        case .detached: break
        case .appended(let number, let verdict):
            appender.receive(verdict, for: number)
            markDue()
        case .deliver(let id, _, let entry):
            guard let consumer = consumers[id] else { return dispose(entry.id, consumer: id, .unsent) }
            hold(entry.mark, consumer: id)
            consumer.channel.receive(entry, for: consumer)
        case .answer(let number, let answer):
            if let index = asks.firstIndex(where: { $0.number == number }) { asks.remove(at: index).then(.answered(answer)) }
        case .truncated(let end): forgetMessages(from: end)
        case .displaced(let id): consumers[id]?.channel.client.forceClose("another consumer has taken over \(queue.title)")
        case .stored(let count):
            unstored = unstored.dropFirst(max(0, count - storedCount))
            unstored.forgetRemoved()
            storedCount = max(storedCount, count)
        }
    }

    /// The log has lost these messages. AMQP cannot revoke a delivery tag, so the connections that have one are closed.
    private func forgetMessages(from end: Int64) {
        detach()
        for client in host.allClients where client.holdsMessage(of: self, from: end) {
            client.forceClose("\(queue.title) has lost messages that this connection has not acknowledged")
        }
        holds = holds.filter { $0.key.id < end }
        unstored.removeAll { $0.id >= end }
    }

    /// The queue was deleted. Channels may still hold its messages.
    func end() {
        (isGone, term, holds, unstored) = (true, nil, [:], [])
        appender.end()
        for (_, consumer) in exchange(&consumers, with: [:]).sorted(by: { $0.key < $1.key }) {
            consumer.channel.handleEndOfQueue(consumer)
        }
        for ask in exchange(&asks, with: []) { ask.then(.gone) }
    }
}
