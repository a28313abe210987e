// Tracks the queues that a limit is holding up. It wakes them when memory may have become available, and names them in
// the log and in a metric, from which `martlet cluster health` reports them.
//
// A queue's leader sets and clears its limit. Publishers, which may be on another broker, instead repeat their report
// for as long as they wait.
//
// Owner: the engine's event loop.

import AmqpEncoding
import Basics
import Environment
import MetadataService
import Monitoring

final class HeldUpQueues {
    /// Shorter waits are ordinary backpressure.
    private static let reportDelay = Duration.seconds(3)
    /// Memory that other threads release is noticed only by polling.
    private static let pollInterval = Duration.milliseconds(50)
    /// Queues woken per poll. Most would find the memory taken again, after reading their next message for nothing.
    private static let wakesPerPoll = 64

    /// A publisher's report ends unless it is repeated within this time.
    private static let publisherReportLifetime = Duration.seconds(2)

    private struct Entry {
        let queue: QueueDefinition
        var limit: QueueLimit
        var since: Instant
        var isLogged = false
        var expiry = Instant.distantFuture
        /// The message that keeps the queue at the limit.
        var blockingId: Int64?

        var limitText: String {
            limit.rawValue + (blockingId.map { ", because no consumer has taken the message at offset \($0)" } ?? "")
        }
    }

    private unowned let engine: LoopEngine
    private var entries: [Uuid: Entry] = [:]
    private var publisherEntries: [QueueLimit: [Uuid: Entry]] = [:]
    /// The order in which queues are woken. It may include queues that are no longer held up.
    private var order: Deque<Uuid> = []
    private var ordered: Set<Uuid> = []
    private lazy var timer = EarliestTimer(on: engine.loop) { [weak self] in self?.poll() }

    init(_ engine: LoopEngine) { self.engine = engine }

    func set(_ limit: QueueLimit?, for queue: QueueDefinition, hasProgressed: Bool, blockingId: Int64? = nil) {
        guard let limit else { return remove(queue.id) }
        var entry = entries[queue.id] ?? Entry(queue: queue, limit: limit, since: engine.loop.now)
        entry.limit = limit
        entry.blockingId = limit == .outOfOrder ? blockingId : nil
        // At the other limits, a queue that still delivers does so out of order or to only some of its consumers.
        let isThrottled = [.deliveryMemory, .readMemory, .deadLetterMemory, .deadLetterBacklog].contains(limit)
        if hasProgressed, isThrottled { entry.since = engine.loop.now }
        entries[queue.id] = entry
        if ordered.insert(queue.id).inserted { order.append(queue.id) }
        timer.set(engine.loop.now + HeldUpQueues.pollInterval)
    }

    /// Records that publishers wait for `limit`, and that the queue has stored none of their messages since `since`.
    func reportPublisherWait(for limit: QueueLimit, of queue: QueueDefinition, since: Instant) {
        let now = engine.loop.now
        guard now - since >= HeldUpQueues.reportDelay else { return }
        if publisherEntries.isEmpty {
            engine.after(HeldUpQueues.publisherReportLifetime, action: expirePublisherEntries)
        }
        let entry = Entry(queue: queue, limit: limit, since: since, expiry: now + HeldUpQueues.publisherReportLifetime)
        if publisherEntries[limit, default: [:]].updateValue(entry, forKey: queue.id) == nil { log(entry) }
    }

    private func expirePublisherEntries() {
        let now = engine.loop.now
        publisherEntries = publisherEntries.mapValues { $0.filter { $0.value.expiry > now } }.filter {
            !$0.value.isEmpty
        }
        if !publisherEntries.isEmpty { engine.after(.milliseconds(500), action: expirePublisherEntries) }
    }

    func remove(_ id: Uuid) { if !entries.isEmpty { entries[id] = nil } }

    /// Polls sooner, because this event loop has released memory.
    func memoryReleased() { if !entries.isEmpty { timer.set(engine.loop.now + .milliseconds(2)) } }

    private func poll() {
        for _ in 0..<min(order.count, HeldUpQueues.wakesPerPoll) {
            guard let id = order.popFirst() else { break }
            guard let entry = entries[id] else {
                ordered.remove(id)
                continue
            }
            order.append(id)
            // A temporary queue may also be blocking its publishers.
            if entry.queue.temporaryHome != nil || mayProceed(from: entry.limit) { engine.leaders.markDue(id) }
            guard !entry.isLogged, engine.loop.now - entry.since >= HeldUpQueues.reportDelay else { continue }
            entries[id]?.isLogged = true
            log(entry)
        }
        // Let another queue be the first to get memory next time.
        if let first = order.popFirst() { order.append(first) }
        if !order.isEmpty { timer.set(engine.loop.now + HeldUpQueues.pollInterval) }
    }

    private func log(_ entry: Entry) {
        engine.logger.warning(
            "share", message: "a limit is holding up an AMQP queue",
            fields: [
                ("vhost", "\(entry.queue.declaration.host)"), ("queue", "\(entry.queue.name)"),
                ("limit", entry.limitText),
            ])
    }

    private func mayProceed(from limit: QueueLimit) -> Bool {
        let memory = engine.node.memory
        return switch limit {
        case .unackedMemory: memory.usedBytes(of: .unacked) < memory.limit(of: .unacked)
        case .deliveryMemory: memory.allows(1, for: .deliveries)
        case .deadLetterMemory: memory.allows(1, for: .deadLetters)
        case .priorityMemory, .selectionMemory: memory.allows(1, for: .priorityIndexes)
        case .temporaryMemory: true
        // The queue's own events end these.
        case .storedState, .outOfOrder, .deadLetterBacklog, .readMemory, .publishMemory, .appendMemory: false
        }
    }

    var samples: [AmqpSample.HeldUpQueue] {
        let waiting = entries.values.filter { engine.loop.now - $0.since >= HeldUpQueues.reportDelay }
        return (waiting + publisherEntries.values.flatMap(\.values)).map {
            AmqpSample.HeldUpQueue(
                vhost: $0.queue.declaration.host.description, name: $0.queue.name.description, limit: $0.limitText,
                duration: engine.loop.now - $0.since)
        }
    }
}
