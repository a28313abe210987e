// Exchanges of the type x-delayed-message. A message with the header x-delay waits in the logs of delayed records, and is routed when its time
// has come, by the bindings of that moment. Its record has one more header than in a queue, `amqp-wait`:
//
//     virtual host (short string) | exchange (short string) | keys, with those of BCC (short strings)
//
// A queue with a log gets it once, by the producer id and the sequence number of the release. A temporary queue can get it again if the leader
// of the waiting log changes at that moment.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Delays
import Environment
import Metadata
import Operations
import Records

final class DelayedMessages {
    private static let headerName = "amqp-wait"
    /// A parcel takes further messages while they weigh less.
    private static let parcelWeight = 1 << 20
    /// Queues that are sent their copies of due messages at the same time.
    private static let copiesMax = 16

    private typealias Item = (message: Message, due: Timestamp, wait: ByteSlice, then: (Fate) -> Void)

    private unowned let host: AmqpHost
    /// The messages of each exchange that has a parcel in flight. They share the next one.
    private var waiting: [Uuid: ArraySlice<Item>] = [:]
    private var producerId: Int64?
    private var sequence: Int32 = 0

    init(_ host: AmqpHost) { self.host = host }

    // MARK: Storing

    func add(_ message: Message, _ wait: Route.Wait, then: @escaping (Fate) -> Void) {
        guard var properties = try? Properties(message.properties) else { return then(.failed) }
        // As in RabbitMQ. So it does not wait again.
        properties.headers?[Exchange.delayHeader] = .long(-wait.milliseconds)
        var writer = ByteWriter(capacity: 128)
        for name in [wait.exchange.declaration.host, wait.exchange.name] + wait.keys { writer.write(name: name) }
        let later = Message(exchange: message.exchange, keys: message.keys, properties, body: message.body, from: message.source)
        // The clock has cut off a part of a millisecond.
        let due = Timestamp(milliseconds: host.node.wallClock.milliseconds + Int64(wait.milliseconds) + 1)
        let (id, isFirst) = (wait.exchange.id, waiting[wait.exchange.id] == nil)
        waiting[id, default: []].append((later, due, writer.finishSlice(), then))
        if isFirst { host.after(.zero) { self.send(id) } }
    }

    private func send(_ id: Uuid) {
        guard let first = waiting[id]?.first else { return waiting[id] = nil }
        guard let producerId else {
            return host.producerIds.next { [self, host] given in
                producerId = producerId ?? given
                guard !host.isClosed else { return }
                producerId == nil ? finish([], of: id, isStored: false) : send(id)
            }
        }
        var (items, weight) = ([Item](), 0)
        while weight < DelayedMessages.parcelWeight, let next = waiting[id]?.first, DueDay(of: next.due) == DueDay(of: first.due) {
            items.append(next)
            weight += next.message.weight + next.wait.count
            waiting[id]?.removeFirst()
        }
        waiting[id]?.forgetRemoved()
        var builder = RecordBatchBuilder(capacity: weight)
        sequence = BatchHeader.sequence(sequence, advancedBy: 1)
        (builder.producerId, builder.producerEpoch, builder.baseSequence) = (producerId, 0, sequence)
        for item in items {
            item.message.append(
                to: &builder, at: item.due, adding: [RecordHeader(key: DelayedMessages.headerName, value: item.wait)])
        }
        let parcel = Parcel(
            builder.finishPlain(), for: DelayTarget(exchange: id), knownAt: host.table.endOffset, sentAt: host.node.wallClock)
        host.delays.store(parcel, within: QueueHandle.timeout) { [self, host] in
            if !host.isClosed { finish(items, of: id, isStored: $0) }
        }
    }

    /// After a failure those that wait behind `items` fail, too: each would take as long.
    private func finish(_ items: [Item], of id: Uuid, isStored: Bool) {
        let failed = isStored ? [] : Array(waiting[id] ?? [])
        if !isStored {
            waiting[id] = []
            host.logger.warning(
                "connection",
                "gave up delayed AMQP messages, since their log does not take them; publishers that ask for confirms get basic.nack",
                atMostEvery: .seconds(10))
        }
        for item in items + failed { item.then(isStored ? .stored : .failed) }
        send(id)
        host.wake()
    }

    // MARK: Routing

    /// One attempt to put due messages into their queues. Those of a deleted exchange are dropped.
    func route(_ batch: RecordBatch, of id: Uuid, knownAt: Offset, then: @escaping (DelayReply) -> Void) {
        guard !host.isClosed, host.hasSession, host.table.endOffset >= knownAt,
            var reader = try? RecordReader(batch, expansionLimit: .max)
        else {
            return then(.again)
        }
        var copies: [Uuid: (queue: QueueDefinition, messages: [Message])] = [:]
        while let record = try? reader.next() {
            let message = Message.of(record, in: "")
            for queue in queues(for: message, record.header(DelayedMessages.headerName) ?? .empty, of: id) {
                copies[queue.id, default: (queue, [])].messages.append(message)
            }
        }
        let all = copies.values.sorted { $0.queue.id < $1.queue.id }
        append(all.filter { $0.queue.home == nil }[...], like: batch.header) { [host] isDone in
            guard isDone, !host.isClosed else { return then(.again) }
            let temporary = all.filter { $0.queue.home != nil }
            var remaining = temporary.reduce(0) { $0 + $1.messages.count }
            guard remaining > 0 else { return then(.done) }
            for (queue, messages) in temporary {
                for message in messages {
                    host.publish(message, to: [queue]) { _ in
                        remaining -= 1
                        if remaining == 0 { then(.done) }
                    }
                }
            }
        }
    }

    private func queues(for message: Message, _ wait: ByteSlice, of id: Uuid) -> [QueueDefinition] {
        var (reader, names) = (FieldReader(wait), [Name]())
        while !reader.isAtEnd, let name = try? reader.name() { names.append(name) }
        guard names.count > 2, let virtualHost = host.table.hosts[names[0]], virtualHost.exchanges[names[1]]?.id == id,
            let properties = try? Properties(message.properties)
        else { return [] }
        return virtualHost.route(from: names[1], Array(names[2...]), properties, steps: &host.routingSteps).queues
    }

    /// A queue that takes nothing holds up no other one in this attempt.
    private func append(
        _ copies: ArraySlice<(queue: QueueDefinition, messages: [Message])>, like header: BatchHeader,
        then: @escaping (Bool) -> Void
    ) {
        guard !copies.isEmpty, !host.isClosed else { return then(copies.isEmpty) }
        let next = copies.prefix(DelayedMessages.copiesMax)
        var (remaining, areDone) = (next.count, true)
        for (queue, messages) in next {
            var builder = RecordBatchBuilder(capacity: messages.reduce(0) { $0 + $1.weight })
            (builder.producerId, builder.producerEpoch, builder.baseSequence) = (header.producerId, 0, header.baseSequence)
            for message in messages { message.append(to: &builder, at: header.baseTimestamp, adding: Message.headers(for: queue)) }
            host.delays.release(builder.finishPlain(), to: DelayTarget(queue.id, partition: 0), knownAt: .zero) {
                [self, host] reply in
                (remaining, areDone) = (remaining - 1, areDone && reply == .done)
                guard remaining == 0 else { return }
                host.loop.runNext { self.append(copies.dropFirst(next.count), like: header) { then($0 && areDone) } }
            }
        }
    }
}
