// Manages the queues that this broker leads, and the delivery credit of each connection. The leader of a queue declared
// over AMQP starts as soon as this broker leads it, because messages expire even without consumers. Others start on
// first use.
//
// Each broker whose clients use a queue attaches to its leader by sending its consumers and unacked messages, under an
// attachment epoch that fences its earlier messages. Delivery bounds are the offsets below which messages may have been
// delivered; a leader hands them to its successor for the `redelivered` flag.
//
// Owner: the queue loop.

import Basics
import ClusterImage
import DataPath
import Environment
import Log
import Monitoring
import Partitions
import ReplicaManagement
import ShareGroups

/// The leader of a queue or stream.
protocol QueueLeader: AnyObject {
    var hasEnded: Bool { get }
    var attachedBrokers: AttachedBrokers { get }
    var consumerCount: Int { get }

    /// Handles a call from the broker's current attachment. `process` runs afterward.
    func receive(_ call: QueueCall, from broker: AttachedBroker)
    /// Drops the state of a broker whose peer link was reset.
    func removeBroker(_ node: NodeId)
    func markReattached(_ node: NodeId, in epoch: LeaderEpoch)
    /// Processes all pending work.
    func process()
    func close()
}

/// A leader's view of one broker's `QueueHandle`, for one attachment epoch.
final class AttachedBroker {
    let node: NodeId
    let attachmentEpoch: Int64
    private let queue: Uuid
    private unowned let engine: AmqpEngine
    /// False once the broker has reattached or been dropped.
    fileprivate(set) var isAttached = true
    /// Unacked messages per consumer, as the attached broker sees them. Excludes basic.get (consumer ID 0).
    private(set) var unackedCounts: [Int64: Int] = [:]
    /// The number of acks and rejects received. `storedCount` of them have been confirmed to the broker as stored.
    var dispositionCount = 0
    var storedCount = 0
    /// Rejected messages whose dead letters are not yet stored, each with the number of preceding dispositions.
    var rejections: [Int64: Int] = [:]
    /// Flush requests, each waiting until `count` dispositions are stored.
    var flushes: [(count: Int, respond: () -> Void)] = []

    fileprivate init(_ node: NodeId, attachmentEpoch: Int64, of queue: Uuid, engine: AmqpEngine) {
        self.node = node
        self.attachmentEpoch = attachmentEpoch
        self.queue = queue
        self.engine = engine
    }

    func countUnacked(_ change: Int, by consumer: Int64) {
        let count = unackedCounts[consumer, default: 0] + change
        unackedCounts[consumer] = count > 0 && consumer != 0 ? count : nil
    }

    func send(_ event: QueueEvent) {
        if isAttached {
            engine.peerTransport.send(.event(queue: queue, attachmentEpoch: attachmentEpoch, event), to: node)
        }
    }
}

final class AttachedBrokers {
    fileprivate var byNode: [NodeId: AttachedBroker] = [:]

    var all: [AttachedBroker] { byNode.values.sorted { $0.node < $1.node } }
}

/// The queue leader's view of a consumer.
final class LeaderConsumer {
    let broker: AttachedBroker
    var options: ConsumerOptions
    /// When the consumer was registered with this leader.
    let registeredAt: Timestamp

    init(_ broker: AttachedBroker, options: ConsumerOptions, registeredAt: Timestamp) {
        self.broker = broker
        self.options = options
        self.registeredAt = registeredAt
    }

    var unackedCount: Int { broker.unackedCounts[options.id] ?? 0 }
}

final class QueueLeaders {
    /// Bounded because each delivery may scan all consumers of the queue.
    static let maxConsumers = 10_000
    /// Deliveries to a connection pause at this many unread bytes.
    private static let maxUnreadBytes = 256 << 10

    private struct ClientKey: Hashable {
        let node: NodeId
        let client: UInt64
    }

