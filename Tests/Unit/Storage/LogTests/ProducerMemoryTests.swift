import Basics
import Environment
import Foundation
import Log
import Reactor
import Records
import TestKit
import Testing

/// The share holds about 400 producers with one batch each.
@Suite final class ProducerMemoryTests {
    private static let share = 64 << 10

    private let root = Directory()
    private let budget = MemoryBudget(limit: 8 * ProducerMemoryTests.share)
    private let pool = ManualPool()
    private let memory: ProducerMemory
    private var now = Instant(nanoseconds: 0)

    init() { memory = ProducerMemory(budget, pool: pool) { _ in } }

    private var usedBytes: Int { budget.usedBytes(of: .producers) }

    /// Loads a log within the limit, but does not register it.
    private func load(_ name: String, isClean: Bool = true) throws -> PartitionLog {
        let path = root.path + "/" + name
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        var loader = LogLoader(
            partition: TopicPartition(name, 0), directory: path, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: isClean, recoveryPoint: .zero)
        loader.producerLimit = ProducerReplayLimit(memory)
        defer { loader.producerLimit?.finish() }
        return try loader.load()
    }

    private func open(_ name: String) throws -> PartitionLog {
        let log = try load(name)
        memory.register(log)
        return log
    }

    @discardableResult
    private func append(_ batches: [RecordBatch], to log: PartitionLog) throws -> ProducerStates.AppendDecision {
        now = now + .milliseconds(1)
        var plan = log.plan(batches, epoch: LeaderEpoch(0), at: now)
        try log.write(&plan)
        log.publish(plan)
        return plan.outcome(0).decision
    }

    private func firstBatches(_ ids: Range<Int64>, timestamp: Int64 = 1000) throws -> [RecordBatch] {
        try ids.map { try makeBatch(["a"], timestamp: timestamp, producer: ($0, 0, 0)) }
    }

    private func ids(_ log: PartitionLog) -> [Int64] { log.producers.producers.map(\.key) }

    @Test func `the longest-idle producers of all logs are evicted on the pool`() throws {
        let first = try open("first")
        let second = try open("second")
        // The order of the appends decides, not the clients' timestamps or IDs.
        try append(firstBatches(1000..<1250, timestamp: 9000), to: first)
        try append([makeBatch(["b"], producer: (1000, 0, 1))], to: first)
        #expect(pool.count == 0)
        try append(firstBatches(0..<250), to: second)
        #expect(pool.count == 1 && memory.evictedCount == 0)
        pool.runAll()
        #expect(usedBytes <= Self.share / 8 * 7 && usedBytes > Self.share / 4 * 3)
        #expect(ids(second).count == 250)
        #expect(ids(first) == [1000] + Array(1001 + Int64(memory.evictedCount)..<1250))
        #expect(memory.incompleteTime(at: now) == .seconds(300) - .milliseconds(2))
        #expect(memory.incompleteTime(at: now + .seconds(300)) == .zero)
        #expect(try append([makeBatch(["b"], producer: (1000, 0, 1))], to: first) != .append, "a retry")
        #expect(try append([makeBatch(["b"], producer: (1001, 0, 1))], to: first) == .append, "an evicted producer")
    }

    @Test func `a follower stays near the share without the pool, and keeps open transactions and quiet logs`() throws {
        let quiet = try open("quiet")
        let busy = try open("busy")
        try append(firstBatches(0..<16), to: quiet)
        try append([makeTransactional(["a"], (1, 0, 0))], to: busy)
        for start in stride(from: Int64(100), to: 2100, by: 100) {
            var batches = try firstBatches(start..<start + 100)
            for index in batches.indices {
                batches[index].assignOffset(busy.endOffset + Int64(index), epoch: LeaderEpoch(0))
            }
            now = now + .milliseconds(1)
            var plan = busy.planReplicated(batches, at: now)
            try busy.write(&plan)
            busy.publish(plan)
            #expect(usedBytes <= Self.share / 4 * 5)
        }
        #expect(ids(quiet).count == 16 && ids(busy).first == 1 && ids(busy).last == 2099)
        try append([makeMarker((1, 0), isCommit: false)], to: busy)
        #expect(try busy.abortedTransactions(in: .zero..<busy.endOffset).map(\.firstOffset) == [.zero])
    }

