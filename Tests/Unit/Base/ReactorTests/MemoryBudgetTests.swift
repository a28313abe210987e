// Tests the memory budget's limits, alone and with concurrent reservations.

import Environment
import Reactor
import Testing

@Suite struct MemoryBudgetTests {
    private let budget = MemoryBudget(limit: 6400)

    @Test func `concurrent reservations exceed a share by at most one per thread`() {
        let pool = ThreadPool(name: "test", maxThreads: 3)
        defer { pool.stop() }
        pool.forEach(4) { [budget] _ in
            for _ in 0..<10_000 where budget.tryReserve(10, for: .publishes) { budget.release(10, for: .publishes) }
            while budget.tryReserve(10, for: .unacked) {}
        }
        #expect(budget.usedBytes(of: .publishes) == 0)
        #expect((3200..<3240).contains(budget.usedBytes(of: .unacked)))
    }

    @Test func `memory that clients hold leaves a quarter to the other uses`() {
        budget.reserve(200, for: .deliveries)
        budget.reserve(10_000, for: .unacked)
        #expect(!budget.allows(1, for: .deliveries))
        budget.reserve(1599, for: .management)
        #expect(budget.tryReserve(200, for: .publishes))
        #expect(!budget.allows(1, for: .publishes))
    }

    @Test func `one rewrite runs while queues have spent the budget`() {
        budget.reserve(6400, for: .appends)
        #expect(budget.tryReserve(1000, for: .rewrites))
        #expect(!budget.allows(1000, for: .rewrites))
    }

    @Test func `a dead letter does not wait for the read that it replaces`() {
        budget.reserve(6400, for: .reads)
        #expect(budget.allows(200, for: .deadLetters))
        #expect(!budget.allows(200, for: .publishes))
    }
}
