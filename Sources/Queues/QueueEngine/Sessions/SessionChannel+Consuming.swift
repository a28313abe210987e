// The consuming side of a channel: consumers, prefetch and deliveries.
//
// The queue leader, possibly on another broker and reached through a `QueueProxy`, enforces each consumer's prefetch
// (`prefetch.each`). The channel enforces `prefetch.shared` by parking excess deliveries. Settling a message as `.unsent`
// requeues it without counting a delivery.

import AmqpEncoding
import Basics
import Bytes
import Configuration
import Environment
import MetadataService
import Monitoring

extension SessionChannel {
    // MARK: Consumers

    func setPrefetch(_ limit: Prefetch, isShared: Bool, ticket: ReplyTicket) {
        let formerShared = prefetch.shared
        prefetch = isShared ? (prefetch.each, limit) : (limit, .unlimited)
        respond(to: ticket)
        let updatesConsumers = !isShared && client.options.updatesExistingConsumers
        guard prefetch.shared != formerShared || updatesConsumers else { return }
        for consumer in consumers.values.sorted(by: { $0.options.id < $1.options.id }) {
            // A stream consumer must have a limit.
            let takesLimit = updatesConsumers && (limit != .unlimited || !consumer.isStreamConsumer)
            consumer.updatePrefetch(own: takesLimit ? limit : consumer.ownPrefetch)
        }
        deliverParked()
    }

    func consume(_ subscription: Subscription, ticket: ReplyTicket) throws(QueueError) {
        let tag = subscription.tag.isEmpty ? engine.makeName("amq.ctag-") : subscription.tag
        guard consumers[tag] == nil, replyConsumer?.tag != tag else {
            throw QueueError(.notAllowed, explanation: "attempt to reuse consumer tag '\(tag)'")
        }
        guard subscription.queue != SessionChannel.replyQueue else {
            return try consumeDirectReplies(subscription, tag: tag, ticket: ticket)
        }
        let queue = try queue(subscription.queue, for: .basicConsume)
        let consumer = try Consumer(subscription, tag: tag, channel: self, queue: queue)
        try engine.requireMemory(consumer.memoryBytes)
        sendRequest(.consume(consumer.options), of: queue, ticket: ticket) { [self] response throws(QueueError) in
            guard let response, !consumer.proxy.isDeleted else {
                throw QueueError(.notFound, explanation: "no \(queue.title)")
            }
            switch response.rejection {
            case .exclusiveUse: throw QueueError(.exclusiveUse, explanation: "\(queue.title) in exclusive use")
            case .tooManyConsumers:
                throw QueueError(
                    .preconditionFailed,
                    explanation: "\(queue.title) has reached the limit of \(LeaderConsumer.maxPerQueue) consumers")
            case .tooManySelectors:
                throw QueueError(
                    .preconditionFailed,
                    explanation: "\(queue.title) has reached the limit of \(WorkQueue.maxSelectors) distinct selectors")
            case .full, .duplicate, .diskFull, .notHeld, .busy, .unknownOutcome, nil: break
            }
            guard isOpen else { return consumer.proxy.remove(consumer: consumer.options.id) }
            consumers[tag] = consumer
            engine.addChannelMemory(consumer.memoryBytes)
            consumer.proxy.add(consumer)
            respond(to: ticket, with: .consumer(tag: tag))
        }
    }

    /// Registers the channel's direct reply-to consumer.
    private func consumeDirectReplies(_ subscription: Subscription, tag: ShortString, ticket: ReplyTicket)
        throws(QueueError)
    {
        guard !subscription.needsAcknowledgements else {
            throw QueueError(.preconditionFailed, explanation: "reply consumer cannot acknowledge")
        }
        guard replyConsumer == nil else {
            throw QueueError(.preconditionFailed, explanation: "reply consumer already set")
        }
        let address = engine.makeReplyAddress()
        replyConsumer = (tag, address)
        engine.replyChannels[address] = self
        respond(to: ticket, with: .consumer(tag: tag))
    }

    func cancelReplyConsumer() {
        if let address = replyConsumer.take()?.address { engine.replyChannels[address] = nil }
    }

    /// Responds once the leader has applied the cancel, or after five seconds. Unacked deliveries stay
    /// with the channel. An unknown tag is not an error.
    func cancel(_ tag: ShortString, ticket: ReplyTicket) {
        if replyConsumer?.tag == tag { cancelReplyConsumer() }
        guard let consumer = consumers[tag] else { return respond(to: ticket, with: .consumer(tag: tag)) }
        remove(consumer)
        let finish = suspend(ticket) { [self] (_: QueueHandle.Reply) in
            // The deliveries that were in transit have been returned by now; see `WorkQueue.handingOver`.
            if consumer.options.isExclusive || consumer.proxy.queue.settings.hasSingleActiveConsumer {
                consumer.proxy.remove(consumer: consumer.options.id)
            }
            respond(to: ticket, with: .consumer(tag: tag))
        }
        consumer.proxy.sendRequest(.sync, within: .seconds(5), completion: finish)
    }

    func drain(_ tag: ShortString, ticket: ReplyTicket) {
        guard let consumer = consumers[tag] else { return respond(to: ticket) }
        sendRequest(.drain(consumer: consumer.options.id), of: consumer.proxy.queue, ticket: ticket) { [self] _ in
            respond(to: ticket)
        }
    }

    /// The queue of `consumer` was deleted.
    func handleQueueDeleted(_ consumer: Consumer) {
        remove(consumer)
        pendingCancelTags.append(consumer.tag)
        if !isSuspended { sendCancels() }
    }