    private unowned let engine: AmqpEngine
    private var leaders: [Uuid: any QueueLeader] = [:]
    /// The last epoch in which this broker led each queue.
    private var lastLedEpochs: [Uuid: LeaderEpoch] = [:]
    /// The exact delivery bounds of the queues that this broker has led.
    private var handovers: [Uuid: DeliveryBounds] = [:]
    /// Queues assigned to this broker whose replica is not leading yet. The view that follows will not list them as
    /// changed.
    private var awaitingLeadership: Set<Uuid> = []
    /// Leaders that have work, in order and as a set.
    private var due: [Uuid] = []
    private var dueSet: Set<Uuid> = []
    private var unreadBytes: [ClientKey: Int] = [:]
    /// The queues that are waiting for credit from each connection.
    private var starved: [ClientKey: Set<Uuid>] = [:]
    /// A pseudorandom rotation of the starved queues, so that one cannot take all of a connection's credit.
    private var starvedRotation = 0
    /// Bytes cached by all queue logs. `cachingLogCount` is the number of logs that cached chunks in the last second.
    var cachedBytes = 0
    var cachingLogCount = 0
    let ackFlushScheduler: AckFlushScheduler

    init(_ engine: AmqpEngine) {
        self.engine = engine
        ackFlushScheduler = AckFlushScheduler(engine)
    }

    var hasWork: Bool { !due.isEmpty }

    /// Schedules the queue's leader to process its pending work in the engine's next step.
    func markDue(_ id: Uuid) {
        guard dueSet.insert(id).inserted else { return }
        due.append(id)
        engine.wake()
    }

    func process() {
        for id in exchange(&due, with: []) {
            dueSet.remove(id)
            guard let leader = leaders[id] else { continue }
            guard leader.hasEnded else {
                leader.process()
                continue
            }
            close(id)
            engine.after(.milliseconds(100)) { self.updateLeadership([id]) }
        }
    }

    // MARK: Leadership

    /// Starts and stops leaders to match the current metadata.
    func updateLeadership(_ ids: Set<Uuid>) {
        for id in ids.union(exchange(&awaitingLeadership, with: [])).sorted() {
            let queue = engine.table.queues[id]
            if queue == nil || leaders[id]?.hasEnded ?? false { close(id) }
            guard let queue else {
                lastLedEpochs[id] = nil
                handovers[id] = nil
                continue
            }
            guard leaders[id] != nil || queue.wasDeclaredOverAmqp && engine.location(of: queue)?.node == engine.nodeId
            else {
                continue
            }
            if leader(of: queue) == nil { awaitingLeadership.insert(id) } else { markDue(id) }
        }
    }

    /// Returns the queue's leader, starting it if needed. Nil if this broker does not lead the queue.
    private func leader(of queue: QueueDefinition) -> (any QueueLeader)? {
        if let existing = leaders[queue.id] { return existing }
        guard let location = engine.location(of: queue), location.node == engine.nodeId else { return nil }
        if queue.temporaryHome != nil {
            leaders[queue.id] = WorkQueue(
                queue, store: MemoryStore(queue, engine: engine), reattachEpoch: nil, engine: engine)
        } else if let replica = engine.context.view.topic(queue.id)?.replicas[0], let state = replica.leader,
            state.epoch == location.epoch
        {
            let log = QueueLog(queue, replica: replica, epoch: state.epoch, engine: engine)
            let end = replica.log.endOffset.rawValue
            guard queue.settings.kind != .stream else {
                leaders[queue.id] = StreamLeader(queue, log: log, engine: engine)
                return leaders[queue.id]
            }
            let isSameEpoch = lastLedEpochs.updateValue(state.epoch, forKey: queue.id) == state.epoch
            let possiblyDeliveredEnd = isSameEpoch ? end : state.epochStart.rawValue
            let isFirst = !isSameEpoch && state.epoch.rawValue == 0 && state.epochStart == .zero
            leaders[queue.id] = WorkQueue(
                queue, store: LogStore(queue, log: log, possiblyDeliveredEnd: possiblyDeliveredEnd, engine: engine),
                reattachEpoch: isFirst ? nil : state.epoch, engine: engine)
        }
        return leaders[queue.id]
    }

