// The part of the node's memory budget that one management request or response holds.

import Environment
import Synchronization

/// Returns its bytes to the budget when the last reference is released. Thread-safe.
package final class ManagementMemory: Sendable {
    /// Requests up to this size are never delayed or refused, so that health checks, autoscalers and the deletion of a
    /// queue work when the budget is spent. The limit on concurrent requests bounds their total.
    static let smallBytes = 64 << 10

    private let budget: MemoryBudget
    private let reserved = Atomic(0)

    init(_ budget: MemoryBudget, byteCount: Int = 0) {
        self.budget = budget
        resize(to: byteCount)
    }

    deinit { budget.release(byteCount, for: .management) }

    var byteCount: Int { reserved.load(ordering: .relaxed) }

    /// Always succeeds. `ManagementScheduler` decides when a request may grow.
    func resize(to byteCount: Int) {
        budget.reserve(byteCount, for: .management)
        budget.release(reserved.exchange(byteCount, ordering: .relaxed), for: .management)
    }
}
