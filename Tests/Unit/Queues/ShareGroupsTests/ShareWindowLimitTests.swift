import Basics
import CoordinatorKit
import Records
import ShareGroups
import Testing

/// Tests record expiry, overflow, large windows and single active consumer selection in a share partition.
@Suite struct ShareWindowLimitTests {
    private func expiring(_ harness: SharePartitionHarness, _ offsets: ClosedRange<Int64>, in milliseconds: Int64)
        -> [RecordTraits]
    {
        offsets.map { offset in
            var traits = RecordTraits(offset: offset)
            traits.expire(milliseconds, after: harness.moment.wallClock)
            return traits
        }
    }

    @Test func `expired records and records with unknown expiry are not delivered`() throws {
        let harness = SharePartitionHarness { $0.hasDeadLetters = true }
        harness.window.invalidateExpiries()
        #expect(harness.fetch(1) == [] && harness.window.nextExpiryReadOffset(for: 10) == 0)
        harness.window.addExpiries(expiring(harness, 0...9, in: 1000), in: 0...9, moment: harness.moment)
        #expect(harness.fetch(1, max: 4, isExact: true) == ["0-3 x1"])
        harness.advance(.seconds(1))
        #expect(harness.fetch(2) == [] && harness.state(0) == .acquired)
        try harness.ack(.accept, 0...1, 1)
        try harness.ack(.release, 2...3, 1)
        while harness.store() != nil {}
        #expect(harness.fetch(2) == [] && harness.window.counts.archiving == 8)
        #expect(harness.window.nextDeadLetters(max: 10)?.cause == .expired)
    }

    @Test func `overflow drops the oldest available records, not acquired ones`() {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 2, isExact: true)
        harness.window.dropOldest(until: 15)
        #expect(harness.window.backlogStart == 15 && harness.state(1) == .acquired && harness.state(14) == .archived)
        #expect(harness.fetch(2, max: 1, isExact: true) == ["15-15 x1"])
    }

    @Test func `a window with thousands of ranges matches a reference list`() throws {
        let harness = SharePartitionHarness {
            $0.maxInFlight = 10_000
            $0.deliveryCountLimit = 1000
        }
        var random = SeededRandom(seed: 1)
        var holders: [Int64: Int32] = [:]
        var accepted: Set<Int64> = []
        for step in 0..<4000 {
            let holder = Int32.random(in: 1...9, using: &random)
            for range in harness.acquire(holder, max: .random(in: 1...3, using: &random), isExact: true) {
                for offset in range.first...range.last {
                    #expect(holders.updateValue(holder, forKey: offset) == nil && !accepted.contains(offset))
                }
            }
            guard step > 300, let offset = holders.keys.sorted().randomElement(using: &random),
                let owner = holders.removeValue(forKey: offset)
            else { continue }
            let shouldAccept = Bool.random(using: &random)
            try harness.ack(shouldAccept ? .accept : .release, offset...offset, owner)
            if shouldAccept { accepted.insert(offset) }
            let write = harness.store()
            let start = harness.window.startOffset
            #expect(
                harness.window.counts.acquired == holders.count && (0..<start).allSatisfy(accepted.contains)
                    && !accepted.contains(start))
            #expect(write?.completeCount == Int32(accepted.count - Int(start)))
        }
        #expect(harness.window.startOffset == 1000)
    }

    @Test func `the active member changes only on leave or timeout, with no records in flight`() {
        var selector = MemberSelector()
        let start = Instant(nanoseconds: 0)
        for holder: Int32 in [2, 3] { selector.recordFetch(holder, until: start) }
        selector.chooseActive(at: start, idleTimeout: .seconds(30), hasAcquired: false)
        selector.recordFetch(1, until: start + .seconds(40))
        selector.chooseActive(at: start + .seconds(29), idleTimeout: .seconds(30), hasAcquired: false)
        selector.chooseActive(at: start + .seconds(31), idleTimeout: .seconds(30), hasAcquired: true)
        #expect(selector.active == 2)
        selector.chooseActive(at: start + .seconds(31), idleTimeout: .seconds(30), hasAcquired: false)
        #expect(selector.active == 1)
    }
}
