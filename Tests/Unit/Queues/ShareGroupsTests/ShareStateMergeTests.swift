import Basics
import ShareGroups
import Testing

@Suite struct ShareStateMergeTests {
    private func merge(_ stored: [ShareStateBatch], _ changes: [ShareStateBatch], from start: Int64? = nil)
        -> [ShareStateBatch]
    {
        ShareStateMerge.merged(stored, changes: changes, from: start)
    }

    @Test func `a higher delivery count wins over a newer write`() {
        let stored = [ShareStateBatch(0...9, .available, 2)]
        #expect(merge(stored, [.init(3...4, .acknowledged, 1)]) == stored)
        #expect(
            merge(stored, [.init(3...4, .acknowledged, 3)])
                == [.init(0...2, .available, 2), .init(3...4, .acknowledged, 3), .init(5...9, .available, 2)])
    }

    @Test func `with equal delivery counts the later state wins`() {
        #expect(merge([.init(0...0, .archived)], [.init(0...0, .available)]) == [.init(0...0, .archived)])
        #expect(merge([.init(0...0, .available)], [.init(0...0, .acknowledged)]) == [.init(0...0, .acknowledged)])
    }

    @Test func `a newer write replaces a range's retry time`() {
        var delayed = ShareStateBatch(0...4, .available)
        delayed.notBefore = Timestamp(milliseconds: 7)
        #expect(merge([delayed], [.init(0...4, .available)]) == [.init(0...4, .available)])
        #expect(merge([.init(5...9, .available)], [delayed]) == [delayed, .init(5...9, .available)])
    }

    @Test func `adjacent equal ranges are merged`() {
        #expect(merge([.init(0...4, .acknowledged)], [.init(5...9, .acknowledged)]) == [.init(0...9, .acknowledged)])
        #expect(merge([.init(0...4, .acknowledged)], [.init(6...9, .acknowledged)]).count == 2)
    }

    @Test func `ranges below the start offset are dropped`() {
        #expect(
            merge([.init(0...4, .acknowledged), .init(5...9, .available)], [], from: 7) == [.init(7...9, .available)])
    }

    @Test func `completed ranges are coalesced when there are many ranges`() {
        let completed = (0..<500).map { (offset: Int64) -> ShareStateBatch in
            let state: ShareRecordState = offset % 2 == 0 ? .acknowledged : .archived
            return ShareStateBatch(offset...offset, state, 1 + Int16(offset % 5))
        }
        #expect(
            merge(completed, [.init(500...500, .available)]) == [
                .init(0...499, .acknowledged, 5), .init(500...500, .available),
            ])
    }

    /// Compares with a reference array that has one state per offset.
    @Test(arguments: 0..<200) func `merging ranges is equivalent to merging individual offsets`(seed: Int) {
        var random = SplitMix(seed: UInt64(seed))
        func batches() -> [ShareStateBatch] {
            (0..<Int.random(in: 0...5, using: &random)).map { _ in
                let first = Int64.random(in: 0...20, using: &random)
                return ShareStateBatch(
                    first...first + Int64.random(in: 0...6, using: &random),
                    [.available, .acknowledged, .archived].randomElement(using: &random) ?? .available,
                    Int16.random(in: 1...3, using: &random))
            }
        }
        let old = batches()
        let new = batches()
        let start = Int64.random(in: 0...10, using: &random)
        var expected: [Int64: ShareStateBatch] = [:]
        for batch in old + new {
            for offset in batch.first...batch.last where offset >= start {
                let existing = expected[offset]
                guard
                    existing.map({
                        ($0.deliveryCount, $0.state.rawValue) <= (batch.deliveryCount, batch.state.rawValue)
                    })
                        ?? true
                else { continue }
                expected[offset] = .init(offset...offset, batch.state, batch.deliveryCount)
            }
        }
        let merged = merge(merge([], old), new, from: start)
        let perOffset = merged.flatMap { batch in
            (batch.first...batch.last).map { ShareStateBatch($0...$0, batch.state, batch.deliveryCount) }
        }
        #expect(perOffset == expected.sorted { $0.key < $1.key }.map(\.value))
        #expect(zip(merged, merged.dropFirst()).allSatisfy { $0.last < $1.first })
    }
}

private struct SplitMix: RandomNumberGenerator {
    private var state: UInt64

    init(seed: UInt64) { state = seed &* 0x9E37_79B9_7F4A_7C15 }

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = (state ^ (state >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }
}
