// The deduplication IDs that one partition keeps in memory, both committed and in open transactions. The table grows as
// far as `DeduplicationMemory` allows, and then forgets its oldest IDs.
//
// One thread at a time adds IDs, but any thread may shrink the table to make space for another partition.

package import Basics
import Environment
import Synchronization

package final class DeduplicationTable: Sendable {
    private static let maxCount = 1_000_000
    /// The capacity that is granted even if the budget is spent.
    private static let minCapacity = 64
    private static let bytesPerId = 32
    private static let bytesPerOpenId = 96

    package enum IdStatus: Hashable, Sendable {
        case new
        case seen
        /// The ID is in this producer's open transaction.
        case open(Int64)
    }

    private struct State {
        var ids = RecentIds(maxCount: DeduplicationTable.minCapacity)
        /// The number of IDs that memory is reserved for; a power of two.
        var capacity = DeduplicationTable.minCapacity
        var producerByOpenId: [SipHash.Digest: Int64] = [:]
        var openIdsByProducer: [Int64: [SipHash.Digest]] = [:]
        /// The number of IDs in open transactions that memory is reserved for.
        var openCapacity = 0
        /// Spaces out the requests for memory after a refusal, because each one inspects all tables.
        var evictionsUntilRetry = 0
        var unreportedCount = 0
    }

    let topic: String
    /// In milliseconds.
    let window: Int64
    /// When the last forgotten ID would have expired, in milliseconds since 1970.
    let incompleteUntil = Atomic<Int64>(0)
    private let memory: DeduplicationMemory
    private let onForget: @Sendable (Int) -> Void
    private let state = Mutex(State())

    /// `onForget` receives the number of IDs that were forgotten within the window. It may run on any thread.
    package init(topic: String, window: Int64, memory: DeduplicationMemory, onForget: @escaping @Sendable (Int) -> Void)
    {
        self.topic = topic
        self.window = window
        self.memory = memory
        self.onForget = onForget
        memory.budget.reserve(Self.minCapacity * Self.bytesPerId, for: .deduplication)
        memory.register(self)
    }

    deinit {
        memory.budget.release(evictableBytes, for: .deduplication)
        releaseOpenIds(state.withLock { $0.openCapacity })
    }

    /// Excludes open transactions.
    var evictableBytes: Int { state.withLock { $0.capacity * Self.bytesPerId } }
    /// An upper bound on the number of committed IDs that the table can ever hold.
    var maxIdCount: Int { min(Self.maxCount, max(Self.minCapacity, memory.maxBytes / Self.bytesPerId)) }

    package func find(_ digest: SipHash.Digest, at now: Timestamp) -> IdStatus {
        state.withLock { state in
            if let producer = state.producerByOpenId[digest] { return .open(producer) }
            return state.ids.time(of: digest).map { $0 > windowStart(at: now) } ?? false ? .seen : .new
        }
    }

    func windowStart(at now: Timestamp) -> Timestamp { Timestamp(milliseconds: now.milliseconds - window) }

    // MARK: Adding

    package func add(_ digest: SipHash.Digest, arrival: Timestamp, now: Timestamp) {
        guard arrival > windowStart(at: now) else { return }
        growIfFull(at: now)
        state.withLock { state in
            let oldest = state.ids.oldestTime
            if state.ids.add(digest, at: arrival), let oldest { countForgotten(arrival: oldest, in: &state) }
        }
    }

    /// A table of the maximum size never fills, because `maxCount` is below its capacity.
    private func growIfFull(at now: Timestamp) {
        guard
            let capacity = state.withLock({
                $0.ids.count == $0.capacity && $0.evictionsUntilRetry <= 0 ? $0.capacity : nil
            }),
            tryReserve(capacity * Self.bytesPerId, at: now)
        else { return }
        state.withLock { state in
            // Another thread may have shrunk the table meanwhile.
            memory.budget.release((capacity - state.capacity) * Self.bytesPerId, for: .deduplication)
            state.capacity *= 2
            state.ids.setMaxCount(min(state.capacity, Self.maxCount))
        }
    }

    private func tryReserve(_ bytes: Int, at now: Timestamp) -> Bool {
        if memory.tryReserve(bytes, at: now) { return true }
        state.withLock { $0.evictionsUntilRetry = max(Self.minCapacity, $0.capacity / 8) }
        return false
    }

    // MARK: Transactions

    package func addOpen(_ digest: SipHash.Digest, producer: Int64, now: Timestamp) {
        growOpenIdsIfFull(at: now)
        state.withLock { state in
            guard state.producerByOpenId.count < state.openCapacity else {
                return countForgotten(arrival: now, in: &state)
            }
            guard state.producerByOpenId.updateValue(producer, forKey: digest) != producer else { return }
            state.openIdsByProducer[producer, default: []].append(digest)
        }
    }

    /// Open transactions get at most half of the memory, because other partitions cannot reclaim it.
    private func growOpenIdsIfFull(at now: Timestamp) {
        let (count, capacity, mayRetry) = state.withLock {
            ($0.producerByOpenId.count, $0.openCapacity, $0.evictionsUntilRetry <= 0)
        }
        guard count == capacity, capacity < Self.maxCount else { return }
        let added = max(capacity, Self.minCapacity)
        let bytes = added * Self.bytesPerOpenId
        if capacity == 0 {
            memory.budget.reserve(bytes, for: .deduplication)
        } else {
            guard mayRetry, memory.transactionBytes.load(ordering: .relaxed) + bytes <= memory.maxBytes / 2,
                tryReserve(bytes, at: now)
            else { return }
        }
        memory.transactionBytes.add(bytes, ordering: .relaxed)
        state.withLock { state in
            state.openCapacity += added
            state.evictionsUntilRetry = 0
        }
    }

    /// `commitTime` is nil if the transaction was aborted.
    package func endTransaction(of producer: Int64, commitTime: Timestamp?, now: Timestamp) {
        let digests = state.withLock { state in
            let digests = state.openIdsByProducer.removeValue(forKey: producer) ?? []
            for digest in digests { state.producerByOpenId[digest] = nil }
            if state.producerByOpenId.isEmpty {
                // A dictionary keeps its storage when entries are removed.
                state.producerByOpenId = [:]
                releaseOpenIds(exchange(&state.openCapacity, with: 0))
            }
            return digests
        }
        guard let commitTime else { return }
        for digest in digests { add(digest, arrival: commitTime, now: now) }
    }

    private func releaseOpenIds(_ count: Int) {
        memory.budget.release(count * Self.bytesPerOpenId, for: .deduplication)
        memory.transactionBytes.subtract(count * Self.bytesPerOpenId, ordering: .relaxed)
    }

    // MARK: Removing

    /// Removes the IDs that have left the window, and releases unused capacity.
    func expire(at now: Timestamp) {
        state.withLock { state in
            state.ids.expire(through: windowStart(at: now))
            var capacity = state.capacity
            while capacity > Self.minCapacity, state.ids.count <= capacity / 4 { capacity /= 2 }
            guard capacity < state.capacity else { return }
            shrink(&state, to: capacity)
            state.evictionsUntilRetry = 0
        }
    }

    func halve(at now: Timestamp) {
        state.withLock { state in
            state.ids.expire(through: windowStart(at: now))
            shrink(&state, to: max(Self.minCapacity, state.capacity / 2))
        }
        reportForgotten()
    }

    private func shrink(_ state: inout State, to capacity: Int) {
        while state.ids.count > capacity, let oldest = state.ids.oldestTime {
            state.ids.removeFirst()
            countForgotten(arrival: oldest, in: &state)
        }
        state.ids.setMaxCount(capacity)
        memory.budget.release((state.capacity - capacity) * Self.bytesPerId, for: .deduplication)
        state.capacity = capacity
    }

    private func countForgotten(arrival: Timestamp, in state: inout State) {
        state.unreportedCount += 1
        state.evictionsUntilRetry -= 1
        let start = max(0, arrival.milliseconds)
        incompleteUntil.max(start + min(window, .max - start), ordering: .relaxed)
    }

    func reportForgotten() {
        let count = state.withLock { exchange(&$0.unreportedCount, with: 0) }
        if count > 0 { onForget(count) }
    }
}
