// Keeps the producer state of all logs of a node within its share of the memory budget.
//
// An append is never refused, because a follower must accept whatever its leader wrote. When the share is exceeded, the
// thread pool evicts the longest-idle producers (`ProducerEviction`) until an eighth of the share is free. If the pool
// falls behind by a quarter of the share, the appending thread evicts them itself. Each replica evicts on its own.
//
// Lock order: `members`, then one log's `writer`.

package import Basics
package import Environment
import Synchronization

/// Thread-safe.
package final class ProducerMemory: Sendable {
    /// A producer that has been idle for this long is not expected to retry. Kafka's Java client gives up after two
    /// minutes by default, and librdkafka after five.
    private static let retryWindow = Duration.seconds(300)
    private static let minShareBytes = 64 << 10

    let budget: MemoryBudget
    /// The number of logs that are being loaded, and the bytes of their producer state (`ProducerReplayLimit`).
    let loadingCount = Atomic(0)
    let loadingBytes = Atomic(0)
    private let pool: any Pool
    private let onEviction: @Sendable (Int) -> Void
    /// In order of registration. Locked for the duration of an eviction.
    private let members = Mutex<[PartitionLog.Writer]>([])
    private let isEvictionScheduled = Atomic(false)
    /// The usage that open transactions kept the last eviction from lowering, or 0. It prevents an eviction attempt at
    /// every append.
    private let pinnedBytes = Atomic(0)
    private let evicted = Atomic(0)
    /// The last append of the most recent producer that was evicted.
    private let newestEvicted = Mutex<Instant?>(nil)

    /// `onEviction` receives the number of evicted producers, on any thread.
    package init(_ budget: MemoryBudget, pool: any Pool, onEviction: @escaping @Sendable (Int) -> Void) {
        self.budget = budget
        self.pool = pool
        self.onEviction = onEviction
    }

    package var maxBytes: Int { max(budget.limit(of: .producers), ProducerMemory.minShareBytes) }
    var usedBytes: Int { budget.usedBytes(of: .producers) }
    /// The number of evictions since startup. A producer counts once for each log.
    package var evictedCount: Int { evicted.load(ordering: .relaxed) }

    /// How much longer an evicted producer may still retry a batch, which would then be stored again.
    package func incompleteTime(at now: Instant) -> Duration {
        newestEvicted.withLock { $0 }.map { max(.zero, ProducerMemory.retryWindow - (now - $0)) } ?? .zero
    }

    /// Charges the producer state of a loaded log to the budget for as long as the log exists. May block.
    package func register(_ log: PartitionLog) {
        // A running eviction would make up for this log's charge at the expense of the logs that it knows.
        members.withLock { members in
            if members.count % 256 == 0 { members.removeAll { $0.withLock { $0.producerCharge == nil } } }
            members.append(log.writer)
            log.writer.withLock { writer in
                writer.producerCharge = ProducerCharge(self)
                writer.chargeProducers()
            }
            // During startup, the pool is busy loading logs.
            evict(from: members)
        }
    }

    /// The usage above which producers are evicted.
    private var threshold: Int { max(maxBytes, pinnedBytes.load(ordering: .relaxed) + maxBytes / 16) }

    fileprivate func charge(_ bytes: Int) {
        budget.reserve(bytes, for: .producers)
        if bytes < 0 { pinnedBytes.min(usedBytes, ordering: .relaxed) }
    }

    /// Starts an eviction if the share is exceeded. The caller must not hold a log's `writer` lock.
    func enforceLimit() {
        let excess = usedBytes - threshold
        guard excess > 0 else { return }
        if excess > maxBytes / 4 {
            _ = members.withLockIfAvailable { evict(from: $0) }
            return
        }
        guard !isEvictionScheduled.exchange(true, ordering: .relaxed) else { return }
        pool.run { [self] in
            members.withLock { members in
                isEvictionScheduled.store(false, ordering: .relaxed)
                evict(from: members)
            }
        }
    }

    private func evict(from logs: [PartitionLog.Writer]) {
        guard usedBytes > threshold else { return }
        // The selection is an estimate, and appends continue meanwhile, so one round may not be enough.
        for _ in 0..<3 where usedBytes > maxBytes / 16 * 15 {
            let excess = usedBytes - maxBytes / 8 * 7
            let states = logs.map { $0.withLock { $0.producers } }
            guard let eviction = ProducerEviction(freeing: excess, from: consume states) else {
                return pinnedBytes.store(usedBytes, ordering: .relaxed)
            }
            pinnedBytes.store(0, ordering: .relaxed)
            var count = 0
            for (log, ids) in zip(logs, eviction.ids) { count += log.evictProducers(ids, upTo: eviction.cutoff) }
            recordEviction(of: count, upTo: eviction.cutoff)
        }
    }

    func recordEviction(of count: Int, upTo cutoff: ProducerRecency) {
        guard count > 0 else { return }
        evicted.add(count, ordering: .relaxed)
        if let instant = cutoff.instant { newestEvicted.withLock { $0 = max($0 ?? instant, instant) } }
        onEviction(count)
    }
}

/// One log's part of the share, which is released with the log.
final class ProducerCharge: Sendable {
    let memory: ProducerMemory
    private let bytes = Atomic(0)

    fileprivate init(_ memory: ProducerMemory) { self.memory = memory }

    deinit { update(to: 0) }

    /// Returns whether the charge has grown. Calls must not overlap.
    @discardableResult
    func update(to newBytes: Int) -> Bool {
        let change = newBytes - bytes.load(ordering: .relaxed)
        guard change != 0 else { return false }
        bytes.store(newBytes, ordering: .relaxed)
        memory.charge(change)
        return change > 0
    }
}
