// Divides the deduplication share of the node's memory budget among the partitions that the node leads.
//
// A partition's table doubles while the budget has space. After that, expired IDs are removed from all tables, and then
// the largest table gives up its older half to a smaller one. Busy partitions thus end up within a factor of two of
// each other, and cannot displace the IDs of a quiet partition.
//
// Lock order: `lastSweep`, then `members` or one table.

package import Basics
package import Environment
import Synchronization

/// Thread-safe.
package final class DeduplicationMemory: Sendable {
    private struct Member {
        weak var table: DeduplicationTable?
    }

    private static let sweepIntervalMs: Int64 = 1000

    let budget: MemoryBudget
    /// The bytes reserved for IDs in open transactions, in all tables.
    let transactionBytes = Atomic(0)
    /// In order of creation.
    private let members = Mutex<[Member]>([])
    /// When expired IDs were last removed from all tables. The lock also serializes `tryReserve`.
    private let lastSweep = Mutex(Timestamp.none)

    package init(_ budget: MemoryBudget) { self.budget = budget }

    var maxBytes: Int { budget.limit(of: .deduplication) }
    private var tables: [DeduplicationTable] { members.withLock { $0.compactMap(\.table) } }

    func register(_ table: DeduplicationTable) {
        members.withLock { members in
            if members.count % 256 == 0 { members.removeAll { $0.table == nil } }
            members.append(Member(table: table))
        }
    }

    /// For each topic that has forgotten IDs early, how much longer their duplicates can be missed. Sorted by topic.
    package func incompleteTopics(at now: Timestamp) -> [(topic: String, remaining: Duration)] {
        let incomplete = tables.map { ($0.topic, $0.incompleteUntil.load(ordering: .relaxed) - now.milliseconds) }
        return Dictionary(incomplete.filter { $0.1 > 0 }, uniquingKeysWith: max).sorted { $0.key < $1.key }
            .map { ($0.key, .milliseconds($0.value)) }
    }

    /// Reserves the `bytes` that a table needs to double. The caller must not hold a table's lock.
    func tryReserve(_ bytes: Int, at now: Timestamp) -> Bool {
        lastSweep.withLock { lastSweep in
            if !fits(bytes), abs(now.milliseconds - lastSweep.milliseconds) >= DeduplicationMemory.sweepIntervalMs {
                lastSweep = now
                for table in tables { table.expire(at: now) }
            }
            if !fits(bytes) {
                guard let largest = tables.max(by: { $0.evictableBytes < $1.evictableBytes }),
                    largest.evictableBytes >= 4 * bytes
                else { return false }
                largest.halve(at: now)
            }
            budget.reserve(bytes, for: .deduplication)
            return true
        }
    }

    /// Half of the share is guaranteed: other uses can wait out a burst, but a forgotten ID is lost.
    private func fits(_ bytes: Int) -> Bool {
        let needed = budget.usedBytes(of: .deduplication) + bytes
        return needed <= maxBytes / 2 || (needed <= maxBytes && budget.allows(bytes, for: .deduplication))
    }
}
