// The storage interface of a queue leader, implemented by `LogStore` (topic-backed) and `MemoryStore` (temporary
// queues). Each message is ready, acquired (delivered or being dead-lettered), or finished.

import Basics
import Bytes
import Environment
import Records
import ShareGroups

/// The result of looking for a message.
enum MessageLookup {
    case found(QueuedMessage)
    case none
    /// Not available yet. The store wakes the queue when it is.
    case pending
}

/// Owner: the queue loop.
protocol QueueStore: AnyObject {
    /// Starts loading if needed and returns whether the store is ready. Until then only `append` may be called.
    func open() -> Bool
    /// Whether leadership was lost or the store must be reloaded.
    var hasEnded: Bool { get }
    /// Whether delivery is safe, because no other broker can be the leader.
    func mayDeliver() -> Bool
    /// Tracks which messages the next leader must mark as redelivered. Nil for a temporary queue, and while the log is
    /// empty.
    var reservation: DeliveryReservation? { get }
    /// When reads of the next message began to fail.
    var unreadableSince: Instant? { get }
    var readyCount: Int { get }
    /// Total body bytes of the ready messages, or nil while unknown.
    func readyByteCount() -> Int?
    /// The limit on acquired messages across all consumers.
    var maxAcquired: Int { get }
    /// The ID of the next message to become ready.
    var end: Int64 { get }

    func append(_ batch: ByteSlice, completion: @escaping (QueueAppendResult) -> Void)
    /// The next message to deliver.
    func first() -> MessageLookup
    func acquiredMessage(_ id: Int64) -> MessageLookup
    /// Returns false if the message is not ready.
    func acquire(_ ref: MessageRef) -> Bool
    /// How many times an acquired message has been delivered.
    func deliveryCount(_ id: Int64) -> Int
    /// Makes acquired messages ready again. The delivery is counted only if `wereSent`.
    func release(_ refs: [MessageRef], wereSent: Bool)
    /// Removes acquired messages. `reason` is set if they are discarded instead of acknowledged.
    func finish(_ ids: [Int64], reason: DeadLetter.Reason?)
    /// Removes all ready messages.
    func purge()
    /// Called when the queue has finished its pending work.
    func finishIteration()
    /// Persists all changes so far.
    func persist(completion: @escaping (Result<Void, ShareResult>) -> Void)
    func close()
}

/// A priority queue of message IDs: highest priority level first, then lowest ID.
struct ReadyIndex {
    /// Nonempty binary heaps in ascending level order.
    private var heaps: [(level: Int, ids: Heap<Int64>)] = []

    var first: Int64? { heaps.last?.ids.min }

    mutating func insert(_ id: Int64, level: Int) {
        let index = heaps.firstIndex { $0.level >= level } ?? heaps.count
        if index == heaps.count || heaps[index].level != level { heaps.insert((level, Heap()), at: index) }
        heaps[index].ids.insert(id)
    }

    /// Pops IDs from each level's heap until the top one is ready.
    mutating func removeStale(isReady: (Int64) -> Bool) {
        for index in heaps.indices {
            while let top = heaps[index].ids.min, !isReady(top) { heaps[index].ids.minPop() }
        }
        heaps.removeAll { $0.ids.count == 0 }
    }
}

/// Decodes the records of a batch that a broker built.
func records(of batch: ByteSlice) -> [Record] {
    guard let batch = RecordBatch(batch), var reader = try? RecordReader(batch, maxDecompressedBytes: batch.bytes.count)
    else {
        return []
    }
    var found: [Record] = []
    while let record = try? reader.next() { found.append(record) }
    return found
}

extension QueueDefinition {
    func countAppend(_ batch: ByteSlice, result: QueueAppendResult, at now: Instant) {
        if case .stored = result {
            traffic(at: now).published.add(Int(RecordBatch(batch)?.header.recordCount ?? 0), at: now)
        }
    }
}
