// The storage interface of a queue leader, implemented by `LogStore` (topic-backed) and `MemoryStore` (temporary
// queues). Each message is withheld (in an open transaction), ready, acquired (delivered or being dead-lettered), or
// finished.

import Basics
import Bytes
import Environment
import Records
package import Selectors
package import ShareGroups
package import Transactions

/// The result of looking for a message.
package enum MessageLookup {
    case found(QueuedMessage)
    case none
    /// Not available yet. The store wakes the queue when it is.
    case pending
}

/// Owner: the queue's event loop.
package protocol QueueStore: AnyObject {
    /// Whether messages and delivery state outlive this leader.
    var isDurable: Bool { get }
    /// Starts loading if needed and returns whether the store is ready. It wakes the queue when it is.
    func open() -> Bool
    /// Whether delivery is safe, because no other broker can be the leader.
    func mayDeliver() -> Bool
    /// The limit that keeps the store from accepting or ordering messages.
    var reachedLimit: QueueLimit? { get }
    var shareConsumers: ShareConsumers { get }
    /// Enters the queue's consumers in the choice of the single active consumer, in which share consumers take part too,
    /// or withdraws them. Returns whether they have been chosen.
    func competeForSingleActive(_ isCompeting: Bool) -> Bool
    /// Whether the limits of the queue's topic would admit these messages now.
    func admits(_ demand: QueueDemand) -> Bool
    /// Whether the queue's disk would take these messages now.
    func hasSpace(for demand: QueueDemand) -> Bool
    /// See `DeadLetterTurn`.
    func admitsDeadLetter(isRetry: Bool) -> Bool
    var readyCount: Int { get }
    /// See `QueueCursor.isCounting`.
    var isCounting: Bool { get }
    /// Whether more than `limit` messages are certainly ready. `readyCount` can briefly include empty offsets.
    func hasMoreReady(than limit: Int) -> Bool
    /// Total body bytes of the messages that are ready or in retry backoff, or nil while unknown. Only a result
    /// up to `threshold` may be too high.
    func byteCount(includingWithheld: Bool, exactAbove threshold: Int) -> Int?
    /// The limit on acquired messages across all consumers.
    var maxAcquired: Int { get }
    /// The ID of the next message to arrive. A batch can be below it before its append completes.
    var end: Int64 { get }
    /// An upper bound on the confirmed messages beyond `end`, which the store has not been able to read yet.
    var unscannedCount: Int { get }
    /// Whether the store will soon reach those messages. It then wakes the queue.
    var isCatchingUp: Bool { get }
    /// The number of messages in open transactions.
    var withheldCount: Int { get }
    /// Returns the lowest ID of the withheld messages that have become ready since the last call.
    func takeFirstCommitted() -> Int64?

    /// The next message to deliver.
    func first() -> MessageLookup
    /// The ID that `first` would read. Nil if there is none, or it is not known yet.
    func firstId() -> Int64?
    /// Offers the ready messages after `head`, which `first` has just returned, until `accepts` returns false. Their IDs
    /// are consecutive. It may stop at any message. `accepts` must refuse another priority level than that of `head`.
    func readSuccessors(of head: QueuedMessage, while accepts: (QueuedMessage) -> Bool)
    func acquiredMessage(_ id: Int64) -> MessageLookup
    func isReady(_ id: Int64) -> Bool
    /// Acquires messages that Kafka consumers or topic limits have discarded, for the dead-letter exchange.
    func acquireDiscarded(max count: Int) -> (ids: [Int64], reason: DeadLetter.Reason)?
    /// Returns false if the first message is not ready. The others must come from `readSuccessors`.
    func acquire(_ refs: MessageRefs) -> Bool
    /// How many times an acquired message has been delivered.
    func deliveryCount(_ id: Int64) -> Int
    /// Makes acquired messages ready again. The delivery is counted only if `wereSent`.
    func release(_ refs: [MessageRef], wereSent: Bool)
    /// Removes acquired messages. `reason` is set if they are discarded instead of acknowledged.
    func finish(_ ids: IdList, reason: DeadLetter.Reason?)
    /// Removes the waiting messages in `ids`, visiting at most `limit` entries. Returns the ID at which to continue, or
    /// nil if none is left.
    func purge(_ ids: Range<Int64>, limit: Int) -> Int64?
    /// Suspends the dropping of messages for the topic's own limits, or resumes it.
    func spareFromTopicLimits(_ isSparing: Bool)
    /// Called when the queue has finished its pending work.
    func finishIteration()
    func close()

    // MARK: Atomic commits

    /// See `QueueCursor.preparedCommits`.
    var preparedCommits: PreparedCommits { get }
    func setPreparedCommit(_ commit: PreparedCommit?, for id: CommitId)
    var maxPreparedBytes: Int { get }
    /// See `QueueCursor.acceptedCommits`.
    var acceptedCommits: AcceptedCommits { get set }

    // MARK: Selectors and browsers

    func state(of id: Int64) -> QueueRecordState
    /// An unfinished message below `end`, with the number of deliveries before its current or next one.
    func message(_ id: Int64) -> MessageLookup
    /// Tests a message that `message` has just returned, and deducts the evaluation's work from `allowance`.
    func matches(_ entry: QueuedMessage, selector: Selector, allowance: inout Int) -> Bool
    /// Passes the ID and priority of each unfinished message that matches to `found`, and advances `next`. Stops at
    /// `end`, when `found` returns false, or when the allowance (see `scanCost`) is spent. Returns false if it stopped
    /// for a read instead, after which it wakes the queue.
    func scan(
        _ next: inout Int64, upTo end: Int64, for selector: Selector?, allowance: inout Int,
        found: (_ id: Int64, _ priority: Int?) -> Bool
    ) -> Bool
    /// Whether the stored state has space for another out-of-order delivery. If not, `firstId` is the oldest message.
    var hasRunCapacity: Bool { get }

    // MARK: The `redelivered` flag after a failover; see `DeliveryReservation`

    /// Returns whether the stored delivery bounds cover the message. If not, wakes the queue when they do.
    func reserveDelivery(of ref: MessageRef) -> Bool
    func recordDelivery(of refs: MessageRefs)
    var hasReservation: Bool { get }
    func releaseReservation()
    func adopt(_ handover: DeliveryBounds)
}

