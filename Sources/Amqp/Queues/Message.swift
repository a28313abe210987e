// A message, which all its queues share, and its place in one of them. Both count in the memory of the queues for as long as they exist.

import Basics
import Bytes

final class Message {
    /// A time to live that a clock can count: ten years.
    static let millisecondsMax = 315_360_000_000

    /// Where it was published.
    let exchange: Name
    /// The key of the publish, then those of the header CC. Those of BCC are not kept.
    let keys: [Name]
    /// As they are sent.
    let properties: ByteSlice
    let body: ByteSlice
    let priority: Int?
    let timeToLive: Duration?
    let memory: MemoryBudget

    init(exchange: Name, keys: [Name], _ properties: Properties, body: ByteSlice, _ memory: MemoryBudget) {
        (self.exchange, self.keys, self.properties, self.body, self.memory) = (exchange, keys, properties.encoded, body, memory)
        priority = properties.priority
        timeToLive = properties[.expiration].flatMap { Int($0.description) }.map { .milliseconds(min($0, Message.millisecondsMax)) }
        memory.used += weight
    }

    deinit { memory.used -= weight }

    private var weight: Int { 512 + 2 * properties.count + body.count + keys.reduce(0) { $0 + 48 + $1.bytes.count } }
}

final class QueuedMessage {
    static let weight = 96

    let message: Message
    /// Its place in the queue, which it has again when it comes back.
    let serial: UInt64
    /// Nil if it does not expire.
    let deadline: Instant?
    /// How often it has come back from a consumer.
    var returnCount = 0

    init(_ message: Message, serial: UInt64, deadline: Instant?) {
        (self.message, self.serial, self.deadline) = (message, serial, deadline)
        message.memory.used += QueuedMessage.weight
    }

    deinit { message.memory.used -= QueuedMessage.weight }
}

/// The messages of a queue that no consumer has: the highest priority first, and within one the oldest.
struct ReadyMessages {
    /// A binary heap by serial number for each priority.
    private var levels: [[QueuedMessage]]
    private(set) var count = 0
    /// The sum of their bodies.
    private(set) var byteCount = 0

    init(priorityMax: Int) { levels = Array(repeating: [], count: priorityMax + 1) }

    var first: QueuedMessage? { levels.last { !$0.isEmpty }?.first }

    mutating func insert(_ entry: QueuedMessage) {
        let level = min(entry.message.priority ?? 0, levels.count - 1)
        (count, byteCount) = (count + 1, byteCount + entry.message.body.count)
        levels[level].append(entry)
        var child = levels[level].count - 1
        while child > 0, case let parent = (child - 1) / 2, levels[level][child].serial < levels[level][parent].serial {
            levels[level].swapAt(child, parent)
            child = parent
        }
    }

    mutating func removeFirst() -> QueuedMessage? { levels.lastIndex { !$0.isEmpty }.map { removeTop(of: $0) } }

    /// Whatever its priority.
    mutating func removeOldest() -> QueuedMessage? {
        levels.indices.filter { !levels[$0].isEmpty }.min { levels[$0][0].serial < levels[$1][0].serial }.map { removeTop(of: $0) }
    }

    private mutating func removeTop(of level: Int) -> QueuedMessage {
        var heap: [QueuedMessage] = []
        swap(&heap, &levels[level])
        heap.swapAt(0, heap.count - 1)
        let top = heap.removeLast()
        var parent = 0
        while case var child = 2 * parent + 1, child < heap.count {
            if child + 1 < heap.count, heap[child + 1].serial < heap[child].serial { child += 1 }
            guard heap[child].serial < heap[parent].serial else { break }
            heap.swapAt(child, parent)
            parent = child
        }
        // The memory of a long queue goes when it is empty.
        if !heap.isEmpty || heap.capacity <= 64 { levels[level] = heap }
        (count, byteCount) = (count - 1, byteCount - top.message.body.count)
        return top
    }
}