    private func close(_ id: Uuid) {
        guard let leader = leaders.removeValue(forKey: id) else { return }
        for broker in leader.attachedBrokers.all {
            broker.send(.detached)
            broker.isAttached = false
        }
        if let bounds = (leader as? WorkQueue)?.store.reservation?.handover { handovers[id] = bounds }
        leader.close()
    }

    /// Sends the exact delivery bounds to a new leader. Its reattach request can arrive before the metadata that names
    /// it.
    func handOver(_ id: Uuid, to node: NodeId, in epoch: LeaderEpoch) {
        if let current = leaders[id] as? WorkQueue, lastLedEpochs[id] ?? epoch < epoch {
            current.isHandingOver = true
            if let bounds = current.store.reservation?.handover { handovers[id] = bounds }
        }
        guard let bounds = handovers[id], engine.peerTransport.supportsQueueRecovery(node) else { return }
        engine.peerTransport.send(.handover(queue: id, bounds), to: node)
    }

    func receive(handover bounds: DeliveryBounds, of id: Uuid, from node: NodeId) {
        (leaders[id] as? WorkQueue)?.handovers[node] = bounds
    }

    /// Stops all deliveries and stores the exact delivery bounds before a graceful shutdown.
    func prepareHandover(_ completion: @escaping () -> Void) {
        let queues = leaders.sorted { $0.key < $1.key }.compactMap { $0.value as? WorkQueue }
        gather(queues) { queue, done in
            queue.isHandingOver = true
            guard let reservation = queue.store.reservation, reservation.isActive else { return done(()) }
            reservation.release { done(()) }
        } completion: { (_: [Void]) in
            completion()
        }
    }

    func closeAll() {
        for id in leaders.keys.sorted() { close(id) }
        ackFlushScheduler.close()
    }

    // MARK: Statistics

    /// The queue's message, consumer and dead-letter counts. Nil unless this broker leads the queue.
    func length(of queue: QueueDefinition) -> AmqpSample.Queue? {
        guard engine.location(of: queue)?.node == engine.nodeId else { return nil }
        var length = AmqpSample.Queue(vhost: queue.declaration.host.description, name: queue.name.description)
        length.consumers = leaders[queue.id]?.consumerCount ?? 0
        length.deadLetters = queue.recordedTraffic?.deadLetterCount ?? 0
        if queue.temporaryHome != nil, let leader = leaders[queue.id] as? WorkQueue {
            length.ready = leader.store.readyCount
            length.unacknowledged = leader.unacked.count
        } else if let replica = engine.context.view.topic(queue.id)?.replicas[0] {
            let (ready, acquired, members) =
                queue.declared.kind == .stream
                ? (Int(max(0, replica.highWatermark - replica.log.startOffset)), 0, 0)
                : engine.groups.length(ofQueue: replica)
            length.ready = ready
            length.unacknowledged = acquired
            length.consumers += members
        }
        return length
    }

    var stalls: [QueueStall] {
        leaders.values.compactMap { leader in
            guard let queue = leader as? WorkQueue else { return nil }
            let topic = queue.queue.declaration.topic
            if let since = queue.store.unreadableSince {
                return QueueStall(topic, operation: .read, for: engine.loop.now - since)
            }
            return queue.deadLettersFailingSince.flatMap {
                QueueStall(topic, operation: .deadLetter, for: engine.loop.now - $0)
            }
        }
    }

    /// The broker ID and consumer ID of the single active consumer, or nil if the queue has none.
    func activeConsumer(of queue: QueueDefinition) -> String? {
        guard queue.settings.hasSingleActiveConsumer else { return nil }
        return (leaders[queue.id] as? WorkQueue)?.consumers.first.map { "\($0.broker.node) \($0.options.id)" }
    }

    // MARK: Peer messages

