// Brings the messages of one broker into one queue: in their order, each once. One batch is in flight at a time, and what comes meanwhile
// shares the next one. A batch goes again, with the same producer id and sequence, until a leader says what has become of it.
//
// Rule: after a batch that may be stored and is given up, the next one has a new producer id. The log would take it for that one.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment
import Metadata
import Records

/// What has become of a message, the best first.
enum Fate: Comparable {
    case stored
    /// The queue is full.
    case rejected
    /// It is not known.
    case failed
}

/// Bounds the batches that are on their way to each broker. Each is a copy, and one message may go to thousands of queues.
final class BatchRoom {
    private static let weightMax = 32 << 20

    private var weights: [NodeId: Int] = [:]
    private var waiting: [NodeId: [QueueHandle]] = [:]

    /// If there is no room, `handle` is flushed when there is.
    func hasRoom(for node: NodeId, else handle: QueueHandle) -> Bool {
        guard weights[node, default: 0] >= BatchRoom.weightMax else { return true }
        if !exchange(&handle.waitsForRoom, with: true) { waiting[node, default: []].append(handle) }
        return false
    }

    func take(_ weight: Int, for node: NodeId) { weights[node, default: 0] += weight }

    func release(_ weight: Int, for node: NodeId) {
        weights[node, default: 0] -= weight
        guard weights[node, default: 0] < BatchRoom.weightMax / 2 else { return }
        for handle in waiting.removeValue(forKey: node) ?? [] {
            handle.waitsForRoom = false
            handle.markDue()
        }
    }
}

final class QueueAppender {
    /// A batch takes further messages while they weigh less.
    static let batchWeight = 256 << 10

    private typealias Item = (message: Message, then: (Fate) -> Void)

    private struct Flight {
        let number: Int64
        let items: [Item]
        /// The leader that has it, and has not answered.
        var receiver: NodeId?
        var mayBeStored = false

        var weight: Int { items.reduce(0) { $0 + $1.message.weight } }
    }

    private unowned let handle: QueueHandle
    private var waiting: ArraySlice<Item> = []
    private var flight: Flight?
    /// Whether an attempt before the last one may have stored the batch in flight.
    private var wasInDoubt = false
    private var producerId: Int64?
    private var sequence: Int32 = 0
    /// It waits for a producer id, or before another attempt.
    private var isPausing = false
    private(set) var lastProgress = Instant.distantFuture
    private(set) var addedCount = 0
    private(set) var finishedCount = 0
    /// So many of the added messages may not wait for further ones (`Linger`).
    private var urgentCount = 0
    /// The leader cannot store the batch now.
    private(set) var isStalled = false

    init(_ handle: QueueHandle) { self.handle = handle }

    private var host: AmqpHost { handle.host }
    var hasMessages: Bool { finishedCount < addedCount }

    func add(_ message: Message, then: @escaping (Fate) -> Void) {
        if !hasMessages { lastProgress = host.loop.now }
        waiting.append((message, then))
        addedCount += 1
    }

    /// The messages so far leave as soon as they can.
    func hurry() { urgentCount = addedCount }

    /// No answer will come for the batch in flight.
    func recall() {
        guard let sent = flight, let receiver = sent.receiver else { return }
        flight?.receiver = nil
        host.batches.release(sent.weight, for: receiver)
    }

    func flush() {
        guard flight != nil || finishedCount < urgentCount else { return }
        guard let leader = handle.leader, !isPausing, flight?.receiver == nil else { return }
        guard handle.queue.home != nil || producerId != nil else { return fetchProducerId() }
        guard host.batches.hasRoom(for: leader, else: handle) else { return }
        var next = flight ?? Flight(number: host.nextSerial(), items: takeBatch())
        let weight = next.weight
        host.batches.take(weight, for: leader)
        var builder = RecordBatchBuilder(capacity: weight)
        if let producerId { (builder.producerId, builder.producerEpoch, builder.baseSequence) = (producerId, 0, sequence) }
        let (time, headers) = (host.node.wallClock, Message.headers(for: handle.queue))
        for item in next.items { item.message.append(to: &builder, at: time, adding: headers) }
        guard let batch = try? builder.finish() else { preconditionFailure("a batch of messages is never too large") }
        handle.send(.append(number: next.number, batch, isRepeated: next.mayBeStored))
        (wasInDoubt, next.receiver, next.mayBeStored) = (next.mayBeStored, leader, true)
        flight = next
    }

    private func takeBatch() -> [Item] {
        var weight = 0
        let count = waiting.prefix { item in
            weight += item.message.weight
            return weight <= QueueAppender.batchWeight
        }.count
        let items = Array(waiting.prefix(max(1, count)))
        waiting = waiting.dropFirst(items.count)
        waiting.forgetRemoved()
        return items
    }

    private func fetchProducerId() {
        isPausing = true
        host.producerIds.next { [self, handle] id in
            (producerId, sequence) = (id, 0)
            guard id != nil else { return pause(.milliseconds(100)) }
            isPausing = false
            handle.markDue()
        }
    }

    private func pause(_ time: Duration) {
        (isPausing, isStalled) = (true, true)
        host.after(time) { [self, handle] in
            isPausing = false
            handle.markDue()
        }
    }

    func receive(_ verdict: AppendVerdict, for number: Int64) {
        guard let items = flight?.items, flight?.number == number else { return }
        recall()
        if case .noDisk = verdict { host.diskAlarms.insert(handle.queue.id) } else { host.diskAlarms.remove(handle.queue.id) }
        switch verdict {
        case .again: return pause(.milliseconds(50))
        case .noDisk:
            // Publishers are blocked, for as long as it takes.
            lastProgress = host.loop.now
            flight?.mayBeStored = wasInDoubt
            return pause(.milliseconds(500))
        case .stored:
            sequence = BatchHeader.sequence(sequence, advancedBy: Int32(clamping: items.count))
            land(items, .stored)
        case .full(let fitting) where !wasInDoubt:
            let fits = Set(fitting)
            waiting.insert(contentsOf: items.indices.filter(fits.contains).map { items[$0] }, at: waiting.startIndex)
            land(items.indices.filter { !fits.contains($0) }.map { items[$0] }, .rejected)
        case .full, .failed: giveUp(items, "its leader refuses them; see the limits of its topic")
        }
    }

    private func land(_ items: [Item], _ fate: Fate) {
        recall()
        (flight, isStalled, lastProgress, finishedCount) = (nil, false, host.loop.now, finishedCount + items.count)
        for item in items { item.then(fate) }
    }

    private func giveUp(_ items: [Item], _ reason: String) {
        producerId = nil
        host.diskAlarms.remove(handle.queue.id)
        host.logger.warning(
            "connection", "gave up AMQP messages for a queue; publishers that ask for confirms get basic.nack",
            [("queue", "\(handle.queue.name)"), ("count", "\(items.count)"), ("reason", reason)], atMostEvery: .seconds(10))
        land(items, .failed)
    }

    private func takeAll() -> [Item] { (flight?.items ?? []) + exchange(&waiting, with: []) }

    /// Gives all messages up if none has had its fate for too long.
    func expire() {
        guard hasMessages, host.loop.now - lastProgress >= QueueHandle.timeout else { return }
        giveUp(takeAll(), "it has no leader, or fewer replicas in sync than min.insync.replicas")
    }

    /// The queue was deleted.
    func end() {
        host.diskAlarms.remove(handle.queue.id)
        land(takeAll(), .stored)
    }
}
