// The consumers of a channel, and the deliveries that it holds until its client acknowledges them.

import Basics
import Bytes
import Configuration
import Environment
import Metadata
import Monitoring

extension AmqpChannel {
    // MARK: Consumers

    func setPrefetch(size: UInt32, count: Int, isGlobal: Bool, _ method: ClientMethod) throws(AmqpError) {
        guard size == 0 else { throw AmqpError(.notImplemented, "prefetch_size!=0 (\(size))") }
        let formerAll = prefetch.all
        prefetch = isGlobal ? (prefetch.each, count) : (count, 0)
        respond(to: method)
        let changesOwn = !isGlobal && client.terms.changesPrefetch
        guard prefetch.all != formerAll || changesOwn else { return }
        for consumer in consumers.values.sorted(by: { $0.terms.id < $1.terms.id }) {
            if changesOwn, count > 0 || !consumer.isOfStream { consumer.ownPrefetch = count }
            consumer.applyPrefetch()
            consumer.handle.send(.limit(consumer: consumer.terms.id, prefetch: consumer.terms.prefetch))
        }
        deliverParked()
    }

    func consume(_ subscription: Subscription, _ method: ClientMethod) throws(AmqpError) {
        let tag = subscription.tag.isEmpty ? host.makeName("amq.ctag-") : subscription.tag
        guard consumers[tag] == nil, replies?.tag != tag else {
            throw AmqpError(.notAllowed, "attempt to reuse consumer tag '\(tag)'")
        }
        guard subscription.queue != AmqpChannel.replyQueue else { return try consumeReplies(subscription, tag: tag, method) }
        let queue = try queue(subscription.queue, for: .basicConsume)
        let consumer = try Consumer(subscription, tag: tag, self, queue)
        try host.requireRoom(Consumer.weight)
        ask(.consume(consumer.terms), of: queue, method) { [self] answer throws(AmqpError) in
            guard let answer else { throw AmqpError(.notFound, "no \(queue.title)") }
            switch answer.rejection {
            case .exclusiveUse: throw AmqpError(.accessRefused, "\(queue.title) in exclusive use")
            case .tooManyConsumers:
                throw AmqpError(
                    .preconditionFailed, "\(queue.title) has \(QueueLeaders.consumersMax) consumers, and can have no more")
            case nil: break
            }
            guard isOpen else { return consumer.handle.remove(consumer: consumer.terms.id) }
            (consumer.terms.start, consumers[tag]) = (.offset(answer.start), consumer)
            host.definitionMemory.used += Consumer.weight
            consumer.handle.add(consumer)
            respond(to: method) { $0.write(name: tag) }
        }
    }

    private func consumeReplies(_ subscription: Subscription, tag: Name, _ method: ClientMethod) throws(AmqpError) {
        guard !subscription.needsAcknowledgements else { throw AmqpError(.preconditionFailed, "reply consumer cannot acknowledge") }
        guard replies == nil else { throw AmqpError(.preconditionFailed, "reply consumer already set") }
        let address = host.makeName("\(AmqpChannel.replyPrefix)\(host.nodeId).")
        (replies, virtualHost.replyChannels[address]) = ((tag, address), self)
        respond(to: method) { $0.write(name: tag) }
    }

    func endReplies() { if let address = replies.take()?.address { virtualHost.replyChannels[address] = nil } }

    /// The channel keeps what the consumer holds. An unknown tag is no error.
    func cancel(_ tag: Name, _ method: ClientMethod) {
        if replies?.tag == tag { endReplies() }
        guard let consumer = consumers[tag] else { return respond(to: method) { $0.write(name: tag) } }
        remove(consumer)
        let finish = waiting(method) { [self] (_: QueueHandle.Reply) in respond(to: method) { $0.write(name: tag) } }
        consumer.handle.ask(.sync, within: .seconds(5), then: finish)
    }

    /// The queue of `consumer` was deleted.
    func handleEndOfQueue(_ consumer: Consumer) {
        remove(consumer)
        if client.terms.takesCancels { endedTags.append(consumer.tag) }
        if !isWaiting { sendCancels() }
    }

    func sendCancels() {
        for tag in exchange(&endedTags, with: []) where isOpen && consumers[tag] == nil {
            client.send(
                Frame.method(MethodId(60, 30), on: number) {
                    $0.write(name: tag)
                    $0.write(bits: true)
                })
        }
    }

