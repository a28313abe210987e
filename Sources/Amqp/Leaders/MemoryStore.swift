// The messages of a temporary queue, in the memory of the broker at which it was declared.

import Basics
import Bytes
import Environment
import Metadata
import Records

final class MemoryStore: QueueStore {
    private struct Kept {
        var entry: QueuedMessage
        var isHeld = false
    }

    private unowned let host: AmqpHost
    private let queue: QueueDefinition
    private var messages: [Int64: Kept] = [:]
    /// All ready messages.
    private var index = ReadyIndex()
    private var byteCount = 0
    private(set) var readyCount = 0
    private(set) var end: Int64 = 0

    init(_ queue: QueueDefinition, _ host: AmqpHost) { (self.queue, self.host) = (queue, host) }

    func open() -> Bool { true }
    var hasEnded: Bool { false }
    func mayDeliver() -> Bool { true }
    var reservation: DeliveryReservation? { nil }
    var unreadableSince: Instant? { nil }
    func readyByteCount() -> Int? { byteCount }
    var heldMax: Int { .max }

    func append(_ batch: ByteSlice, then: @escaping (AppendVerdict) -> Void) {
        // The clients of this broker are blocked much earlier. Those of others, and dead letters, are not.
        guard host.messageMemory.used / 2 <= host.messageMemory.max + CommandAssembler.bodyMax else {
            host.logger.warning(
                "connection", "rejected AMQP messages: temporary queues have more than twice martlet.amqp.queues.max.bytes",
                [("queue", "\(queue.name)")], atMostEvery: .seconds(10))
            return then(.full(fitting: []))
        }
        for record in records(of: batch) {
            let entry = QueuedMessage(id: end, message: Message.of(record.copied(), in: queue.name), arrival: host.node.wallClock)
            (messages[end], end) = (Kept(entry: entry), end + 1)
            host.messageMemory.used += entry.message.weight
            makeReady(entry.mark)
        }
        then(.stored)
    }

    private func makeReady(_ mark: MessageMark) {
        (readyCount, byteCount) = (readyCount + 1, byteCount + mark.bodyCount)
        index.insert(mark.id, level: queue.settings.level(of: mark.priority))
    }

    func first() -> Lookup { index.first.map(held) ?? .none }

    func held(_ id: Int64) -> Lookup { messages[id].map { .found($0.entry) } ?? .none }

    func hold(_ mark: MessageMark) -> Bool {
        guard let kept = messages[mark.id], !kept.isHeld else { return false }
        messages[mark.id]?.isHeld = true
        (readyCount, byteCount) = (readyCount - 1, byteCount - kept.entry.message.body.count)
        index.tidy { messages[$0]?.isHeld == false }
        return true
    }

    func deliveryCount(_ id: Int64) -> Int { (messages[id]?.entry.returnCount ?? 0) + 1 }

    func release(_ marks: [MessageMark], wereSent: Bool) {
        for mark in marks {
            guard var kept = messages[mark.id], kept.isHeld else { continue }
            kept.isHeld = false
            if wereSent { kept.entry.returnCount += 1 }
            messages[mark.id] = kept
            makeReady(kept.entry.mark)
        }
    }

    func finish(_ ids: [Int64], _ reason: DeadLetter.Reason?) {
        for id in ids { host.messageMemory.used -= messages.removeValue(forKey: id)?.entry.message.weight ?? 0 }
        // The memory of a long queue goes when it is empty.
        if messages.isEmpty, messages.capacity > 64 { messages = [:] }
    }

    func purge() {
        finish(messages.filter { !$0.value.isHeld }.map(\.key), nil)
        (index, readyCount, byteCount) = (ReadyIndex(), 0, 0)
    }

    func rest() {}
    func store(then: @escaping (Bool) -> Void) { then(true) }
    func close() { finish(Array(messages.keys), nil) }
}