    func sendCancels() {
        for tag in exchange(&pendingCancelTags, with: []) where isOpen && consumers[tag] == nil {
            client.output.send(.consumerEnded(tag), on: number)
        }
    }

    func remove(_ consumer: Consumer) {
        consumers[consumer.tag] = nil
        engine.addChannelMemory(-consumer.memoryBytes)
        consumer.proxy.remove(consumer: consumer.options.id)
        markUnflushed(consumer.proxy)
        for (run, _) in parkedDeliveries.filter({ $0.consumer === consumer }) {
            client.output.countParked(-run.memoryBytes)
            consumer.proxy.settle(run.receipt(for: consumer.options.id), as: .unsent)
        }
        parkedDeliveries.removeAll { $0.consumer === consumer }
    }

    // MARK: Deliveries

    private var isBelowSharedPrefetch: Bool { consumerUnackedCount < prefetch.shared.maxUnacked }

    /// Handles deliveries from the queue leader, parking those beyond the channel's shared prefetch.
    func receive(_ run: DeliveryRun, for consumer: Consumer) {
        let fits = run.count <= prefetch.shared.maxUnacked - consumerUnackedCount
        guard !fits || consumer.hasFilter else { return deliver(run, to: consumer) }
        for single in run.singles {
            if !consumer.matchesFilter(single.entries[0].message) {
                consumer.proxy.settle(single.receipt(for: consumer.options.id), as: .acknowledged)
            } else if isBelowSharedPrefetch {
                deliver(single, to: consumer)
            } else {
                parkedDeliveries.append((single, consumer))
                client.output.countParked(single.memoryBytes)
            }
        }
    }

    func deliverParked() {
        while isBelowSharedPrefetch, let (run, consumer) = parkedDeliveries.popFirst() {
            client.output.countParked(-run.memoryBytes)
            deliver(run, to: consumer)
            if consumer.hasBrowsedAll { consumer.endBrowse() }
        }
    }

    private func deliver(_ run: DeliveryRun, to consumer: Consumer) {
        let firstTag = lastTag + 1
        let proxy = consumer.proxy
        recordDelivery(run, of: proxy, consumer: consumer.options.id, needsAck: consumer.needsAcknowledgements)
        client.output.send(.delivered(run, firstTag: firstTag, consumer: consumer.tag, queue: proxy.queue), on: number)
    }

    /// Assigns the next delivery tags and tracks the messages as unacked, or settles them in auto-ack mode. `consumer` is
    /// nil for a get.
    private func recordDelivery(_ run: DeliveryRun, of proxy: QueueProxy, consumer: Int64?, needsAck: Bool) {
        let firstTag = lastTag + 1
        let now = engine.loop.now
        lastTag += UInt64(run.count)
        delivered.add(run.count, at: now)
        engine.count(
            consumer == nil ? (needsAck ? .getManualAck : .getAutoAck) : (needsAck ? .delivered : .deliveredAutoAck),
            count: run.count)
        engine.count(.redelivered, count: run.redeliveredCount)
        guard needsAck else {
            markUnflushed(proxy)
            return proxy.settle(run.receipt(for: consumer), as: .acknowledged)
        }
        unacked.insert(Delivery(receipt: run.receipt(for: consumer), proxy: proxy, time: now), at: firstTag)
        if consumer != nil { consumerUnackedCount += run.count }
        guard client.options.hasConsumerTimeout else { return }
        guard let nextCheck = consumerTimeoutTimer.deadline else { return checkConsumerTimeout() }
        if let queueTimeout = proxy.queue.settings.consumerTimeout,
            queueTimeout < (nextCheck - engine.loop.now).wholeMilliseconds
        {
            consumerTimeoutTimer.cancel()
            checkConsumerTimeout()
        }
    }

    /// Delivers a direct reply at most once. The reply is dropped if the client is not reading its socket.
    func deliverDirectReply(_ message: Message) {
        guard let replyConsumer, !client.output.isBackedUp else { return }
        lastTag += 1
        client.output.send(.directReply(message, tag: lastTag, consumer: replyConsumer.tag), on: number)
    }

    func get(from name: ShortString, needsAcknowledgement: Bool, ticket: ReplyTicket) throws(QueueError) {
        let queue = try queue(name, for: .basicGet)
        guard queue.declared.kind != .stream else {
            throw QueueError(.unsupported, explanation: "basic.get not supported by stream queues \(queue.title)")
        }
        guard queue.declared.kind != .quorum || !queue.declared.declaresSingleActiveConsumer else {
            throw QueueError(
                .locked,
                explanation:
                    """
                    cannot obtain access to locked \(queue.title). basic.get operations are not supported by \
                    quorum queues with single active consumer
                    """
            )
        }
        sendRequest(.get, of: queue, ticket: ticket) { [self] response throws(QueueError) in
            guard let response else { throw QueueError(.notFound, explanation: "no \(queue.title)") }
            guard let run = response.delivery else {
                engine.count(.getEmpty)
                return respond(to: ticket, with: .empty)
            }
            let proxy = engine.proxy(of: queue)
            guard isOpen else { return proxy.settle(run.receipt(for: nil), as: .unsent) }
            recordDelivery(run, of: proxy, consumer: nil, needsAck: needsAcknowledgement)
            client.output.countUncredited(run.memoryBytes)
            let entry = run.entries[0]
            let properties = entry.properties(in: queue.declared.kind)
            respond(
                to: ticket, with: .fetched(entry, properties: properties, tag: lastTag, readyCount: response.readyCount)
            )
        }
    }
}
