// The queues that this broker leads, and how much they may send to each client. The leader of a queue that a client of AMQP has declared is
// there from the beginning of its epoch, since messages expire without consumers; others come with the first call.
//
// Owner: the loop of the queues.

import Basics
import ClusterImage
import Environment
import Log
import Monitoring
import Operations
import Replicas
import Replication
import Shares

/// What serves a queue or a stream.
protocol QueueLeader: AnyObject {
    var hasEnded: Bool { get }
    var guests: Guests { get }
    var consumerCount: Int { get }

    /// Takes a call of the present term of `guest`. `work` follows.
    func receive(_ call: QueueCall, from guest: Guest)
    /// Nothing more comes from `node`, and nothing reaches it.
    func forget(_ node: NodeId)
    func markPresent(_ node: NodeId, in epoch: LeaderEpoch)
    /// Does all that can be done now.
    func work()
    func close()
}

/// A broker in one term of its attachment to a queue.
final class Guest {
    let node: NodeId
    let term: Int64
    private let queue: Uuid
    private unowned let host: AmqpHost
    /// False once it has a later term, or is forgotten.
    fileprivate(set) var isAttached = true
    /// What each of its consumers holds, as its broker sees it.
    private(set) var heldCounts: [Int64: Int] = [:]
    /// Its dispositions that must be stored, and those of them that it knows to be.
    var disposedCount = 0
    var storedCount = 0
    /// The messages that it has rejected and whose dead letters are not stored, each with the number of dispositions before it.
    var rejections: [Int64: Int] = [:]
    /// Its questions that wait until so many dispositions are stored.
    var flushes: [(count: Int, respond: () -> Void)] = []

    fileprivate init(_ node: NodeId, term: Int64, of queue: Uuid, _ host: AmqpHost) {
        (self.node, self.term, self.queue, self.host) = (node, term, queue, host)
    }

    func countHeld(_ change: Int, by consumer: Int64) {
        let count = heldCounts[consumer, default: 0] + change
        heldCounts[consumer] = count > 0 && consumer != 0 ? count : nil
    }

    func send(_ event: QueueEvent) { if isAttached { host.mailroom.send(.event(queue: queue, term: term, event), to: node) } }
}

final class Guests {
    fileprivate var byNode: [NodeId: Guest] = [:]

    var all: [Guest] { byNode.values.sorted { $0.node < $1.node } }
}

/// A consumer at the leader of its queue.
final class Taker {
    let guest: Guest
    var terms: ConsumerTerms
    /// Since when this leader knows it.
    let start: Timestamp

    init(_ guest: Guest, _ terms: ConsumerTerms, start: Timestamp) { (self.guest, self.terms, self.start) = (guest, terms, start) }

    var heldCount: Int { guest.heldCounts[terms.id] ?? 0 }
}

final class QueueLeaders {
    /// A delivery may look at all consumers of its queue.
    static let consumersMax = 10_000
    /// Bytes that this broker has sent for a client, and that the client has not read, at which its consumers get nothing more.
    private static let unreadMax = 256 << 10

    private struct ClientKey: Hashable {
        let node: NodeId
        let client: UInt64
    }

    private unowned let host: AmqpHost
    private var leaders: [Uuid: any QueueLeader] = [:]
    /// The epoch in which each queue has had a leader here last.
    private var served: [Uuid: LeaderEpoch] = [:]
    /// The exact delivery bounds of the queues that this broker has led.
    private var handovers: [Uuid: DeliveryBounds] = [:]
    /// Queues that this broker shall lead and does not yet. A later view comes when it does, without naming them.
    private var late: Set<Uuid> = []
    /// Leaders that have work, in order and as a set.
    private var due: [Uuid] = []
    private var isDue: Set<Uuid> = []
    private var unread: [ClientKey: Int] = [:]
    /// The queues that wait for a client to read.
    private var starved: [ClientKey: Set<Uuid>] = [:]
    /// These queues take turns in being first, or one of them could use up all room of the client.
    private var refillCount = 0
    /// Bytes of the chunks of all logs, and the logs that have had some in the last second.
    var cachedCount = 0
    var cachingCount = 0
    let stores: StoreRound

    init(_ host: AmqpHost) { (self.host, stores) = (host, StoreRound(host)) }

    var hasWork: Bool { !due.isEmpty }

    func markDue(_ id: Uuid) {
        guard isDue.insert(id).inserted else { return }
        due.append(id)
        host.wake()
    }

    func work() {
        for id in exchange(&due, with: []) {
            isDue.remove(id)
            guard let leader = leaders[id] else { continue }
            guard leader.hasEnded else {
                leader.work()
                continue
            }
            close(id)
            host.after(.milliseconds(100)) { self.follow([id]) }
        }
    }

