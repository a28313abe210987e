// Implements `x-delayed-message` exchanges. A message with an `x-delay` header is stored in a delay log (a partition of
// the internal topic for its due day). When it is due, that log's leader releases it by calling `route`, which uses the
// bindings at that time. Its record has an extra header, `amqp-wait`:
//
//     virtual host (short string) | exchange (short string) | routing keys, including BCC (short strings)
//
// Topic-backed queues deduplicate by the release's producer ID and sequence number. A temporary queue can get a
// duplicate if the delay log's leader changes during the release.
//
// Owner: the queue loop.

import Basics
import Bytes
import DataPath
import DelayedDelivery
import Environment
import MetadataService
import Records

final class DelayedMessages {
    private static let headerName = "amqp-wait"
    /// Messages are added to a delayed batch until it reaches this size.
    private static let targetBatchBytes = 1 << 20
    /// The number of queues that due messages are appended to concurrently.
    private static let maxConcurrentAppends = 16

    private typealias Item = (message: Message, due: Timestamp, wait: ByteSlice, completion: (PublishOutcome) -> Void)

    private unowned let engine: AmqpEngine
    /// Messages accumulating for each exchange that has a batch in flight.
    private var waiting: [Uuid: Deque<Item>] = [:]
    private var producerId: Int64?
    private var sequence: Int32 = 0

    init(_ engine: AmqpEngine) { self.engine = engine }

    // MARK: Storing

    func add(_ message: Message, delay: Route.Delay, completion: @escaping (PublishOutcome) -> Void) {
        guard var properties = try? Properties(message.properties) else { return completion(.failed) }
        // Negate the delay, as RabbitMQ does, so that the message is not delayed again.
        properties.headers?[Exchange.delayHeader] = .long(-delay.milliseconds)
        var writer = ByteWriter(capacity: 128)
        for name in [delay.exchange.declaration.host, delay.exchange.name] + delay.keys {
            writer.write(shortString: name)
        }
        let delayedMessage = Message(
            exchange: message.exchange, keys: message.keys, properties: properties, body: message.body,
            from: message.source)
        // Add 1 because the clock truncates to milliseconds.
        let due = Timestamp(milliseconds: engine.node.wallClock.milliseconds + Int64(delay.milliseconds) + 1)
        let id = delay.exchange.id
        let isFirst = waiting[delay.exchange.id] == nil
        waiting[id, default: []].append((delayedMessage, due, writer.finishSlice(), completion))
        if isFirst { engine.after(.zero) { self.send(id) } }
    }

    /// Stores the next batch for exchange `id`. All messages in a batch are due on the same day.
    private func send(_ id: Uuid) {
        guard let first = waiting[id]?.first else {
            waiting[id] = nil
            return
        }
        guard let producerId else {
            return engine.producerIds.next { [self, engine] allocatedId in
                producerId = producerId ?? allocatedId
                guard !engine.isClosed else { return }
                if producerId == nil {
                    finish([], of: id, isStored: false)
                } else {
                    send(id)
                }
            }
        }
        var items: [Item] = []
        var memoryBytes = 0
        while memoryBytes < DelayedMessages.targetBatchBytes, let next = waiting[id]?.first,
            DueDay(of: next.due) == DueDay(of: first.due)
        {
            items.append(next)
            memoryBytes += next.message.memoryBytes + next.wait.count
            waiting[id]?.removeFirst()
        }
        var builder = RecordBatchBuilder(capacity: memoryBytes)
        sequence = BatchHeader.sequence(sequence, advancedBy: 1)
        builder.producerId = producerId
        builder.producerEpoch = 0
        builder.baseSequence = sequence
        for item in items {
            item.message.append(
                to: &builder, at: item.due, adding: [RecordHeader(key: DelayedMessages.headerName, value: item.wait)])
        }
        let delayedBatch = DelayedBatch(
            builder.finishUncompressed(), for: DelayTarget(exchange: id), metadataOffset: engine.table.endOffset,
            sentAt: engine.node.wallClock)
        engine.delays.store(delayedBatch, within: QueueHandle.timeout) { [self, engine] in
            if !engine.isClosed { finish(items, of: id, isStored: $0) }
        }
    }

