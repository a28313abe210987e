// The leader of a classic or quorum queue. It tracks consumers and unacked messages, and applies dispositions (acks,
// rejects and requeues) from the attached brokers. Extensions implement dispatch, requests and dead-lettering.
//
// A new leader opens its `QueueStore` and asks all brokers to reattach. It then serves the queue until it hands over,
// loses leadership or deletes the unused queue. If a broker is lost, its consumers are removed and its unacked messages
// are requeued.
//
// A broker attaches by sending its consumers and unacked messages. The delivery reservation is a stored bound ahead of
// the delivered offsets, from which the next leader derives the `redelivered` flag.
//
// Rules:
// - A message is acquired by one broker at a time.
// - A new leader delivers nothing until the brokers have reported their unacked messages or timed out.
// - An ack or reject takes effect immediately, and its broker resends it to each new leader until it is stored.
//
// Owner: the queue loop.

import Basics
import Bytes
import Environment
import KafkaProtocol
import MetadataService
import ShareGroups

final class WorkQueue: QueueLeader {
    /// A broker that has not reattached by then is presumed dead.
    private static let reattachTimeout = Duration.seconds(5)
    /// This many unstored dispositions trigger an immediate flush.
    private static let maxUnstored = 1000
    /// How long new messages can postpone the deletion of an expired queue. Matches the append timeout.
    private static let expiryGrace = Duration.seconds(10)

    struct UnackedMessage {
        let ref: MessageRef
        let node: NodeId
        /// The consumer ID, or 0 for basic.get.
        let consumer: Int64
    }

    let queue: QueueDefinition
    let store: any QueueStore
    let engine: AmqpEngine
    let attachedBrokers = AttachedBrokers()
    /// Highest priority first, then in dispatch order.
    var consumers: [LeaderConsumer] = []
    var unacked: [Int64: UnackedMessage] = [:]
    /// The highest rank assigned. Ranks preserve the consumers' subscription order across leaders.
    var lastRank: Int64 = 0
    /// The exact delivery bounds that previous leaders sent while reattaching.
    var handovers: [NodeId: DeliveryBounds] = [:]
    /// A consumer could take the next message, but the delivery bounds do not cover it yet.
    var isAwaitingReservation = false
    private var isReservationReleaseScheduled = false
    /// The exact delivery bounds are final, so nothing more is delivered.
    var isHandingOver = false
    private var hasFinishedReattach = false
    var appendsInFlight = 0
    /// Calls to apply once the store is open. A nil call means that the broker was dropped.
    private var changes: [(node: NodeId, call: (QueueCall, AttachedBroker)?)] = []
    /// Calls that also wait for brokers to reattach, and run in order.
    var requests: Deque<(call: QueueCall, broker: AttachedBroker)> = []
    /// The brokers that have not reattached yet.
    private var awaitedBrokers: Set<NodeId> = []
    private let epoch: LeaderEpoch?
    private var unstoredCount = 0
    /// Whether `AckFlushScheduler` will flush this queue.
    var isFlushScheduled = false
    /// Messages being appended, which count toward the length limits.
    var appending = (count: 0, bytes: 0)
    /// Each broker's last batch number. A temporary queue has no log to detect duplicates.
    var lastBatches: [NodeId: Int64] = [:]
    /// Acquired messages waiting to be dead-lettered.
    var pendingDeadLetters: Deque<PendingDeadLetter> = []
    var deadLetterBytesInFlight = 0
    /// Dead letters awaiting a retry.
    var failedDeadLetters: [PendingDeadLetter] = []
    var isDeadLetterRetryScheduled = false
    var deadLettersFailingSince: Instant?
    /// Messages from this ID on have not been offered to consumers. Even those with a very short TTL are offered once.
    var offeredEnd: Int64
    private(set) lazy var expiryTimer = EarliestTimer(on: engine.loop) { [weak self] in
        guard let self else { return }
        engine.leaders.markDue(queue.id)
    }
    /// The wall-clock time for which `expiryTimer` was last set.
    var scheduledExpiry = Timestamp.none
    private var lastUse: Instant
    private var nextUseCheck = Instant.distantFuture
    /// Live brokers that have consumers of the queue and cannot be reached. The queue counts as used until these times.
    private var unreachableBrokers: [NodeId: Instant] = [:]
    var hadConsumer = false
    private var hadUnacked = false
    private(set) var isClosed = false

