import Basics
import Log
import Records
import Testing

@Suite struct LogTailTests {
    private func header(_ offset: Int64, count: Int, maxTimestamp: Int64 = 0, value: Int = 10) throws -> BatchHeader {
        var batch = try makeBatch(
            Array(repeating: String(repeating: "v", count: value), count: count), timestamp: maxTimestamp)
        batch.assignOffset(Offset(offset), epoch: LeaderEpoch(0))
        return batch.header
    }

    @Test func `a segment rolls before it would exceed its size`() throws {
        var configuration = LogConfiguration()
        let one = try header(0, count: 1)
        configuration.segmentBytes = one.byteCount * 2
        var tail = LogTail(at: .zero)
        #expect(!tail.advance(one, configuration: configuration).rolls)
        #expect(!tail.advance(try header(1, count: 1), configuration: configuration).rolls)
        #expect(tail.advance(try header(2, count: 1), configuration: configuration).rolls)
        #expect(tail.segmentBase == Offset(2))
        #expect(tail.segmentSize == one.byteCount)
    }

    @Test func `a segment rolls by record timestamps, not by the clock`() throws {
        var configuration = LogConfiguration()
        configuration.segmentAge = .milliseconds(1000)
        var tail = LogTail(at: .zero)
        #expect(!tail.advance(try header(0, count: 1, maxTimestamp: 5_000), configuration: configuration).rolls)
        #expect(!tail.advance(try header(1, count: 1, maxTimestamp: 6_000), configuration: configuration).rolls)
        #expect(tail.advance(try header(2, count: 1, maxTimestamp: 6_001), configuration: configuration).rolls)
    }

    @Test func `a segment without timestamps rolls by the clock`() throws {
        var configuration = LogConfiguration()
        configuration.segmentAge = .milliseconds(1000)
        var tail = LogTail(at: .zero)
        func rolls(_ offset: Int64, at milliseconds: Int64) throws -> Bool {
            let header = try header(offset, count: 1, maxTimestamp: -1)
            return tail.advance(
                header, configuration: configuration, at: Instant(nanoseconds: milliseconds * 1_000_000)
            ).rolls
        }
        #expect(try !rolls(0, at: 5_000))
        #expect(try !rolls(1, at: 6_000))
        #expect(try rolls(2, at: 6_001))
        #expect(try !rolls(3, at: 7_001))
        #expect(try rolls(4, at: 7_002))
    }

    @Test func `a segment rolls when its index is full or a relative offset would overflow`() throws {
        var configuration = LogConfiguration()
        configuration.indexIntervalBytes = 0
        configuration.segmentIndexBytes = 6 * OffsetIndex.entrySize
        var tail = LogTail(at: .zero)
        var rolls: [Bool] = []
        for offset in 0..<9 {
            rolls.append(tail.advance(try header(Int64(offset), count: 1), configuration: configuration).rolls)
        }
        #expect(rolls == Array(repeating: false, count: 7) + [true, false])
        var far = LogTail(at: .zero)
        _ = far.advance(try header(0, count: 1), configuration: LogConfiguration())
        #expect(far.advance(try header(Int64(Int32.max) + 1, count: 1), configuration: LogConfiguration()).rolls)
    }

    @Test func `an empty segment rolls before a batch too far from its base offset`() throws {
        var configuration = LogConfiguration()
        configuration.indexIntervalBytes = 0
        var tail = LogTail(at: .zero)
        #expect(tail.advance(try header(3_000_000_000, count: 1), configuration: configuration).rolls)
        #expect(tail.segmentBase == Offset(3_000_000_000))
        let next = tail.advance(try header(3_000_000_001, count: 1, maxTimestamp: 5), configuration: configuration)
        #expect(!next.rolls && next.offsetEntry?.relativeOffset == 1 && tail.nextTimeEntry() == nil)
    }

    @Test func `an offset or position that overflows the index gets no entry`() throws {
        var configuration = LogConfiguration()
        configuration.indexIntervalBytes = 0
        var far = LogTail(at: .zero)
        for offset in [0, 3_000_000_000, 3_000_000_001] as [Int64] {
            let admission = far.advance(
                try header(offset, count: 1, maxTimestamp: offset), configuration: configuration, mayRoll: false)
            #expect(admission.offsetEntry == nil && admission.timeEntry == nil)
        }
        #expect(far.nextTimeEntry() == nil && far.endOffset == Offset(3_000_000_002))
        var long = LogTail(at: .zero)
        _ = long.advance(try header(0, count: 1), configuration: configuration)
        long.segmentSize = 3_000_000_000
        #expect(long.advance(try header(1, count: 1), configuration: configuration, mayRoll: false).offsetEntry == nil)
    }

    @Test func `an index entry is added once the index interval is exceeded`() throws {
        var configuration = LogConfiguration()
        let size = try header(0, count: 1).byteCount
        configuration.indexIntervalBytes = 2 * size
        var tail = LogTail(at: .zero)
        var entries: [OffsetIndex.Entry] = []
        for offset in 0..<9 {
            let admission = tail.advance(
                try header(Int64(offset), count: 1, maxTimestamp: Int64(offset)), configuration: configuration)
            if let entry = admission.offsetEntry { entries.append(entry) }
        }
        #expect(entries.map(\.relativeOffset) == [3, 6])
        #expect(entries.map(\.position) == [Int32(3 * size), Int32(6 * size)])
    }
}