    /// A failure also fails the messages queued behind `items`, since each batch would wait for the same timeout.
    private func finish(_ items: [Item], of id: Uuid, isStored: Bool) {
        let failed = isStored ? [] : Array(waiting[id] ?? [])
        if !isStored {
            waiting[id] = []
            engine.logger.warning(
                "connection",
                message:
                    """
                    failed to write delayed AMQP messages to the delay log; publishers in confirm mode receive \
                    basic.nack
                    """,
                atMostEvery: .seconds(10))
        }
        for item in items + failed { item.completion(isStored ? .stored : .failed) }
        send(id)
        engine.wake()
    }

    // MARK: Routing

    /// Makes one attempt to route due messages to their queues, once this broker's metadata has reached
    /// `metadataOffset`. Unroutable messages and those of a deleted exchange are dropped. Temporary queues come last,
    /// and their failures are ignored.
    func route(_ batch: RecordBatch, of id: Uuid, metadataOffset: Offset, completion: @escaping (DelayReply) -> Void) {
        guard !engine.isClosed, engine.hasControllerSession, engine.table.endOffset >= metadataOffset,
            var reader = try? RecordReader(batch, maxDecompressedBytes: .max)
        else {
            return completion(.retry)
        }
        var copies: [Uuid: (queue: QueueDefinition, messages: [Message])] = [:]
        while let record = try? reader.next() {
            let message = Message.of(record, in: "")
            for queue in queues(
                for: message, routingHeader: record.header(DelayedMessages.headerName) ?? .empty, of: id)
            {
                copies[queue.id, default: (queue, [])].messages.append(message)
            }
        }
        let all = copies.values.sorted { $0.queue.id < $1.queue.id }
        append(all.filter { $0.queue.temporaryHome == nil }[...], like: batch.header) { [engine] isDone in
            guard isDone, !engine.isClosed else { return completion(.retry) }
            let temporary = all.filter { $0.queue.temporaryHome != nil }
            var remaining = temporary.reduce(0) { $0 + $1.messages.count }
            guard remaining > 0 else { return completion(.done) }
            for (queue, messages) in temporary {
                for message in messages {
                    engine.publish(message, to: [queue]) { _ in
                        remaining -= 1
                        if remaining == 0 { completion(.done) }
                    }
                }
            }
        }
    }

    private func queues(for message: Message, routingHeader: ByteSlice, of id: Uuid) -> [QueueDefinition] {
        var reader = FieldReader(routingHeader)
        var names: [ShortString] = []
        while !reader.isAtEnd, let name = try? reader.shortString() { names.append(name) }
        guard names.count > 2, let virtualHost = engine.table.hosts[names[0]],
            virtualHost.exchanges[names[1]]?.id == id,
            let properties = try? Properties(message.properties)
        else { return [] }
        return virtualHost.route(
            from: names[1], keys: Array(names[2...]), properties: properties, steps: &engine.routingSteps
        ).queues
    }

    /// Appends to every queue, even if some fail, and reports whether all succeeded.
    private func append(
        _ copies: ArraySlice<(queue: QueueDefinition, messages: [Message])>, like header: BatchHeader,
        completion: @escaping (Bool) -> Void
    ) {
        guard !copies.isEmpty, !engine.isClosed else { return completion(copies.isEmpty) }
        let next = copies.prefix(DelayedMessages.maxConcurrentAppends)
        gather(next) { copy, done in
            let (queue, messages) = copy
            var builder = RecordBatchBuilder(capacity: messages.reduce(0) { $0 + $1.memoryBytes })
            builder.producerId = header.producerId
            builder.producerEpoch = 0
            builder.baseSequence = header.baseSequence
            for message in messages {
                message.append(to: &builder, at: header.baseTimestamp, adding: Message.headers(for: queue))
            }
            engine.delays.release(
                builder.finishUncompressed(), to: DelayTarget(queue.id, partition: 0), metadataOffset: .zero,
                completion: done)
        } completion: { [self, engine] (replies: [DelayReply]) in
            let areDone = replies.allSatisfy { $0 == .done }
            engine.loop.runNext {
                self.append(copies.dropFirst(next.count), like: header) { completion($0 && areDone) }
            }
        }
    }
}
