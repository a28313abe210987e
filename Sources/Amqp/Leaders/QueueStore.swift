// Where the leader of a queue has its messages. Each one is ready, or held, or done.

import Basics
import Bytes
import Environment
import Records

/// The result of looking for a message.
enum Lookup {
    case found(QueuedMessage)
    case none
    /// The store needs time. It has the queue work again when it can say more.
    case later
}

/// Owner: the loop of the queues.
protocol QueueStore: AnyObject {
    /// Does what it can to be ready, and returns whether it is. Until then only `append` may be called.
    func open() -> Bool
    /// This broker leads the queue no more, or must load it anew.
    var hasEnded: Bool { get }
    /// Whether messages may leave: no other broker can lead the queue.
    func mayDeliver() -> Bool
    /// Nil for a temporary queue, and while the log is empty.
    var reservation: DeliveryReservation? { get }
    /// When reads of the next message began to fail.
    var unreadableSince: Instant? { get }
    var readyCount: Int { get }
    /// The sum of their bodies. Nil while it is not known.
    func readyByteCount() -> Int?
    /// Messages that consumers may hold together.
    var heldMax: Int { get }
    /// The id of the next message that will be ready.
    var end: Int64 { get }

    func append(_ batch: ByteSlice, then: @escaping (AppendVerdict) -> Void)
    /// The ready message that leaves next.
    func first() -> Lookup
    /// A message that is held.
    func held(_ id: Int64) -> Lookup
    /// Returns false if the message is not ready.
    func hold(_ mark: MessageMark) -> Bool
    /// How often a held message was delivered.
    func deliveryCount(_ id: Int64) -> Int
    func release(_ marks: [MessageMark], wereSent: Bool)
    /// Held messages are done, or given up for a reason.
    func finish(_ ids: [Int64], _ reason: DeadLetter.Reason?)
    /// All ready messages are done.
    func purge()
    /// The queue has done what it could for now.
    func rest()
    /// `then` learns whether all changes so far outlive this broker.
    func store(then: @escaping (Bool) -> Void)
    func close()
}

/// Ids of messages: the highest level first, and within one the lowest.
struct ReadyIndex {
    /// Binary heaps, none of them empty, by rising levels.
    private var heaps: [(level: Int, ids: [Int64])] = []

    var first: Int64? { heaps.last?.ids[0] }

    mutating func insert(_ id: Int64, level: Int) {
        let index = heaps.firstIndex { $0.level >= level } ?? heaps.count
        if index == heaps.count || heaps[index].level != level { heaps.insert((level, []), at: index) }
        heaps[index].ids.append(id)
        var child = heaps[index].ids.count - 1
        while child > 0, case let parent = (child - 1) / 2, id < heaps[index].ids[parent] {
            heaps[index].ids.swapAt(child, parent)
            child = parent
        }
    }

    /// Removes ids from the top of each level until one is ready.
    mutating func tidy(isReady: (Int64) -> Bool) {
        for index in heaps.indices {
            while let top = heaps[index].ids.first, !isReady(top) { ReadyIndex.removeTop(&heaps[index].ids) }
        }
        heaps.removeAll(where: \.ids.isEmpty)
    }

    private static func removeTop(_ heap: inout [Int64]) {
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
        var parent = 0
        while case var child = 2 * parent + 1, child < heap.count {
            if child + 1 < heap.count, heap[child + 1] < heap[child] { child += 1 }
            guard heap[child] < heap[parent] else { break }
            heap.swapAt(child, parent)
            parent = child
        }
    }
}

/// The records of a batch that a broker has built.
func records(of batch: ByteSlice) -> [Record] {
    guard let batch = RecordBatch(batch), var reader = try? RecordReader(batch, expansionLimit: batch.bytes.count) else {
        return []
    }
    var found: [Record] = []
    while let record = try? reader.next() { found.append(record) }
    return found
}

extension QueueDefinition {
    func countAppend(_ batch: ByteSlice, _ verdict: AppendVerdict, at now: Instant) {
        if case .stored = verdict { traffic(at: now).published.add(Int(RecordBatch(batch)?.header.recordCount ?? 0), at: now) }
    }
}
