import Basics
import CoordinatorKit
import Records
import ShareGroups
import Testing

@Suite struct ShareWindowLimitTests {
    private func expiring(_ harness: WindowHarness, _ offsets: ClosedRange<Int64>, in milliseconds: Int64)
        -> [RecordTraits]
    {
        offsets.map { offset in
            var traits = RecordTraits(offset: offset)
            traits.expire(milliseconds, after: harness.moment.wallClock)
            return traits
        }
    }

    @Test func `expired records and records with unknown expiry are not delivered`() throws {
        let harness = WindowHarness { $0.hasDeadLetters = true }
        harness.window.forgetExpiries()
        #expect(harness.fetch(1) == [] && harness.window.nextExpiries(for: 10) == 0)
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
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 2, isExact: true)
        harness.window.dropOldest(until: 15)
        #expect(harness.window.backlogStart == 15 && harness.state(1) == .acquired && harness.state(14) == .archived)
        #expect(harness.fetch(2, max: 1, isExact: true) == ["15-15 x1"])
    }

    @Test func `a window with thousands of ranges matches a reference list`() throws {
        let harness = WindowHarness {
            $0.maxInFlight = 10_000
            $0.deliveryCountLimit = 1000
        }
        var random = SeededRandom(seed: 1)
        var holders: [Int64: Int32] = [:]
        var done: Set<Int64> = []
        for step in 0..<4000 {
            let holder = Int32.random(in: 1...9, using: &random)
            for range in harness.acquire(holder, max: .random(in: 1...3, using: &random), isExact: true) {
                for offset in range.first...range.last {
                    #expect(holders.updateValue(holder, forKey: offset) == nil && !done.contains(offset))
                }
            }
            guard step > 300, let offset = holders.keys.sorted().randomElement(using: &random),
                let had = holders.removeValue(forKey: offset)
            else { continue }
            let isDone = Bool.random(using: &random)
            try harness.ack(isDone ? .accept : .release, offset...offset, had)
            if isDone { done.insert(offset) }
            let write = harness.store()
            let start = harness.window.startOffset
            #expect(
                harness.window.counts.acquired == holders.count && (0..<start).allSatisfy(done.contains)
                    && !done.contains(start))
            #expect(write?.completeCount == Int32(done.count - Int(start)))
        }
        #expect(harness.window.startOffset == 1000)
    }

    @Test func `the active member changes only on leave or timeout, with no records in flight`() {
        var takers = MemberSelector()
        let start = Instant(nanoseconds: 0)
        for holder: Int32 in [2, 3] { takers.recordFetch(holder, until: start) }
        takers.chooseActive(at: start, idleTimeout: .seconds(30), hasAcquired: false)
        takers.recordFetch(1, until: start + .seconds(40))
        takers.chooseActive(at: start + .seconds(29), idleTimeout: .seconds(30), hasAcquired: false)
        takers.chooseActive(at: start + .seconds(31), idleTimeout: .seconds(30), hasAcquired: true)
        #expect(takers.active == 2)
        takers.chooseActive(at: start + .seconds(31), idleTimeout: .seconds(30), hasAcquired: false)
        #expect(takers.active == 1)
    }
}
