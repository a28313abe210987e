// Accounts for one kind of message that is kept in memory, such as those of all temporary queues. Each kind has its own
// limit, so that one cannot block the users of another, and all count against the node's memory budget.

package import Environment

package final class MessageMemory {
    private static let minHeadroom = 16 << 20

    private let configuredMax: Int?
    private let budget: MemoryBudget
    /// In bytes.
    var used = 0 {
        didSet { budget.reserve(used - oldValue, for: .temporaryMessages) }
    }

    /// Without `max`, the limit is this use's share of the budget.
    package init(max: Int?, budget: MemoryBudget) {
        configuredMax = max
        self.budget = budget
    }

    var max: Int { configuredMax ?? budget.limit(of: .temporaryMessages) }

    /// A quarter of the limit is available even if other uses have spent the budget.
    var isExceeded: Bool { used > max || used > max / 4 && !budget.allows(1, for: .temporaryMessages) }

    /// Whether the headroom for messages that were accepted before `isExceeded` took effect is used up too.
    var isExhausted: Bool { used - max > max / 2 + MessageMemory.minHeadroom }
}