    // MARK: Leadership

    /// Applies the present definitions and leaders of queues.
    func follow(_ ids: Set<Uuid>) {
        for id in ids.union(exchange(&late, with: [])).sorted() {
            let queue = host.table.queues[id]
            if queue == nil || leaders[id]?.hasEnded ?? false { close(id) }
            guard let queue else {
                served[id] = nil
                handovers[id] = nil
                continue
            }
            guard leaders[id] != nil || queue.wasDeclared && host.place(of: queue)?.node == host.nodeId else { continue }
            if leader(of: queue) == nil { late.insert(id) } else { markDue(id) }
        }
    }

    /// Nil if this broker does not lead the queue.
    private func leader(of queue: QueueDefinition) -> (any QueueLeader)? {
        if let known = leaders[queue.id] { return known }
        guard let place = host.place(of: queue), place.node == host.nodeId else { return nil }
        if queue.home != nil {
            leaders[queue.id] = WorkQueue(queue, MemoryStore(queue, host), rollCall: nil, host)
        } else if let replica = host.context.view.topic(queue.id)?.replicas[0], let state = replica.leader,
            state.epoch == place.epoch
        {
            let (log, end) = (QueueLog(queue, replica, state.epoch, host), replica.log.endOffset.rawValue)
            guard queue.settings.kind != .stream else {
                leaders[queue.id] = StreamLeader(queue, log, host)
                return leaders[queue.id]
            }
            let isAgain = served.updateValue(state.epoch, forKey: queue.id) == state.epoch
            let (doubtEnd, isFirst) = (
                isAgain ? end : state.epochStart.rawValue, !isAgain && state.epoch.rawValue == 0 && state.epochStart == .zero
            )
            leaders[queue.id] = WorkQueue(
                queue, LogStore(queue, log, doubtEnd: doubtEnd, host), rollCall: isFirst ? nil : state.epoch, host)
        }
        return leaders[queue.id]
    }

    private func close(_ id: Uuid) {
        guard let leader = leaders.removeValue(forKey: id) else { return }
        for guest in leader.guests.all {
            guest.send(.detached)
            guest.isAttached = false
        }
        if let bounds = (leader as? WorkQueue)?.store.reservation?.handover { handovers[id] = bounds }
        leader.close()
    }

    /// Sends the exact delivery bounds to a new leader. Its roll call can arrive before the metadata that names it.
    func handOver(_ id: Uuid, to node: NodeId, in epoch: LeaderEpoch) {
        if let current = leaders[id] as? WorkQueue, served[id] ?? epoch < epoch {
            current.isHandingOver = true
            if let bounds = current.store.reservation?.handover { handovers[id] = bounds }
        }
        guard let bounds = handovers[id], host.mailroom.supportsQueueRecovery(node) else { return }
        host.mailroom.send(.handover(queue: id, bounds), to: node)
    }

    func receive(handover bounds: DeliveryBounds, of id: Uuid, from node: NodeId) {
        (leaders[id] as? WorkQueue)?.handovers[node] = bounds
    }

    /// Stops all deliveries and stores the exact delivery bounds, because the node shuts down.
    func prepareHandover(_ completion: @escaping () -> Void) {
        var remaining = 1
        let finish = {
            remaining -= 1
            if remaining == 0 { completion() }
        }
        for case (_, let queue as WorkQueue) in leaders.sorted(by: { $0.key < $1.key }) {
            queue.isHandingOver = true
            guard let reservation = queue.store.reservation, reservation.isActive else { continue }
            remaining += 1
            reservation.release(then: finish)
        }
        finish()
    }

    func closeAll() {
        for id in leaders.keys.sorted() { close(id) }
        stores.close()
    }

    // MARK: Figures

    /// Nil unless this broker leads the queue.
    func length(of queue: QueueDefinition) -> AmqpSample.Queue? {
        guard host.place(of: queue)?.node == host.nodeId else { return nil }
        var length = AmqpSample.Queue(host: queue.declaration.host.description, name: queue.name.description)
        (length.consumers, length.deadLetters) = (leaders[queue.id]?.consumerCount ?? 0, queue.knownTraffic?.deadLetterCount ?? 0)
        if queue.home != nil, let leader = leaders[queue.id] as? WorkQueue {
            (length.ready, length.unacknowledged) = (leader.store.readyCount, leader.holds.count)
        } else if let replica = host.context.view.topic(queue.id)?.replicas[0] {
            let (ready, held, members) =
                queue.declared.kind == .stream
                ? (Int(max(0, replica.highWatermark - replica.log.startOffset)), 0, 0) : host.groups.length(ofQueue: replica)
            (length.ready, length.unacknowledged, length.consumers) = (ready, held, length.consumers + members)
        }
        return length
    }