    func remove(_ consumer: Consumer) {
        consumers[consumer.tag] = nil
        host.definitionMemory.used -= Consumer.weight
        consumer.handle.remove(consumer: consumer.terms.id)
        touch(consumer.handle)
        for (entry, _) in parked.filter({ $0.consumer === consumer }) {
            client.countParked(-entry.message.weight)
            consumer.handle.dispose(entry.id, consumer: consumer.terms.id, .unsent)
        }
        parked.removeAll { $0.consumer === consumer }
    }

    // MARK: Deliveries

    private var hasRoom: Bool { prefetch.all == 0 || consumedCount < prefetch.all }

    /// The leader has given the consumer a message.
    func receive(_ entry: QueuedMessage, for consumer: Consumer) {
        if consumer.isOfStream {
            consumer.terms.start = .offset(entry.id + 1)
            guard consumer.wants(entry.message) else {
                return consumer.handle.dispose(entry.id, consumer: consumer.terms.id, .done)
            }
        }
        guard consumer.needsAcknowledgements, !hasRoom else { return deliver(entry, to: consumer) }
        parked.append((entry, consumer))
        client.countParked(entry.message.weight)
    }

    private func deliverParked() {
        while hasRoom, let (entry, consumer) = parked.popFirst() {
            client.countParked(-entry.message.weight)
            deliver(entry, to: consumer)
        }
        parked.forgetRemoved()
    }

    private func deliver(_ entry: QueuedMessage, to consumer: Consumer) {
        keep(entry, of: consumer.handle, consumer: consumer.terms.id, isHeld: consumer.needsAcknowledgements)
        send(MethodId(60, 60), entry.message, properties: properties(of: entry, in: consumer.handle.queue)) {
            $0.write(name: consumer.tag)
            writeOrigin(of: entry.message, isRedelivered: entry.isRedelivered, to: &$0)
        }
    }

    /// Gives a message the next tag. One that needs no acknowledgement is done.
    private func keep(_ entry: QueuedMessage, of handle: QueueHandle, consumer: Int64, isHeld: Bool) {
        lastTag += 1
        delivered.add(1, at: host.loop.now)
        host.count(consumer == 0 ? (isHeld ? .got : .gotAsDone) : (isHeld ? .delivered : .deliveredAsDone))
        if entry.isRedelivered { host.count(.redelivered) }
        guard isHeld else {
            touch(handle)
            return handle.dispose(entry.id, consumer: consumer, .done)
        }
        held[lastTag] = Delivery(tag: lastTag, id: entry.id, handle: handle, consumer: consumer, time: host.loop.now)
        if consumer != 0 { consumedCount += 1 }
        guard let timer = heldTimer else { return watchHeld() }
        if let own = handle.queue.settings.holdTimeMax, own < (timer.time - host.loop.now).wholeMilliseconds {
            host.loop.cancel(timer.token)
            watchHeld()
        }
    }

    /// A reply is delivered at most once: a client that does not read loses it.
    func deliverReply(_ message: Message) {
        guard let replies, client.takesReplies else { return }
        lastTag += 1
        send(MethodId(60, 60), message) {
            $0.write(name: replies.tag)
            writeOrigin(of: message, isRedelivered: false, to: &$0)
        }
    }

    func get(from name: Name, needsAcknowledgement: Bool, _ method: ClientMethod) throws(AmqpError) {
        let queue = try queue(name, for: .basicGet)
        guard queue.declared.kind != .stream else {
            throw AmqpError(.notImplemented, "basic.get not supported by stream queues \(queue.title)")
        }
        guard queue.declared.kind != .quorum || !queue.declared.hasOneActiveConsumer else {
            throw AmqpError(
                .resourceLocked,
                "cannot obtain access to locked \(queue.title). basic.get operations are not supported by quorum queues with single active consumer"
            )
        }
        ask(.get, of: queue, method) { [self] answer throws(AmqpError) in
            guard let answer else { throw AmqpError(.notFound, "no \(queue.title)") }
            guard let entry = answer.entry else {
                host.count(.gotNothing)
                return isOpen ? client.send(Frame.method(MethodId(60, 72), on: number) { $0.write(name: "") }) : ()
            }
            let handle = host.handle(of: queue)
            guard isOpen else { return handle.dispose(entry.id, consumer: 0, .unsent) }
            handle.hold(entry.mark, consumer: 0)
            keep(entry, of: handle, consumer: 0, isHeld: needsAcknowledgement)
            send(MethodId(60, 71), entry.message, properties: properties(of: entry, in: queue)) {
                writeOrigin(of: entry.message, isRedelivered: entry.isRedelivered, to: &$0)
                $0.writeInteger(UInt32(clamping: answer.readyCount))
            }
        }
    }

