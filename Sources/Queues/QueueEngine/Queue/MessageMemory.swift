// Accounts for one kind of message that is kept in memory, such as those of all temporary queues. Each kind has its own
// limit, so that one cannot block the users of another, and all count against the node's memory budget.

package import Environment
import Synchronization

/// Thread-safe.
package final class MessageMemory: Sendable {
    private static let minHeadroom = 16 << 20

    private let configuredMax: Int?
    private let budget: MemoryBudget
    private let usedBytes = Atomic(0)

    /// Without `max`, the limit is this use's share of the budget.
    package init(max: Int?, budget: MemoryBudget) {
        configuredMax = max
        self.budget = budget
    }

    /// In bytes.
    package var used: Int { usedBytes.load(ordering: .relaxed) }

    /// A negative count releases memory.
    package func add(_ byteCount: Int) {
        guard byteCount != 0 else { return }
        usedBytes.add(byteCount, ordering: .relaxed)
        budget.reserve(byteCount, for: .temporaryMessages)
    }

    package var max: Int { configuredMax ?? budget.limit(of: .temporaryMessages) }

    /// A quarter of the limit is available even if other uses have spent the budget.
    package var isExceeded: Bool { used > max || used > max / 4 && !budget.allows(1, for: .temporaryMessages) }

    /// From here on, every temporary queue with messages blocks its publishers.
    var isFarExceeded: Bool { used - max > max / 4 }

    /// Whether the headroom for messages that were accepted before `isExceeded` took effect is used up too.
    var isExhausted: Bool { used - max > max / 2 + MessageMemory.minHeadroom }
}
