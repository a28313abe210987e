// The in-memory message store of a temporary queue (exclusive, or auto-delete and non-durable), on the broker where the
// queue was declared. Nothing is persisted or replicated. A message is ready, or acquired while it is unacked or being
// dead-lettered.

import Basics
import Bytes
import Environment
import MetadataService
import Records
import ShareGroups

final class MemoryStore: QueueStore {
    private struct StoredMessage {
        var entry: QueuedMessage
        var isAcquired = false
    }

    private unowned let engine: AmqpEngine
    private let queue: QueueDefinition
    private var messages: [Int64: StoredMessage] = [:]
    /// All ready messages.
    private var index = ReadyIndex()
    /// Total body bytes of the ready messages.
    private var byteCount = 0
    private(set) var readyCount = 0
    /// The ID of the next appended message.
    private(set) var end: Int64 = 0

    init(_ queue: QueueDefinition, engine: AmqpEngine) {
        self.queue = queue
        self.engine = engine
    }

    func open() -> Bool { true }
    var hasEnded: Bool { false }
    func mayDeliver() -> Bool { true }
    var reservation: DeliveryReservation? { nil }
    var unreadableSince: Instant? { nil }
    func readyByteCount() -> Int? { byteCount }
    var maxAcquired: Int { .max }

    func append(_ batch: ByteSlice, completion: @escaping (QueueAppendResult) -> Void) {
        // Reject the whole batch at about twice the memory budget. Local publishers are blocked much earlier, but
        // remote publishers and dead letters are not.
        guard engine.messageMemory.used / 2 <= engine.messageMemory.max + engine.maxMessageBytes else {
            engine.logger.warning(
                "connection",
                message: "rejected AMQP messages: temporary queues use more than twice martlet.amqp.queues.max.bytes",
                fields: [("queue", "\(queue.name)")], atMostEvery: .seconds(10))
            return completion(.full(fittingIndices: []))
        }
        for record in records(of: batch) {
            let entry = QueuedMessage(
                id: end, message: Message.of(record.copied(), in: queue.name), arrival: engine.node.wallClock)
            messages[end] = StoredMessage(entry: entry)
            end += 1
            engine.messageMemory.used += entry.message.memoryBytes
            makeReady(entry.ref)
        }
        completion(.stored)
    }

    private func makeReady(_ ref: MessageRef) {
        readyCount += 1
        byteCount += ref.bodyBytes
        index.insert(ref.id, level: queue.settings.priorityLevel(of: ref.priority))
    }

    func first() -> MessageLookup { index.first.map(acquiredMessage) ?? .none }

    func acquiredMessage(_ id: Int64) -> MessageLookup { messages[id].map { .found($0.entry) } ?? .none }

    func acquire(_ ref: MessageRef) -> Bool {
        guard let stored = messages[ref.id], !stored.isAcquired else { return false }
        messages[ref.id]?.isAcquired = true
        readyCount -= 1
        byteCount -= stored.entry.message.body.count
        index.removeStale { messages[$0]?.isAcquired == false }
        return true
    }

    func deliveryCount(_ id: Int64) -> Int { (messages[id]?.entry.requeueCount ?? 0) + 1 }

    func release(_ refs: [MessageRef], wereSent: Bool) {
        for ref in refs {
            guard var stored = messages[ref.id], stored.isAcquired else { continue }
            stored.isAcquired = false
            if wereSent { stored.entry.requeueCount += 1 }
            messages[ref.id] = stored
            makeReady(stored.entry.ref)
        }
    }

    func finish(_ ids: [Int64], reason: DeadLetter.Reason?) {
        for id in ids { engine.messageMemory.used -= messages.removeValue(forKey: id)?.entry.message.memoryBytes ?? 0 }
        // Free the dictionary's storage once a long queue has drained.
        if messages.isEmpty, messages.capacity > 64 { messages = [:] }
    }

    func purge() {
        finish(messages.filter { !$0.value.isAcquired }.map(\.key), reason: nil)
        index = ReadyIndex()
        readyCount = 0
        byteCount = 0
    }

    func finishIteration() {}
    func persist(completion: @escaping (Result<Void, ShareResult>) -> Void) { completion(.success(())) }
    func close() { finish(Array(messages.keys), reason: nil) }
}