    /// If `epoch` is given, asks all brokers to reattach and report their unacked messages.
    init(_ queue: QueueDefinition, store: any QueueStore, reattachEpoch epoch: LeaderEpoch?, engine: AmqpEngine) {
        self.queue = queue
        self.store = store
        self.epoch = epoch
        self.engine = engine
        offeredEnd = store.end
        lastUse = engine.loop.now
        guard let epoch else {
            // Postpone expiry: the declare may still be waiting for other brokers, and marks the queue as used when it
            // completes.
            if queue.settings.idleExpiry != nil { lastUse = lastUse + engine.writer.sessionTimeout }
            return
        }
        awaitedBrokers = Set(engine.peerTransport.otherBrokers + [engine.nodeId])
        for node in awaitedBrokers.sorted() {
            engine.peerTransport.send(.reattachRequest(queue: queue.id, epoch), to: node)
        }
        after(WorkQueue.reattachTimeout) { $0.awaitedBrokers = [] }
    }

    var settings: QueueSettings { queue.settings }
    var consumerCount: Int { consumers.count }
    var traffic: QueueTraffic { queue.traffic(at: engine.loop.now) }
    var hasEnded: Bool { store.hasEnded }

    /// Runs `action` after `delay`, and then `process`.
    func after(_ delay: Duration, action: @escaping (WorkQueue) -> Void) {
        engine.after(delay) { [weak self] in
            guard let self, !isClosed else { return }
            action(self)
            engine.leaders.markDue(queue.id)
        }
    }

    func receive(_ call: QueueCall, from broker: AttachedBroker) {
        switch call {
        case .append(let number, let batch, let isRetry) where !settings.rejectsWhenFull || isRetry:
            append(batch, number: number, isRetry: isRetry, from: broker)
        case .append, .request: requests.append((call, broker))
        case .attach, .settle, .cancel, .setPrefetch: changes.append((broker.node, (call, broker)))
        }
    }

    func removeBroker(_ node: NodeId) {
        // Ask a live broker again, because the request or its response was dropped.
        if let epoch, awaitedBrokers.contains(node), engine.peerTransport.canSend(node) {
            engine.peerTransport.send(.reattachRequest(queue: queue.id, epoch), to: node)
        } else {
            awaitedBrokers.remove(node)
        }
        changes.append((node, nil))
    }

    func markReattached(_ node: NodeId, in epoch: LeaderEpoch) {
        if epoch == self.epoch, awaitedBrokers.remove(node) != nil { engine.leaders.markDue(queue.id) }
    }

    func process() {
        guard store.open() else { return }
        defer { store.finishIteration() }
        for (node, call) in exchange(&changes, with: []) {
            if let (call, broker) = call { apply(call, of: broker) } else { replace(node, by: nil) }
        }
        guard awaitedBrokers.isEmpty else { return }
        hasFinishedReattach = true
        if !handovers.isEmpty {
            for bounds in exchange(&handovers, with: [:]).values { store.reservation?.adopt(bounds) }
        }
        guard !deleteIfUnused() else { return }
        let previousUse = lastUse
        processRequests()
        // The first use of a new queue brings its expiry forward.
        if lastUse < previousUse { engine.leaders.markDue(queue.id) }
        dispatch()
        publishDeadLetters()
        if consumers.isEmpty { scheduleReservationRelease() }
    }

    /// A queue without consumers needs no reservation, and without one a crash marks no additional messages.
    private func scheduleReservationRelease() {
        guard store.reservation?.isActive ?? false, !exchange(&isReservationReleaseScheduled, with: true) else {
            return
        }
        after(.seconds(1)) { [lastUse] queue in
            queue.isReservationReleaseScheduled = false
            if queue.consumers.isEmpty, queue.requests.isEmpty, queue.lastUse == lastUse {
                queue.store.reservation?.release {}
            }
        }
    }

    func close() {
        isClosed = true
        // The next leader makes its own decision about deletion.
        queue.deletionEpoch = nil
        expiryTimer.cancel()
        store.close()
    }

    // MARK: Changes

