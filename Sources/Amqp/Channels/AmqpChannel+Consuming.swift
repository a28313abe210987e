// The consumers of a channel, and the deliveries that it holds until its client acknowledges them.

import Bytes

final class Consumer {
    static let weight = 512

    let tag: Name
    /// The channel ends its consumers before it goes.
    unowned let channel: AmqpChannel
    let queue: MemoryQueue
    let needsAcknowledgements: Bool
    let isExclusive: Bool
    let priority: Int
    /// Deliveries that it may hold; 0 for any number.
    private let prefetch: Int
    fileprivate var heldCount = 0

    fileprivate init(_ subscription: Subscription, tag: Name, _ channel: AmqpChannel, _ queue: MemoryQueue) {
        (self.tag, self.channel, self.queue, prefetch) = (tag, channel, queue, channel.prefetch.each)
        needsAcknowledgements = subscription.needsAcknowledgements
        isExclusive = subscription.isExclusive && queue.settings.kind == .classic
        priority = subscription.arguments["x-priority"]?.number ?? 0
    }

    var hasRoom: Bool {
        guard channel.client.takesDeliveries else { return false }
        let all = channel.prefetch.all
        return !needsAcknowledgements || ((prefetch == 0 || heldCount < prefetch) && (all == 0 || channel.consumedCount < all))
    }

    func deliver(_ entry: QueuedMessage) { channel.deliver(entry, to: self) }
}

/// A message that a channel holds.
struct Delivery {
    let tag: UInt64
    let entry: QueuedMessage
    let queue: MemoryQueue
    /// Nil after a basic.get.
    let consumer: Consumer?
}

extension AmqpChannel {
    // MARK: Consumers

    func setPrefetch(size: UInt32, count: Int, isGlobal: Bool, _ method: ClientMethod) throws(AmqpError) {
        guard size == 0 else { throw AmqpError(.notImplemented, "prefetch_size!=0 (\(size))") }
        if isGlobal { prefetch.all = count } else { prefetch.each = count }
        respond(to: method)
        dispatch()
    }

    func consume(_ subscription: Subscription, _ method: ClientMethod) throws(AmqpError) {
        let tag = subscription.tag.isEmpty ? host.makeName("amq.ctag-") : subscription.tag
        guard consumers[tag] == nil, replies?.tag != tag else {
            throw AmqpError(.notAllowed, "attempt to reuse consumer tag '\(tag)'")
        }
        guard subscription.queue != AmqpChannel.replyQueue else {
            guard !subscription.needsAcknowledgements else {
                throw AmqpError(.preconditionFailed, "reply consumer cannot acknowledge")
            }
            guard replies == nil else { throw AmqpError(.preconditionFailed, "reply consumer already set") }
            let address = host.makeName("\(AmqpChannel.replyQueue).")
            (replies, host.replyChannels[address]) = ((tag, address), self)
            return respond(to: method) { $0.write(name: tag) }
        }
        let consumer = Consumer(subscription, tag: tag, self, try queue(subscription.queue))
        try host.definitionMemory.take(Consumer.weight)
        do {
            try consumer.queue.add(consumer)
        } catch {
            host.definitionMemory.used -= Consumer.weight
            throw error
        }
        consumers[tag] = consumer
        respond(to: method) { $0.write(name: tag) }
        consumer.queue.dispatch()
    }

    /// The channel keeps what the consumer holds. An unknown tag is no error.
    func cancel(_ tag: Name, _ method: ClientMethod) {
        if replies?.tag == tag { endReplies() }
        let queue = consumers[tag].map(remove)
        respond(to: method) { $0.write(name: tag) }
        queue?.dispatch()
    }

    /// The queue of `consumer` was deleted.
    func handleEndOfQueue(_ consumer: Consumer) {
        consumers[consumer.tag] = nil
        host.definitionMemory.used -= Consumer.weight
        guard client.terms.takesCancels else { return }
        client.send(
            Frame.method(MethodId(60, 30), on: number) {
                $0.write(name: consumer.tag)
                $0.write(bits: true)
            })
    }

    private func remove(_ consumer: Consumer) -> MemoryQueue {
        consumers[consumer.tag] = nil
        host.definitionMemory.used -= Consumer.weight
        consumer.queue.remove(consumer)
        return consumer.queue
    }

    private func endReplies() { if let address = replies.take()?.address { host.replyChannels[address] = nil } }

