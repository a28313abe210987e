// Applies what the attached brokers report: their complete state when they attach, and then dispositions (acks, rejects
// and requeues) and consumer changes.

import Basics
import CoordinatorKit

extension WorkQueue {
    private static let dispositionsPerIteration = 10_000

    enum Change {
        case call(QueueCall, AttachedBroker)
        case lost(NodeId, BrokerLoss)
    }

    /// Returns whether all pending changes were applied.
    func applyChanges() -> Bool {
        var count = 0
        while count < WorkQueue.dispositionsPerIteration, let change = changes.popFirst() {
            switch change {
            case .lost(let node, let loss): drop(node, loss: loss)
            case .call(.attach(let attachment), let broker): attach(broker, with: attachment)
            case .call(.settle(let ids, let consumer, let disposition), let broker):
                settle(ids, disposition: disposition, by: broker, consumer: consumer)
                count += ids.count
            case .call(.cancel(let id), let broker):
                consumers.removeAll { $0.broker === broker && $0.options.id == id }
                markUsed()
            case .call(.setPrefetch(let id, let prefetch), let broker):
                consumer(id, of: broker)?.options.prefetch = prefetch
            case .call(.append, _), .call(.request, _):
                preconditionFailure("appends and requests belong in the request queue")
            }
        }
        unacked.shrinkIfSparse()
        return changes.isEmpty
    }

    private func consumer(_ id: Int64, of broker: AttachedBroker) -> LeaderConsumer? {
        consumers.first { $0.broker === broker && $0.options.id == id }
    }

    /// Replaces a broker's state. Requeues the messages that it no longer reports as unacked.
    private func attach(_ broker: AttachedBroker, with attachment: Attachment) {
        var unreported = Set(unackedIds(of: broker.node))
        let active = hasFinishedReattach ? consumers.first : nil
        _ = removeConsumers(of: broker.node)
        for (ref, consumer) in attachment.unackedDeliveries
        where unreported.remove(ref.id) != nil || store.acquire(ref) {
            unacked[ref.id] = UnackedMessage(ref: ref, node: broker.node, consumer: consumer)
        }
        for options in attachment.consumers {
            restore(LeaderConsumer(broker, options: options, registeredAt: moment.wallClock), active: active)
        }
        for (id, disposition) in attachment.unpersistedDispositions {
            settle([id], disposition: disposition, by: broker, consumer: 0)
        }
        usage.unreachableBrokers[broker.node] = nil
        revoke(unreported.sorted())
    }

    private func drop(_ node: NodeId, loss: BrokerLoss) {
        let hadConsumers = removeConsumers(of: node) || usage.unreachableBrokers[node] != nil
        // The loss is reported again for as long as the broker stays unreachable.
        usage.unreachableBrokers[node] =
            hadConsumers && loss == .unreachable ? now + PeerTransport.peerTimeout * 2 : nil
        revoke(unackedIds(of: node).sorted())
    }

    private func unackedIds(of node: NodeId) -> [Int64] { unacked.compactMap { $1.node == node ? $0 : nil } }

    /// Returns whether the broker had any.
    private func removeConsumers(of node: NodeId) -> Bool {
        guard consumers.contains(where: { $0.broker.node == node }) else { return false }
        consumers.removeAll { $0.broker.node == node }
        markUsed()
        return true
    }

    private func revoke(_ ids: [Int64]) {
        requeue(ids.compactMap { unacked.removeValue(forKey: $0)?.ref }, wereSent: true)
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
                // A previous leader may have delivered the message, in which case it has been requeued.
                releaseRequeuedAtBack()
                let ref = MessageRef(id: id, bodyBytes: 0, priority: nil)
                if store.acquire(ref) { refs.append(ref) }
            }
        }
        switch disposition {
        case .acknowledged:
            store.finish(refs.map(\.id), reason: nil)
            activeTraffic.acknowledged.add(refs.count, at: now)
            activeTraffic.finished.add(refs.count, at: now)
        case .rejected:
            if settings.deadLetterExchange != nil {
                for ref in refs { broker.rejections[ref.id] = broker.dispositionCount }
            }
            discard(refs.map(\.id), reason: .rejected)
        // The messages of a consumer that has gone keep their places.
        case .requeued where settings.requeuesAtBack && (consumer == 0 || self.consumer(consumer, of: broker) != nil):
            requeuedAtBack.append(contentsOf: refs.map { ($0, store.end) })
        case .requeued, .unsent: requeue(refs, wereSent: disposition == .requeued)
        }
        if disposition.mustBeStored { broker.dispositionCount += ids.count }
        scheduleFlush(dispositions: ids.count)
    }

    /// Returns messages to their places, discarding those over the delivery limit. The delivery is counted only if
    /// `wereSent`.
    func requeue(_ refs: [MessageRef], wereSent: Bool) {
        guard !refs.isEmpty else { return }
        var refs = refs
        let count =
            wereSent && settings.deliveryLimit < .max
            ? refs.partition { store.deliveryCount($0.id) > settings.deliveryLimit } : refs.count
        store.release(Array(refs[..<count]), wereSent: wereSent)
        discard(refs[count...].map(\.id).sorted(), reason: .deliveryLimit)
        scheduleFlush()
    }

    func releaseRequeuedAtBack() { requeue(exchange(&requeuedAtBack, with: []).map(\.ref), wereSent: true) }
}

extension Dictionary {
    /// Frees the storage of removed entries, in amortized constant time.
    mutating func shrinkIfSparse() {
        guard capacity > 4096, count < capacity / 8 else { return }
        self = Dictionary(uniqueKeysWithValues: lazy.map { ($0.key, $0.value) })
    }
}