    func receive(_ call: QueueCall, for id: Uuid, attachmentEpoch: Int64, from node: NodeId) {
        if case .attach(let attachment) = call {
            guard let leader = engine.table.queues[id].flatMap(leader) else {
                return engine.peerTransport.send(
                    .event(queue: id, attachmentEpoch: attachmentEpoch, .detached), to: node)
            }
            if let end = truncationOffset(in: attachment, of: id) {
                return engine.peerTransport.send(
                    .event(queue: id, attachmentEpoch: attachmentEpoch, .truncated(end: end)), to: node)
            }
            leader.attachedBrokers.byNode.updateValue(
                AttachedBroker(node, attachmentEpoch: attachmentEpoch, of: id, engine: engine), forKey: node)?
                .isAttached = false
        }
        guard let leader = leaders[id], let broker = leader.attachedBrokers.byNode[node],
            broker.attachmentEpoch == attachmentEpoch
        else {
            return
        }
        if case .attach(let attachment) = call {
            for delivery in attachment.unackedDeliveries { broker.countUnacked(1, by: delivery.consumer) }
        }
        if case .settle(let ids, let consumer, _) = call { broker.countUnacked(-ids.count, by: consumer) }
        leader.receive(call, from: broker)
        markDue(id)
    }

    /// Returns the offset at which the log was truncated, if the attachment refers to messages at or after it. Their
    /// acknowledgements would otherwise apply to the new messages at the same offsets.
    private func truncationOffset(in attachment: Attachment, of id: Uuid) -> Int64? {
        guard let epoch = attachment.deliveryEpoch, let log = engine.context.view.topic(id)?.replicas[0]?.log,
            epoch < log.epochs.latest ?? epoch,
            let end = log.epochs.endOffset(for: epoch, end: log.endOffset)?.end.rawValue
        else { return nil }
        return attachment.unackedDeliveries.contains { $0.ref.id >= end }
            || attachment.unpersistedDispositions.contains { $0.id >= end }
            ? end : nil
    }

    func markReattached(_ node: NodeId, at id: Uuid, in epoch: LeaderEpoch) {
        leaders[id]?.markReattached(node, in: epoch)
    }

    func removeBroker(_ node: NodeId) {
        unreadBytes = unreadBytes.filter { $0.key.node != node }
        starved = starved.filter { $0.key.node != node }
        for (id, leader) in leaders.sorted(by: { $0.key < $1.key }) {
            leader.attachedBrokers.byNode.removeValue(forKey: node)?.isAttached = false
            leader.removeBroker(node)
            markDue(id)
        }
    }

    // MARK: Flow control

    /// Whether the consumer has prefetch capacity and credit. If it lacks credit, the queue is woken when credit
    /// arrives.
    func hasCapacity(_ consumer: LeaderConsumer, in id: Uuid) -> Bool {
        guard consumer.options.prefetch == 0 || consumer.unackedCount < consumer.options.prefetch,
            consumer.broker.isAttached
        else { return false }
        let key = ClientKey(node: consumer.broker.node, client: consumer.options.client)
        guard unreadBytes[key, default: 0] >= QueueLeaders.maxUnreadBytes else { return true }
        starved[key, default: []].insert(id)
        return false
    }

    func deliver(_ entry: QueuedMessage, to consumer: LeaderConsumer) {
        consumer.broker.countUnacked(1, by: consumer.options.id)
        unreadBytes[ClientKey(node: consumer.broker.node, client: consumer.options.client), default: 0] +=
            entry.message.memoryBytes
        consumer.broker.send(
            .deliver(consumer: consumer.options.id, client: consumer.options.client, entry))
    }

    func credit(_ count: Int, to client: UInt64, of node: NodeId) {
        let key = ClientKey(node: node, client: client)
        let remaining = unreadBytes[key, default: 0] - count
        unreadBytes[key] = remaining > 0 ? remaining : nil
        guard let waiting = starved.removeValue(forKey: key) else { return }
        starvedRotation = Int(truncatingIfNeeded: stableHash([1], seed: UInt64(starvedRotation)) >> 1)
        for id in waiting.sorted().rotated(by: starvedRotation) { markDue(id) }
    }
}
