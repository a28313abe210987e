// Dispatches messages to consumers and enforces TTLs and length limits. Only ready messages count toward the length,
// and only the head is checked for expiry.
//
// Before a delivery, the stored `DeliveryReservation` must cover the message, so that it is flagged as redelivered
// after a failover. Messages from `offeredEnd` on are new and have not been offered to consumers yet.

import Basics
import Environment
import MetadataService

extension WorkQueue {
    /// Limits both the messages handled per event-loop iteration and the dead-letter backlog.
    static let messagesPerIteration = 1000
    /// How long a waiting consumer may still get a message that expired while it was being written.
    static let writeGraceMilliseconds: Int64 = 1000

    /// Delivers to consumers with capacity, then applies the limits to the remaining messages.
    func dispatch() {
        isAwaitingReservation = false
        for _ in 0..<WorkQueue.messagesPerIteration {
            let index = canAcquireMore ? nextConsumerIndex() : nil
            switch head(awaitedBy: index.map { consumers[$0] }) {
            case .pending: return
            case .none:
                offeredEnd = store.end
                return
            case .found(let entry):
                guard let index, store.mayDeliver() else {
                    offeredEnd = store.end
                    guard !(exceedsLengthLimit && drop(entry, reason: .maxLength)) else { continue }
                    return scheduleExpiry(of: entry)
                }
                let consumer = consumers[index]
                isAwaitingReservation = !reserveDelivery(entry)
                guard !isAwaitingReservation,
                    acquire(entry, by: consumer.broker.node, consumer: consumer)
                else { return }
                engine.leaders.deliver(entry, to: consumer)
                // Round-robin within the consumer's priority.
                if consumers.count > 1, !settings.hasSingleActiveConsumer { add(consumers.remove(at: index)) }
            }
        }
        engine.leaders.markDue(queue.id)
    }

    /// Extends the delivery reservation if needed, and returns whether it already covers the message. If not, the queue
    /// is woken once it does. Always false during a leadership handover.
    func reserveDelivery(_ entry: QueuedMessage) -> Bool {
        guard let reservation = store.reservation else { return true }
        return !isHandingOver && reservation.reserve(entry.id, level: settings.priorityLevel(of: entry.ref.priority))
    }

    var canAcquireMore: Bool { unacked.count + pendingDeadLetterCount < store.maxAcquired }

    /// The consumers eligible for deliveries. A quorum queue's single active consumer waits until the consumer it
    /// displaced has no unacked messages.
    var activeConsumers: ArraySlice<LeaderConsumer> {
        guard settings.hasSingleActiveConsumer else { return consumers[...] }
        return settings.kind == .quorum && consumers.dropFirst().contains { $0.unackedCount > 0 }
            ? [] : consumers.prefix(1)
    }

    private func nextConsumerIndex() -> Int? {
        activeConsumers.firstIndex { engine.leaders.hasCapacity($0, in: queue.id) }
    }

    /// Marks a ready message as unacked by broker `node`. `consumer` is nil for basic.get.
    func acquire(_ entry: QueuedMessage, by node: NodeId, consumer: LeaderConsumer?) -> Bool {
        let ref = entry.ref
        guard store.acquire(ref) else { return false }
        let previous = unacked.updateValue(
            UnackedMessage(ref: ref, node: node, consumer: consumer?.options.id ?? 0), forKey: entry.id)
        precondition(previous == nil, "a message must be acquired by only one broker at a time")
        store.reservation?.recordDelivery(ref.id, level: settings.priorityLevel(of: ref.priority))
        traffic.delivered.add(1, at: engine.loop.now)
        if entry.isRedelivered { traffic.redelivered.add(1, at: engine.loop.now) }
        return true
    }

    // MARK: Expiry and length

    func expiry(of entry: QueuedMessage) -> Timestamp? {
        // Messages published over AMQP already carry the policy TTL from their time of arrival.
        let policyTtl = entry.message.source == .kafka ? settings.policyTimeToLive : nil
        let lifetime = min(settings.timeToLive ?? .max, entry.message.timeToLive ?? .max, policyTtl ?? .max)
        guard lifetime < .max, entry.arrival.milliseconds >= 0 else { return nil }
        return Timestamp(
            milliseconds: entry.arrival.milliseconds + min(Int64(lifetime), .max - entry.arrival.milliseconds))
    }

    /// Returns the first ready message, dropping expired ones. `consumer` is the consumer that would receive it: it
    /// still gets a new message whose TTL is zero or ran out during the write.
    func head(awaitedBy consumer: LeaderConsumer? = nil) -> MessageLookup {
        for _ in 0..<WorkQueue.messagesPerIteration {
            let first = store.first()
            guard case .found(let entry) = first, let expiry = expiry(of: entry), expiry <= engine.node.wallClock else {
                return first
            }
            if let consumer, entry.id >= offeredEnd, !entry.isRedelivered,
                expiry == entry.arrival || hasWaited(consumer, for: entry)
            {
                return first
            }
            guard drop(entry, reason: .expired) else { return .pending }
        }
        engine.leaders.markDue(queue.id)
        return .pending
    }

    /// Whether the consumer was already waiting while the message was written and replicated. If so, it receives the
    /// message even though the TTL has passed.
    private func hasWaited(_ consumer: LeaderConsumer, for entry: QueuedMessage) -> Bool {
        consumer.registeredAt <= entry.arrival
            && engine.node.wallClock.milliseconds - entry.arrival.milliseconds < WorkQueue.writeGraceMilliseconds
    }

    private func scheduleExpiry(of entry: QueuedMessage) {
        guard let time = expiry(of: entry), expiryTimer.deadline == nil || time < scheduledExpiry else { return }
        scheduledExpiry = time
        // Cap the delay, because the wall clock may jump.
        let delay = min(max(time.milliseconds - engine.node.wallClock.milliseconds, 1), 60_000)
        expiryTimer.set(engine.loop.now + .milliseconds(delay))
    }

    /// Whether drop-head must discard the next message, regardless of its priority.
    private var exceedsLengthLimit: Bool {
        settings.overflow == .dropHead
            && (store.readyCount > settings.maxLength
                || settings.maxBytes < .max && store.readyByteCount() ?? 0 > settings.maxBytes)
    }

    /// Discards a ready message. Returns false if the dead-letter backlog is full or leadership is unconfirmed.
    private func drop(_ entry: QueuedMessage, reason: DeadLetter.Reason) -> Bool {
        guard pendingDeadLetters.count < WorkQueue.messagesPerIteration, pendingDeadLetterCount < store.maxAcquired,
            store.mayDeliver(), store.acquire(entry.ref)
        else { return false }
        discard([entry.id], reason: reason)
        return true
    }
}
