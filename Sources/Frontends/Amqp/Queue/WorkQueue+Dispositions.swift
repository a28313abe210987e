// Applies what the attached brokers report: their complete state when they attach, and then dispositions (acks, rejects
// and requeues) and consumer changes.

import Basics
import CoordinatorKit

extension WorkQueue {
    /// The messages that one event-loop iteration may settle, restore, requeue or purge.
    static let changesPerIteration = 10_000

    enum Change {
        case call(QueueCall, AttachedBroker)
        case lost(NodeId, BrokerLoss)
        /// The remaining steps of an attachment or a loss.
        case restore(ArraySlice<(ref: MessageRef, consumer: Int64)>, AttachedBroker)
        case replay(ArraySlice<(id: Int64, Disposition)>, AttachedBroker)
        case revoke(NodeId, exceptEpoch: Int64?, fromId: Int64)
    }

    /// Returns whether all pending changes were applied.
    func applyChanges() -> Bool {
        var count = 0
        while count < WorkQueue.changesPerIteration, let change = changes.popFirst() {
            switch change {
            case .lost(let node, let loss): drop(node, loss: loss)
            case .call(.attach(let attachment), let broker): attach(broker, with: attachment)
            case .restore(let deliveries, let broker): count += restore(deliveries, of: broker)
            case .replay(let dispositions, let broker): count += replay(dispositions, of: broker)
            case .revoke(let node, let epoch, let id): count += revoke(from: node, exceptEpoch: epoch, fromId: id)
            case .call(.settle(let ids, let consumer, let disposition), let broker):
                settle(ids, disposition: disposition, by: broker, consumer: consumer)
                count += ids.count
            case .call(.cancel(let id), let broker):
                handingOver.removeAll { $0.broker === broker && $0.options.id == id }
                removeConsumer(id, of: broker)
                markUsed()
            case .call(.setPrefetch(let id, let prefetch), let broker):
                (consumer(id, of: broker) ?? browser(id, of: broker))?.options.prefetch = prefetch
                consumers.markChanged(id, of: broker)
            case .call(.append, _), .call(.request, _):
                preconditionFailure("appends and requests belong in the request queue")
            }
        }
        if count >= WorkQueue.changesPerIteration, !changes.isEmpty { remainingWork = 0 }
        return changes.isEmpty
    }

    func consumer(_ id: Int64, of broker: AttachedBroker) -> LeaderConsumer? {
        consumers.withId(id, of: broker).first
    }

    /// Replaces a broker's state. Requeues the messages that it no longer reports as unacked.
    private func attach(_ broker: AttachedBroker, with attachment: Attachment) {
        let active = hasFinishedReattach ? consumers.first : nil
        _ = removeConsumers(of: broker.node)
        for options in attachment.consumers {
            restore(LeaderConsumer(broker, options: options, registeredAt: moment.wallClock), active: active)
        }
        usage.unreachableBrokers[broker.node] = nil
        // These run in the reverse order.
        changes.prepend(.revoke(broker.node, exceptEpoch: broker.attachmentEpoch, fromId: .min))
        changes.prepend(.replay(attachment.unpersistedDispositions[...], broker))
        changes.prepend(.restore(attachment.unackedDeliveries[...], broker))
    }

    /// Marks the reported messages as unacked, unless another broker has them by now. Like `replay` and `revoke`, it
    /// handles a bounded number, returns that number, and leaves the rest as the next change.
    private func restore(_ deliveries: ArraySlice<(ref: MessageRef, consumer: Int64)>, of broker: AttachedBroker) -> Int
    {
        let part = deliveries.prefix(WorkQueue.changesPerIteration)
        for (ref, consumer) in part where unacked[ref.id]?.node == broker.node || store.acquire(ref) {
            unacked[ref.id] = UnackedMessage(
                ref: ref, node: broker.node, attachmentEpoch: broker.attachmentEpoch, consumer: consumer)
        }
        if part.count < deliveries.count { changes.prepend(.restore(deliveries.dropFirst(part.count), broker)) }
        return part.count
    }

    private func replay(_ dispositions: ArraySlice<(id: Int64, Disposition)>, of broker: AttachedBroker) -> Int {
        let part = dispositions.prefix(WorkQueue.changesPerIteration)
        for (id, disposition) in part { settle([id], disposition: disposition, by: broker, consumer: 0) }
        if part.count < dispositions.count { changes.prepend(.replay(dispositions.dropFirst(part.count), broker)) }
        return part.count
    }

    /// Requeues the broker's unacked messages, except those of its attachment `epoch`.
    private func revoke(from node: NodeId, exceptEpoch epoch: Int64?, fromId: Int64) -> Int {
        let part = unacked.elements(from: fromId, limit: WorkQueue.changesPerIteration)
        let revoked = part.filter { $0.value.node == node && $0.value.attachmentEpoch != epoch }
        requeue(revoked.compactMap { unacked.removeValue(forKey: $0.key)?.ref }, wereSent: true)
        if part.count == WorkQueue.changesPerIteration, let last = part.last?.key {
            changes.prepend(.revoke(node, exceptEpoch: epoch, fromId: last + 1))
        }
        return part.count
    }

    private func drop(_ node: NodeId, loss: BrokerLoss) {
        let hadConsumers = removeConsumers(of: node) || usage.unreachableBrokers[node] != nil
        // The loss is reported again for as long as the broker stays unreachable.
        usage.unreachableBrokers[node] =
            hadConsumers && loss == .unreachable ? now + PeerTransport.peerTimeout * 2 : nil
        changes.prepend(.revoke(node, exceptEpoch: nil, fromId: .min))
    }

    private func settle(_ ids: [Int64], disposition: Disposition, by broker: AttachedBroker, consumer: Int64) {
        guard browsers.isEmpty || browser(consumer, of: broker) == nil else { return }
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
        if selection.isActive { offerAgain(refs[..<count].map(position)) }
        discard(refs[count...].map(\.id).sorted(), reason: .deliveryLimit)
        scheduleFlush()
    }

    /// Returns the first messages that were requeued at the back to their original places.
    func releaseRequeuedAtBack(limit: Int = .max) {
        let refs = requeuedAtBack.prefix(limit).map(\.ref)
        requeuedAtBack.removeFirst(refs.count)
        requeue(refs, wereSent: true)
    }
}