    private func writeOrigin(of message: Message, isRedelivered: Bool, to writer: inout ByteWriter) {
        writer.writeInteger(lastTag)
        writer.write(bits: isRedelivered)
        writer.write(name: message.exchange)
        writer.write(name: message.keys[0])
    }

    /// A quorum queue says how often a message has come back, and a stream where it is; nil for the properties as they are.
    private func properties(of entry: QueuedMessage, in queue: QueueDefinition) -> ByteSlice? {
        let kind = queue.declared.kind
        guard kind == .stream || kind == .quorum && entry.returnCount > 0,
            var properties = try? Properties(entry.message.properties)
        else { return nil }
        var headers = properties.headers ?? [:]
        if kind == .stream {
            headers["x-stream-offset"] = .long(Int(entry.id))
            properties[.deliveryMode] = properties[.deliveryMode] ?? Name([1])
        } else {
            headers["x-delivery-count"] = .long(entry.returnCount)
        }
        properties.headers = headers
        return properties.encoded
    }

    /// Closes the channel when it has held a message for too long, since that keeps all later ones on the disk.
    private func watchHeld() {
        let usual = host.node.configuration.int("martlet.amqp.consumer.timeout.ms")
        let ends = (held.values + uncommittedAcknowledgements.flatMap(\.deliveries)).lazy.map { delivery in
            let limit = min(delivery.handle.queue.settings.holdTimeMax ?? (usual == 0 ? .max : usual), Message.millisecondsMax)
            return (time: delivery.time + .milliseconds(limit), limit: limit)
        }
        guard let (end, limit) = ends.min(by: { $0.time < $1.time }) else { return heldTimer = nil }
        guard end <= host.loop.now else {
            // A policy may shorten the time, and a later message may have the usual one.
            let delay = min(end - host.loop.now, .milliseconds(usual == 0 ? 60_000 : min(usual, 60_000)))
            return heldTimer = (host.after(delay) { [self] in watchHeld() }, host.loop.now + delay)
        }
        client.fail(
            self,
            AmqpError(
                .preconditionFailed,
                "delivery acknowledgement on channel \(number) timed out. Timeout value used: \(limit) ms. Acknowledge sooner, or raise"
                    + " martlet.amqp.consumer.timeout.ms or the consumer-timeout of the queue"))
    }

    // MARK: Acknowledgements

    func acknowledge(_ acknowledgement: Acknowledgement) throws(AmqpError) {
        let deliveries: [Delivery]
        if acknowledgement.isMultiple, acknowledgement.tag == 0 || held[acknowledgement.tag] != nil {
            deliveries = takeHeld(upTo: acknowledgement.tag == 0 ? lastTag : acknowledgement.tag)
        } else if let delivery = held.removeValue(forKey: acknowledgement.tag) {
            deliveries = [delivery]
        } else {
            throw AmqpError(.preconditionFailed, "unknown delivery tag \(acknowledgement.tag)")
        }
        guard mode == .transactional else { return finish(deliveries, acknowledgement.outcome) }
        if !deliveries.isEmpty { uncommittedAcknowledgements.append((deliveries, acknowledgement.outcome)) }
    }

    func recover(requeues: Bool, _ method: ClientMethod) throws(AmqpError) {
        guard requeues else { throw AmqpError(.notImplemented, "requeue=false") }
        respond(to: method)
        finish(takeHeld(upTo: lastTag), .requeued)
    }

    /// Removes the deliveries up to `tag`, and returns them in their order.
    func takeHeld(upTo tag: UInt64) -> [Delivery] {
        guard tag >= firstHeld else { return [] }
        let tags = tag - firstHeld < held.count ? Array(firstHeld...tag) : held.keys.filter { $0 <= tag }.sorted()
        firstHeld = tag + 1
        return tags.compactMap { held.removeValue(forKey: $0) }
    }

    func finish(_ deliveries: [Delivery], _ outcome: Acknowledgement.Outcome) {
        let disposition: Disposition =
            outcome == .done ? .done : outcome == .rejected ? .rejected : client.terms.isCarrier ? .unsent : .requeued
        if outcome == .done { host.count(.acknowledged, deliveries.count) }
        for delivery in deliveries {
            if delivery.consumer != 0 { consumedCount -= 1 }
            delivery.handle.dispose(delivery.id, consumer: delivery.consumer, disposition)
            touch(delivery.handle)
        }
        deliverParked()
    }
}
