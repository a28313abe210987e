import Basics
import Bytes
import Environment
import Log
import Testing

@Suite struct DeduplicationTableTests {
    /// The deduplication share holds 8,192 IDs.
    private let budget = MemoryBudget(limit: 1 << 20)
    private let start = Timestamp(milliseconds: 1_000_000)
    private let memory: DeduplicationMemory

    init() { memory = DeduplicationMemory(budget) }

    private func digest(_ id: Int) -> SipHash.Digest { SipHash(key: (1, 2)).digest(ByteSlice("\(id)".utf8)) }

    private func table(_ topic: String, count: Int, at now: Timestamp) -> DeduplicationTable {
        let table = DeduplicationTable(topic: topic, window: 5000, memory: memory) { _ in }
        for id in 0..<count { table.add(digest(id), arrival: now, now: now) }
        return table
    }

    @Test func `busy partitions share the memory and keep their newest IDs`() {
        var tables = (0..<8).map { table("t\($0)", count: 10_000, at: start) }
        for table in tables {
            let kept = (0..<10_000).filter { table.find(digest($0), at: start) == .seen }
            #expect(kept.count >= 512 && kept == Array(10_000 - kept.count..<10_000))
        }
        #expect(budget.usedBytes(of: .deduplication) <= budget.limit(of: .deduplication))
        tables.removeAll()
        #expect(budget.usedBytes(of: .deduplication) == 0)
    }

    @Test func `an idle partition's expired IDs make space before any ID is forgotten`() {
        let later = Timestamp(milliseconds: start.milliseconds + 6000)
        let tables = [
            table("idle", count: 4000, at: start), table("a", count: 2000, at: later),
            table("b", count: 4000, at: later),
        ]
        #expect(memory.incompleteTopics(at: later).isEmpty)
        #expect(tables.map { $0.find(digest(0), at: later) } == [.new, .seen, .seen])
    }

    @Test func `an open transaction is bounded and returns its memory`() {
        let table = table("t", count: 0, at: start)
        let idleBytes = budget.usedBytes(of: .deduplication)
        for id in 0..<10_000 { table.addOpen(digest(id), producer: 7, now: start) }
        #expect(budget.usedBytes(of: .deduplication) - idleBytes <= budget.limit(of: .deduplication) / 2)
        #expect(table.find(digest(0), at: start) == .open(7))
        #expect(memory.incompleteTopics(at: start).map(\.remaining) == [.seconds(5)])
        table.endTransaction(of: 7, commitTime: nil, now: start)
        #expect(budget.usedBytes(of: .deduplication) == idleBytes)
        #expect(table.find(digest(0), at: start) == .new)
    }
}