/// The defaults for a store that has all its messages in memory, and no other readers.
extension QueueStore {
    package func open() -> Bool { true }
    package func mayDeliver() -> Bool { true }
    package var shareConsumers: ShareConsumers { ShareConsumers() }
    package func competeForSingleActive(_ isCompeting: Bool) -> Bool { isCompeting }
    package func admits(_ demand: QueueDemand) -> Bool { true }
    package func hasSpace(for demand: QueueDemand) -> Bool { true }
    package func admitsDeadLetter(isRetry: Bool) -> Bool { true }
    package var isCounting: Bool { false }
    package func hasMoreReady(than limit: Int) -> Bool { readyCount > limit }
    package var maxAcquired: Int { .max }
    package var unscannedCount: Int { 0 }
    package var isCatchingUp: Bool { false }
    package var withheldCount: Int { 0 }
    package func takeFirstCommitted() -> Int64? { nil }
    package func acquireDiscarded(max count: Int) -> (ids: [Int64], reason: DeadLetter.Reason)? { nil }
    package func spareFromTopicLimits(_ isSparing: Bool) {}
    package func finishIteration() {}
    package var preparedCommits: PreparedCommits { PreparedCommits() }
    package func setPreparedCommit(_ commit: PreparedCommit?, for id: CommitId) {
        precondition(commit == nil, "this store cannot prepare commits")
    }
    package var maxPreparedBytes: Int { 0 }
    package var acceptedCommits: AcceptedCommits {
        get { AcceptedCommits() }
        set { preconditionFailure("this store has no single-write commits") }
    }
    package var hasRunCapacity: Bool { true }
    package func reserveDelivery(of ref: MessageRef) -> Bool { true }
    package func recordDelivery(of refs: MessageRefs) {}
    package var hasReservation: Bool { false }
    package func releaseReservation() {}
    package func adopt(_ handover: DeliveryBounds) {}
}

extension QueueRecordState {
    /// Whether the message is ready, waiting for a retry, or unacked.
    var isInQueue: Bool {
        switch self {
        case .ready, .retrying, .acquired, .acquiredByShareConsumer: true
        case .withheld, .finished: false
        }
    }
}

/// A priority queue of message IDs: highest priority level first, then lowest ID.
struct ReadyIndex {
    /// Nonempty binary heaps in ascending level order.
    private var heaps: [(level: Int, ids: Heap<Int64>)] = []

    /// Includes the spare capacity of the heaps.
    var memoryBytes: Int { heaps.reduce(0) { $0 + 12 * $1.ids.count } }
    var first: Int64? { heaps.last?.ids.min }

    mutating func insert(_ id: Int64, level: Int) {
        let index = heaps.firstIndex { $0.level >= level } ?? heaps.count
        if index == heaps.count || heaps[index].level != level { heaps.insert((level, Heap()), at: index) }
        heaps[index].ids.insert(id)
    }

    /// Rebuilds the heaps if most of their IDs are stale. That happens when selectors take the messages behind one that
    /// stays, because `removeStale` reaches only the top.
    mutating func compact(readyCount: Int, isReady: (Int64) -> Bool) {
        guard heaps.reduce(0, { $0 + $1.ids.count }) > 2 * readyCount + 10_000 else { return }
        for (level, ids) in exchange(&heaps, with: []) {
            for id in Set(ids.elements.filter(isReady)) { insert(id, level: level) }
        }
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
func records(of bytes: ByteSlice) throws -> [Record] {
    guard let batch = RecordBatch(bytes) else { throw MalformedPeerMessage() }
    var reader = try RecordReader(batch, maxDecompressedBytes: bytes.count)
    var found: [Record] = []
    while let record = try reader.next() { found.append(record) }
    return found
}

extension QueueTraffic {
    func countAppend(_ batch: ByteSlice, result: QueueAppendResult, at now: Instant) {
        if case .stored = result {
            lastUse = now
            published.add(Int(RecordBatch(batch)?.header.recordCount ?? 0), at: now)
        }
    }
}
