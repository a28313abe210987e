import Basics
import CoordinatorKit
import Records
import ShareGroups
import Testing

/// Tests retry delays, per-key ordering and priorities in a share partition.
@Suite struct ShareRetryTests {
    @Test func `retry delays double, have 20 percent jitter and are capped`() {
        let policy = ShareRetryPolicy.exponential(.seconds(2), max: .seconds(60))
        for (count, seconds) in [(Int16(1), 2), (2, 4), (3, 8), (4, 16)] {
            let delays = (0..<100).map { policy.delay(afterDelivery: count, seed: $0) }
            #expect(delays.allSatisfy { $0 >= .milliseconds(seconds * 800) && $0 <= .milliseconds(seconds * 1200) })
            #expect(Set(delays).count > 50)
        }
        #expect(policy.delay(afterDelivery: 20, seed: 1) == .seconds(60))
        #expect(ShareRetryPolicy.levels([.seconds(1), .seconds(5)]).delay(afterDelivery: 9, seed: 1) == .seconds(5))
    }

    @Test func `a released record occupies its slot during the retry delay`() throws {
        let harness = SharePartitionHarness {
            $0.retry = .fixed(.seconds(2))
            $0.maxInFlight = 10
        }
        _ = harness.fetch(1, max: 10)
        try harness.ack(.release, 0...9, 1)
        harness.store()
        #expect(harness.fetch(2) == [] && harness.window.nextDeadline == harness.now + .seconds(2))
        harness.advance(.seconds(2))
        #expect(harness.fetch(2) == ["0-9 x2"])
    }

    @Test func `retry delay levels are persisted and do not block new records`() throws {
        let harness = SharePartitionHarness {
            $0.retry = .levels([.seconds(1), .seconds(60)])
            $0.maxInFlight = 10
        }
        _ = harness.fetch(1, max: 10)
        try harness.ack(.release, 0...9, 1)
        let write = try #require(harness.store())
        let due = Timestamp(milliseconds: harness.moment.wallClock.milliseconds + 1000)
        #expect(
            write.batches == [ShareStateBatch(first: 0, last: 9, state: .available, deliveryCount: 1, notBefore: due)])
        #expect(harness.fetch(2, max: 10) == ["10-19 x1"])
        let stored = ShareState(stateEpoch: 1, startOffset: write.startOffset, batches: write.batches)
        harness.window = SharePartition(
            stored, startOffset: 0, settings: harness.window.settings, moment: harness.moment)
        #expect(harness.fetch(3, max: 10) == ["10-19 x1"])
        harness.advance(.seconds(1))
        #expect(harness.fetch(4, max: 10) == ["0-9 x2"])
    }

    // MARK: Ordering

    private func ordered(_ change: (inout ShareSettings) -> Void) -> SharePartitionHarness {
        SharePartitionHarness(change)
    }

    private func acquire(_ harness: SharePartitionHarness, _ holder: Int32, max count: Int = 10) -> [Int64] {
        let chosen = harness.window.choose(max: count)
        return harness.window.acquire(chosen, missing: [], for: holder, moment: harness.moment).flatMap {
            Array($0.first...$0.last)
        }
    }

    @Test func `records with the same key are delivered one at a time`() throws {
        let harness = ordered { $0.isOrderedByKey = true }
        #expect(harness.window.nextTraitReadOffset == 0)
        harness.window.add((0..<6).map { RecordTraits(offset: $0, key: [1, 1, 2, 0, 0, 1][Int($0)]) }, through: 5)
        #expect(acquire(harness, 1) == [0, 2, 3, 4])
        #expect(acquire(harness, 2) == [])
        try harness.ack(.release, 0...0, 1)
        harness.store()
        // The released record is redelivered before later records with the same key.
        #expect(acquire(harness, 2) == [0])
        try harness.ack(.accept, 0...0, 2)
        harness.store()
        #expect(acquire(harness, 3) == [1])
    }

    @Test func `higher priorities are delivered first without starving the oldest record`() {
        let harness = ordered { $0.hasPriorities = true }
        harness.window.add((0..<20).map { RecordTraits(offset: $0, priority: $0 < 2 ? 1 : 9) }, through: 19)
        #expect(acquire(harness, 1, max: 7) == [2, 3, 4, 5, 6, 7, 8])
        #expect(acquire(harness, 2, max: 1) == [0])
    }
}