    private func apply(_ call: QueueCall, of broker: AttachedBroker) {
        switch call {
        case .attach(let attachment): replace(broker.node, by: (broker, attachment))
        case .settle(let ids, let consumer, let disposition):
            settle(ids, disposition: disposition, by: broker, consumer: consumer)
        case .cancel(let id):
            consumers.removeAll { $0.broker === broker && $0.options.id == id }
            markUsed()
        case .setPrefetch(let id, let prefetch):
            consumers.first { $0.broker === broker && $0.options.id == id }?.options.prefetch = prefetch
        case .append, .request: preconditionFailure("appends and requests belong in the request queue")
        }
    }

    /// Replaces a broker's state with its new attachment, or drops it if `new` is nil. Requeues the messages that the
    /// broker no longer reports as unacked.
    private func replace(_ node: NodeId, by new: (broker: AttachedBroker, attachment: Attachment)?) {
        var previous = unacked.filter { $0.value.node == node }
        let previousConsumers = consumers
        consumers.removeAll { $0.broker.node == node }
        if consumers.count < previousConsumers.count { markUsed() }
        if let (broker, attachment) = new {
            for (ref, consumer) in attachment.unackedDeliveries
            where previous.removeValue(forKey: ref.id) != nil || store.acquire(ref) {
                unacked[ref.id] = UnackedMessage(ref: ref, node: node, consumer: consumer)
            }
            for options in attachment.consumers {
                restore(
                    LeaderConsumer(broker, options: options, registeredAt: engine.node.wallClock),
                    active: hasFinishedReattach ? previousConsumers.first : nil)
            }
            for (id, disposition) in attachment.unpersistedDispositions {
                previous[id] = nil
                settle([id], disposition: disposition, by: broker, consumer: 0)
            }
        }
        if new == nil, engine.peerTransport.isUnreachableButAlive(node),
            consumers.count < previousConsumers.count || unreachableBrokers[node] != nil
        {
            // `removeBroker` is repeated while the broker stays unreachable.
            unreachableBrokers[node] = engine.loop.now + PeerTransport.peerTimeout * 2
            after(PeerTransport.peerTimeout * 2) { queue in
                queue.unreachableBrokers = queue.unreachableBrokers.filter { $1 > queue.engine.loop.now }
            }
        } else {
            unreachableBrokers[node] = nil
        }
        for id in previous.keys { unacked[id] = nil }
        requeue(previous.values.map(\.ref).sorted { $0.id < $1.id }, wereSent: true)
    }

    private func settle(_ ids: [Int64], disposition: Disposition, by broker: AttachedBroker, consumer: Int64) {
        var refs: [MessageRef] = []
        for id in ids {
            if let message = unacked[id] {
                // The message may have been redelivered elsewhere. Honor a stale ack or reject, but ignore a stale
                // requeue.
                guard disposition.mustBeStored || message.node == broker.node && message.consumer == consumer else {
                    continue
                }
                unacked[id] = nil
                refs.append(message.ref)
            } else if disposition.mustBeStored {
                // A previous leader may have delivered the message, in which case it is ready again.
                let ref = MessageRef(id: id, bodyBytes: 0, priority: nil)
                if store.acquire(ref) { refs.append(ref) }
            }
        }
        switch disposition {
        case .acknowledged: store.finish(refs.map(\.id), reason: nil)
        case .rejected:
            if settings.deadLetterExchange != nil {
                for ref in refs { broker.rejections[ref.id] = broker.dispositionCount }
            }
            discard(refs.map(\.id), reason: .rejected)
        case .requeued, .unsent: requeue(refs, wereSent: disposition == .requeued)
        }
        if disposition.mustBeStored { broker.dispositionCount += ids.count }
        if disposition == .acknowledged {
            traffic.acknowledged.add(refs.count, at: engine.loop.now)
            traffic.finished.add(refs.count, at: engine.loop.now)
        }
        scheduleFlush(ids.count)
    }

    /// Makes messages ready again, discarding those over the delivery limit. The delivery is counted only if
    /// `wereSent`.
    private func requeue(_ refs: [MessageRef], wereSent: Bool) {
        guard !refs.isEmpty else { return }
        var refs = refs
        let count =
            wereSent && settings.deliveryLimit < .max
            ? refs.partition { store.deliveryCount($0.id) > settings.deliveryLimit } : refs.count
        store.release(Array(refs[..<count]), wereSent: wereSent)
        discard(refs[count...].map(\.id).sorted(), reason: .deliveryLimit)
        scheduleFlush(0)
    }