    /// The channel ends: others get what it holds.
    func release() {
        endReplies()
        forgetUncommitted()
        let queues = Array(consumers.values).map(remove)
        finish(takeHeld(upTo: lastTag), .requeued)
        dispatch(queues)
    }

    /// The consumers may have room again.
    func dispatch() { dispatch(consumers.values.map(\.queue)) }

    private func dispatch(_ queues: [MemoryQueue]) {
        guard queues.count > 1 else { return queues.first?.dispatch() ?? () }
        let distinct = Dictionary(queues.map { ($0.serial, $0) }) { first, _ in first }.sorted { $0.key < $1.key }.map(\.value)
        dispatchCount += 1
        for queue in distinct.rotated(by: dispatchCount) { queue.dispatch() }
    }

    // MARK: Deliveries

    func deliver(_ entry: QueuedMessage, to consumer: Consumer) {
        lastTag += 1
        if consumer.needsAcknowledgements {
            held[lastTag] = Delivery(tag: lastTag, entry: entry, queue: consumer.queue, consumer: consumer)
            (consumer.heldCount, consumedCount) = (consumer.heldCount + 1, consumedCount + 1)
        }
        send(MethodId(60, 60), entry.message, properties: properties(of: entry, in: consumer.queue)) {
            $0.write(name: consumer.tag)
            writeOrigin(of: entry.message, isRedelivered: entry.returnCount > 0, to: &$0)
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

    func get(from queue: MemoryQueue, needsAcknowledgement: Bool) {
        guard let entry = queue.take() else {
            return client.send(Frame.method(MethodId(60, 72), on: number) { $0.write(name: "") })
        }
        lastTag += 1
        if needsAcknowledgement { held[lastTag] = Delivery(tag: lastTag, entry: entry, queue: queue, consumer: nil) }
        send(MethodId(60, 71), entry.message, properties: properties(of: entry, in: queue)) {
            writeOrigin(of: entry.message, isRedelivered: entry.returnCount > 0, to: &$0)
            $0.writeInteger(UInt32(clamping: queue.readyCount))
        }
    }

    private func writeOrigin(of message: Message, isRedelivered: Bool, to writer: inout ByteWriter) {
        writer.writeInteger(lastTag)
        writer.write(bits: isRedelivered)
        writer.write(name: message.exchange)
        writer.write(name: message.keys[0])
    }

    /// A quorum queue says how often a message has come back; nil for the properties as they are.
    private func properties(of entry: QueuedMessage, in queue: MemoryQueue) -> ByteSlice? {
        guard entry.returnCount > 0, queue.settings.kind == .quorum, var properties = try? Properties(entry.message.properties)
        else {
            return nil
        }
        var headers = properties.headers ?? [:]
        headers["x-delivery-count"] = .long(entry.returnCount)
        properties.headers = headers
        return properties.encoded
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
        guard case .transactional = mode else { return finish(deliveries, acknowledgement.outcome) }
        if !deliveries.isEmpty { uncommittedAcknowledgements.append((deliveries, acknowledgement.outcome)) }
    }

    func recover(requeues: Bool, _ method: ClientMethod) throws(AmqpError) {
        guard requeues else { throw AmqpError(.notImplemented, "requeue=false") }
        respond(to: method)
        finish(takeHeld(upTo: lastTag), .requeued)
    }

    /// Removes the deliveries up to `tag`, and returns them in their order.
    private func takeHeld(upTo tag: UInt64) -> [Delivery] {
        guard tag >= firstHeld else { return [] }
        let tags = tag - firstHeld < held.count ? Array(firstHeld...tag) : held.keys.filter { $0 <= tag }.sorted()
        firstHeld = tag + 1
        return tags.compactMap { held.removeValue(forKey: $0) }
    }

    func finish(_ deliveries: [Delivery], _ outcome: Acknowledgement.Outcome) {
        for delivery in deliveries {
            if let consumer = delivery.consumer {
                (consumer.heldCount, consumedCount) = (consumer.heldCount - 1, consumedCount - 1)
            }
            switch outcome {
            case .done: break
            case .requeued: delivery.queue.requeue(delivery.entry)
            case .rejected: delivery.queue.reject(delivery.entry)
            }
        }
        dispatch(deliveries.map(\.queue) + (prefetch.all > 0 ? consumers.values.map(\.queue) : []))
    }
}