    @Test func `open transactions beyond the share do not start an eviction at every append`() throws {
        let log = try open("log")
        try append((0..<480).map { try makeTransactional(["a"], ($0, 0, 0)) }, to: log)
        pool.runAll()
        try append([makeTransactional(["a"], (480, 0, 0))], to: log)
        #expect(usedBytes > Self.share && pool.count == 0 && memory.evictedCount == 0)
    }

    @Test(arguments: [true, false])
    func `loading keeps the newest producers and open transactions`(isClean: Bool) throws {
        let unlimited = try openLog(root.path + "/log").log
        try append([makeTransactional(["a"], (1, 0, 0))] + firstBatches(100..<1600), to: unlimited)
        if isClean { try unlimited.close() }
        let log = try load("log", isClean: isClean)
        let kept = ids(log)
        #expect((300...440).contains(kept.count) && log.firstUnstableOffset == .zero)
        #expect(kept == [1] + Array(1601 - Int64(kept.count)..<1600))
    }

    @Test(arguments: [true, false])
    func `a restart keeps the last writer even if its timestamps are the oldest`(isClean: Bool) throws {
        let unlimited = try openLog(root.path + "/log").log
        let last = try firstBatches(1..<2, timestamp: 5)
        try append(firstBatches(100..<1600) + last, to: unlimited)
        if isClean { try unlimited.close() }
        let log = try load("log", isClean: isClean)
        memory.register(log)
        try append(firstBatches(2000..<2200), to: log)
        pool.runAll()
        #expect(try append(last, to: log) != .append, "a retry")
    }

    @Test func `copied history does not displace live producers`() throws {
        let live = try open("live")
        let copy = try open("copy")
        try append(firstBatches(0..<300), to: live)
        var batches = try firstBatches(1000..<2000)
        for index in batches.indices { batches[index].assignOffset(Offset(Int64(index)), epoch: LeaderEpoch(0)) }
        var plan = copy.planReplicated(batches, at: now + .seconds(1), historyEnd: Offset(1000))
        try copy.write(&plan)
        copy.publish(plan)
        #expect(ids(live).count == 300 && usedBytes <= Self.share)
    }

    @Test func `a log that loads later keeps its newer producers`() throws {
        try append(firstBatches(0..<400), to: try openLog(root.path + "/old").log)
        try append(firstBatches(0..<300, timestamp: 9000), to: try openLog(root.path + "/new").log)
        let logs = try ["old", "new"].map { name -> PartitionLog in
            let log = try load(name, isClean: false)
            memory.register(log)
            return log
        }
        #expect(ids(logs[1]).count == 300 && usedBytes <= Self.share)
    }

    @Test func `a truncation keeps the producers that fit, and their place in the eviction order`() throws {
        let older = try open("older")
        let log = try open("log")
        try append(firstBatches(0..<150), to: older)
        try append(firstBatches(0..<300), to: log)
        _ = try log.truncate(to: Offset(299))
        try append(firstBatches(300..<350), to: log)
        pool.runAll()
        #expect(ids(log).count == 349 && ids(older).count < 150)
    }

    @Test func `expiry and the end of a log release its memory`() throws {
        do {
            let log = try open("log")
            try append(firstBatches(0..<100), to: log)
            #expect(usedBytes > 0)
            for time in [2000, 5000] as [Int64] {
                log.expireProducers(at: Timestamp(milliseconds: time), after: .seconds(1))
            }
            #expect(usedBytes == 0)
            try append(firstBatches(0..<100), to: log)
            #expect(usedBytes > 0)
        }
        #expect(usedBytes == 0)
    }
}