    // MARK: Persistence

    /// Schedules a write of the delivery state. `count` is the number of new dispositions, or 0 for other changes.
    func scheduleFlush(_ count: Int) {
        guard queue.temporaryHome == nil else { return flushNow {} }
        unstoredCount += count
        if unstoredCount < WorkQueue.maxUnstored { engine.leaders.ackFlushScheduler.add(self) } else { flushNow {} }
    }

    /// Calls back once all changes so far are stored, unless this leader closes first.
    func flushNow(completion: @escaping () -> Void) {
        let disposed = attachedBrokers.all.map { ($0, $0.rejections.values.min() ?? $0.dispositionCount) }
        unstoredCount = 0
        store.persist { [self] result in
            if case .failure(let error) = result {
                engine.logger.info(
                    "log", message: "cannot store acknowledgements; retrying",
                    fields: [("queue", "\(queue.name)"), ("reason", error.message ?? error.code.message)],
                    atMostEvery: .seconds(10))
                return after(.milliseconds(100)) { $0.flushNow(completion: completion) }
            }
            for (broker, count) in disposed where count > broker.storedCount {
                broker.storedCount = count
                if queue.temporaryHome == nil { broker.send(.dispositionsStored(count: count)) }
                while broker.flushes.first?.count ?? .max <= count { broker.flushes.removeFirst().respond() }
            }
            completion()
        }
    }

    // MARK: Queue expiry and auto-delete

    /// Restarts the `x-expires` period.
    func markUsed() { lastUse = engine.loop.now }

    /// Deletes an auto-delete queue after its last consumer, or a queue that was idle for `x-expires`. Returns whether
    /// deletion is pending; requests then wait until their senders see the deletion.
    private func deleteIfUnused() -> Bool {
        guard consumers.isEmpty, unreachableBrokers.isEmpty, !queue.isPendingDeletion else {
            return queue.isPendingDeletion
        }
        // An unacked basic.get keeps a quorum queue in use.
        if settings.kind == .quorum, exchange(&hadUnacked, with: !unacked.isEmpty) || hadUnacked { markUsed() }
        let deadline = settings.idleExpiry.map { lastUse + $0 } ?? .distantFuture
        let hasPendingConsume = requests.contains { if case .request(_, .consume) = $0.call { true } else { false } }
        if queue.declaration.isAutoDelete && hadConsumer && !hasPendingConsume
            || deadline <= engine.loop.now && requests.isEmpty && !mustDeadLetterFirst(expiredAt: deadline)
        {
            engine.writer.discard([queue])
        } else if deadline < .distantFuture {
            // Cap the delay, because a policy may shorten the expiry.
            let delay = deadline > engine.loop.now ? min(deadline - engine.loop.now, .seconds(60)) : .seconds(1)
            if engine.loop.now + delay < nextUseCheck || nextUseCheck <= engine.loop.now {
                nextUseCheck = engine.loop.now + delay
                after(delay) { _ in }
            }
        }
        return queue.isPendingDeletion
    }

    /// Whether an expired queue must first dead-letter messages. Delay queues expire shortly after their messages, and
    /// replication or an election can reverse that order.
    private func mustDeadLetterFirst(expiredAt deadline: Instant) -> Bool {
        guard settings.deadLetterExchange != nil else { return false }
        // Publishing does not count as using the queue, so new messages postpone its expiry only for the grace period.
        let awaitsNewMessages = engine.loop.now < deadline + WorkQueue.expiryGrace
        if pendingDeadLetterCount > 0 || deadLetterBytesInFlight > 0 || appendsInFlight > 0 && awaitsNewMessages {
            return true
        }
        switch store.first() {
        case .none: return false
        case .pending: return true
        case .found(let entry):
            guard let due = expiry(of: entry)?.milliseconds else { return false }
            let expiresFirst = due - entry.arrival.milliseconds <= settings.idleExpiry?.wholeMilliseconds ?? 0
            return due <= engine.node.wallClock.milliseconds
                + (awaitsNewMessages && expiresFirst ? WorkQueue.writeGraceMilliseconds : 0)
        }
    }
}
