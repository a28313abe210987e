import Basics
import CoordinatorKit
import Testing

@Suite struct DeadlineQueueTests {
    @Test func `keys expire in deadline order`() {
        var queue = DeadlineQueue<Int>()
        var random = SeededRandom(seed: 4)
        var expected: [Int: Int64] = [:]
        for _ in 0..<3000 {
            let key = Int.random(in: 0..<50, using: &random)
            let time = Int64.random(in: 0..<1000, using: &random)
            if time < 100 {
                queue.set(key, instant: nil)
                expected[key] = nil
            } else {
                queue.set(key, instant: Instant(nanoseconds: time))
                expected[key] = time
            }
            // The reported deadline may be early after a postponement, but is never late.
            #expect((queue.earliest == nil) == expected.isEmpty)
            if let earliest = queue.earliest, let least = expected.values.min() {
                #expect(earliest.nanoseconds <= least)
            }
        }
        var times: [Int64] = []
        while let key = queue.popDue(Instant(nanoseconds: 2000)) {
            times.append(expected.removeValue(forKey: key) ?? -1)
        }
        #expect(times == times.sorted() && !times.contains(-1))
        #expect(expected.isEmpty && queue.isEmpty)
    }

    @Test func `each key expires at its most recently set deadline`() {
        var queue = DeadlineQueue<Int>()
        var random = SeededRandom(seed: 5)
        var expected: [Int: Int64] = [:]
        for now in 0..<Int64(3000) {
            for _ in 0..<Int.random(in: 0..<4, using: &random) {
                let key = Int.random(in: 0..<40, using: &random)
                let time = Bool.random(using: &random) ? nil : now + Int64.random(in: 1..<60, using: &random)
                queue.set(key, instant: time.map { Instant(nanoseconds: $0) })
                expected[key] = time
            }
            let due = expected.filter { $0.value <= now }
            var popped: [Int] = []
            while let key = queue.popDue(Instant(nanoseconds: now)) { popped.append(key) }
            #expect(Set(popped) == Set(due.keys) && popped.count == due.count)
            for key in popped { expected[key] = nil }
        }
    }

    @Test func `nothing is due before the first deadline, which is exact after a poll`() {
        var queue = DeadlineQueue<Int>()
        var random = SeededRandom(seed: 6)
        for key in 0..<40 { queue.set(key, instant: Instant(nanoseconds: Int64(key))) }
        var expected: [Int: Int64] = [:]
        for key in 0..<40 {
            expected[key] = Int64.random(in: 50..<90, using: &random)
            queue.postpone(key, until: Instant(nanoseconds: expected[key] ?? 0))
        }
        #expect(queue.earliest == Instant(nanoseconds: 0))
        let isEarly = queue.isDue(Instant(nanoseconds: 49))
        let least = expected.values.min() ?? 0
        #expect(!isEarly && queue.earliest == Instant(nanoseconds: least))
        let isDue = queue.isDue(Instant(nanoseconds: least))
        #expect(isDue)
        var times: [Int64] = []
        while let key = queue.popDue(Instant(nanoseconds: 100)) { times.append(expected[key] ?? -1) }
        #expect(times == expected.values.sorted())
    }

    @Test func `equal deadlines are ordered by when they were last set`() {
        var queue = DeadlineQueue<String>()
        queue.set("a", instant: Instant(nanoseconds: 1))
        queue.set("b", instant: Instant(nanoseconds: 5))
        queue.set("a", instant: Instant(nanoseconds: 5))
        #expect(queue.popDue(Instant(nanoseconds: 5)) == "b")
        #expect(queue.popDue(Instant(nanoseconds: 5)) == "a")
        #expect(queue.isEmpty && queue.earliest == nil)
    }

    @Test func `no key expires early`() {
        var queue = DeadlineQueue<String>()
        queue.set("a", instant: Instant(nanoseconds: 5))
        #expect(queue.popDue(Instant(nanoseconds: 4)) == nil)
        queue.set("a", instant: Instant(nanoseconds: 9))
        #expect(queue.popDue(Instant(nanoseconds: 5)) == nil)
        #expect(queue.popDue(Instant(nanoseconds: 9)) == "a")
        #expect(queue.earliest == nil)
    }
}
