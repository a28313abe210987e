import Basics
import Log
import Testing

@Suite struct ResidentBytesTests {
    private let ahead = ResidentBytes.maxReadAhead

    @Test func `only bytes written by this process start out as resident`() {
        let seen = ResidentBytes(from: 1000)
        #expect(seen.covers(1000..<5000))
        #expect(!seen.covers(999..<5000))
    }

    @Test func `a cache miss invalidates only its range and the read-ahead window`() {
        var seen = ResidentBytes(from: 0)
        seen.record(5000..<6000, isResident: false)
        #expect(seen.covers(0..<5000))
        #expect(!seen.covers(4999..<5001))
        #expect(!seen.covers(6000..<7000), "it may just be read ahead")
        #expect(seen.covers(6000 + ahead..<9000 + ahead))
        seen.record(5000..<7000, isResident: true)
        #expect(seen.covers(0..<7000))
        #expect(!seen.covers(7000..<7001))
        seen.record(7000..<8000 + ahead, isResident: true)
        #expect(seen.covers(0..<Int.max))
    }

    /// A page cache that loses pages, in which missing ones are read ahead for a while.
    @Test func `a missed range is not covered until it is checked again`() {
        var random = SeededRandom(seed: 5)
        var coveredCount = 0
        for _ in 0..<200 {
            let found = Int.random(in: 0...40, using: &random) * ahead / 4
            var seen = ResidentBytes(from: found)
            // One flag per quarter of the read-ahead size: found resident and not missed since.
            var model = (0..<80).map { $0 * ahead / 4 >= found }
            for _ in 0..<40 {
                let first = Int.random(in: 0..<75, using: &random)
                let units = first..<first + Int.random(in: 1...5, using: &random)
                let range = units.lowerBound * ahead / 4..<units.upperBound * ahead / 4
                if seen.covers(range) {
                    coveredCount += 1
                    #expect(units.allSatisfy { model[$0] })
                }
                let isResident = Bool.random(using: &random)
                seen.record(range, isResident: isResident)
                if isResident {
                    for unit in units { model[unit] = true }
                } else {
                    for unit in units.lowerBound..<min(80, units.upperBound + 4) { model[unit] = false }
                }
            }
        }
        #expect(coveredCount > 100, "or the rule was hardly tried")
    }
}