    var stalls: [QueueStall] {
        leaders.values.compactMap { leader in
            guard let queue = leader as? WorkQueue else { return nil }
            let topic = queue.queue.declaration.topic
            if let since = queue.store.unreadableSince { return QueueStall(topic, .read, for: host.loop.now - since) }
            return queue.burialsFailingSince.flatMap { QueueStall(topic, .deadLetter, for: host.loop.now - $0) }
        }
    }

    /// The broker and the id of the only consumer that gets messages; nil if all do.
    func activeConsumer(of queue: QueueDefinition) -> String? {
        guard queue.settings.hasOneActiveConsumer else { return nil }
        return (leaders[queue.id] as? WorkQueue)?.takers.first.map { "\($0.guest.node) \($0.terms.id)" }
    }

    // MARK: Letters

    func receive(_ call: QueueCall, for id: Uuid, term: Int64, from node: NodeId) {
        if case .attach(let attachment) = call {
            guard let leader = host.table.queues[id].flatMap(leader) else {
                return host.mailroom.send(.event(queue: id, term: term, .detached), to: node)
            }
            if let end = startOfLoss(in: attachment, of: id) {
                return host.mailroom.send(.event(queue: id, term: term, .truncated(end: end)), to: node)
            }
            leader.guests.byNode.updateValue(Guest(node, term: term, of: id, host), forKey: node)?.isAttached = false
        }
        guard let leader = leaders[id], let guest = leader.guests.byNode[node], guest.term == term else { return }
        if case .attach(let attachment) = call { for claim in attachment.claims { guest.countHeld(1, by: claim.consumer) } }
        if case .dispose(let ids, let consumer, _) = call { guest.countHeld(-ids.count, by: consumer) }
        leader.receive(call, from: guest)
        markDue(id)
    }

    /// Returns where the log has lost its tail, if the attachment has messages from there. Their acknowledgements would otherwise
    /// apply to the new messages at the same offsets.
    private func startOfLoss(in attachment: Attachment, of id: Uuid) -> Int64? {
        guard let epoch = attachment.deliveryEpoch, let log = host.context.view.topic(id)?.replicas[0]?.log,
            epoch < log.epochs.latest ?? epoch, let end = log.epochs.endOffset(for: epoch, end: log.endOffset)?.end.rawValue
        else { return nil }
        return attachment.claims.contains { $0.mark.id >= end } || attachment.unstored.contains { $0.id >= end } ? end : nil
    }

    func markPresent(_ node: NodeId, at id: Uuid, in epoch: LeaderEpoch) { leaders[id]?.markPresent(node, in: epoch) }

    func forget(_ node: NodeId) {
        (unread, starved) = (unread.filter { $0.key.node != node }, starved.filter { $0.key.node != node })
        for (id, leader) in leaders.sorted(by: { $0.key < $1.key }) {
            leader.guests.byNode.removeValue(forKey: node)?.isAttached = false
            leader.forget(node)
            markDue(id)
        }
    }

    // MARK: Room of clients

    /// Whether a consumer of the queue `id` may get a message. If its client must read first, the queue works again then.
    func hasRoom(_ taker: Taker, in id: Uuid) -> Bool {
        guard taker.terms.prefetch == 0 || taker.heldCount < taker.terms.prefetch, taker.guest.isAttached else { return false }
        let key = ClientKey(node: taker.guest.node, client: taker.terms.client)
        guard unread[key, default: 0] >= QueueLeaders.unreadMax else { return true }
        starved[key, default: []].insert(id)
        return false
    }

    func deliver(_ entry: QueuedMessage, to taker: Taker) {
        taker.guest.countHeld(1, by: taker.terms.id)
        unread[ClientKey(node: taker.guest.node, client: taker.terms.client), default: 0] += entry.message.weight
        taker.guest.send(.deliver(consumer: taker.terms.id, client: taker.terms.client, entry))
    }

    func credit(_ count: Int, to client: UInt64, of node: NodeId) {
        let key = ClientKey(node: node, client: client)
        let left = unread[key, default: 0] - count
        unread[key] = left > 0 ? left : nil
        guard let waiting = starved.removeValue(forKey: key) else { return }
        refillCount = Int(truncatingIfNeeded: lastingDigest([1], seed: UInt64(refillCount)) >> 1)
        for id in waiting.sorted().rotated(by: refillCount) { markDue(id) }
    }
}
