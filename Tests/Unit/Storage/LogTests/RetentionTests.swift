import Basics
import Bytes
import Environment
import Foundation
import Log
import Reactor
import Records
import Testing

@Suite struct RetentionTests {
    /// Returns how many of `segments` retention deletes.
    private func deletedCount(
        _ segments: [SegmentInfo], now: Int64, highWatermark: Int64 = .max, start: Int64 = 0,
        _ change: (inout LogConfiguration) -> Void
    ) -> Int {
        var configuration = LogConfiguration()
        configuration.retentionMilliseconds = -1
        change(&configuration)
        var retention = Retention(
            configuration, now: Timestamp(milliseconds: now), highWatermark: Offset(highWatermark),
            startOffset: Offset(start), size: segments.reduce(0) { $0 + $1.size })
        return segments.prefix { retention.shouldDelete($0) }.count
    }

    /// Segments of ten records and 100 bytes with the timestamps given, the last of them active.
    private func segments(_ timestamps: Int64...) -> [SegmentInfo] {
        timestamps.enumerated().map { index, timestamp in
            SegmentInfo(
                base: Offset(Int64(index * 10)), end: Offset(Int64(index * 10 + 10)), size: 100,
                largestTimestamp: Timestamp(milliseconds: timestamp), isActive: index == timestamps.count - 1)
        }
    }

    @Test func `time retention deletes oldest first and stops at the first retained segment`() {
        #expect(deletedCount(segments(10, 20, 30), now: 130) { $0.retentionMilliseconds = 100 } == 2)
        #expect(deletedCount(segments(10, 40, 20), now: 130) { $0.retentionMilliseconds = 100 } == 1)
        #expect(deletedCount(segments(10, 20, 30), now: 110) { $0.retentionMilliseconds = 100 } == 0)
        #expect(deletedCount(segments(10, 20, 30), now: 131) { $0.retentionMilliseconds = 100 } == 3)
    }

    @Test func `retention handles future and extreme timestamps`() {
        #expect(deletedCount(segments(500, 20), now: 130) { $0.retentionMilliseconds = 100 } == 0)
        #expect(deletedCount(segments(.max, 20), now: 130) { $0.retentionMilliseconds = 0 } == 0)
        #expect(deletedCount(segments(.min, .max), now: 130) { $0.retentionMilliseconds = .max } == 1)
    }

    @Test func `size retention keeps at least the configured bytes`() {
        #expect(deletedCount(segments(1, 1, 1, 1), now: 2) { $0.retentionBytes = 250 } == 1)
        #expect(deletedCount(segments(1, 1, 1, 1), now: 2) { $0.retentionBytes = 200 } == 2)
        #expect(deletedCount(segments(1, 1, 1, 1), now: 2) { $0.retentionBytes = 400 } == 0)
    }

    @Test func `no record at or above the high watermark is deleted`() {
        #expect(deletedCount(segments(1, 1, 1), now: 1000, highWatermark: 19) { $0.retentionMilliseconds = 1 } == 1)
        #expect(deletedCount(segments(1, 1, 1), now: 1000, highWatermark: 29) { $0.retentionMilliseconds = 1 } == 2)
    }

    @Test func `without the delete policy only segments below the start offset are deleted`() {
        let change: (inout LogConfiguration) -> Void = {
            $0.hasDeletePolicy = false
            $0.retentionMilliseconds = 1
            $0.retentionBytes = 1
        }
        #expect(deletedCount(segments(1, 1, 1), now: 1000, change) == 0)
        #expect(deletedCount(segments(1, 1, 1), now: 1000, start: 15, change) == 1)
        #expect(deletedCount(segments(1, 1, 1), now: 1000, start: 30, change) == 2)
    }

    @Test func `an empty active segment stays`() {
        let empty = SegmentInfo(
            base: .zero, end: .zero, size: 0, largestTimestamp: Timestamp(milliseconds: 1), isActive: true)
        #expect(deletedCount([empty], now: 1000) { $0.retentionMilliseconds = 1 } == 0)
    }

    @Test func `a forward clock jump is trusted only after a grace period`() {
        var clock = RetentionClock()
        func read(_ wall: Int64, _ seconds: Int64) -> Int64 {
            clock.read(
                wall: Timestamp(milliseconds: wall), monotonic: Instant(nanoseconds: seconds * 1_000_000_000)
            ).milliseconds
        }
        #expect(read(1_000_000, 0) == 1_000_000)
        #expect(read(1_300_000, 300) == 1_300_000)
        #expect(read(1_330_000, 310) == 1_330_000, "a small step is an adjustment")
        #expect(read(99_000_000, 610) == 1_630_000)
        #expect(clock.isJumpSuspected)
        #expect(read(102_000_000, 610 + 3599) == 1_630_000 + 3_599_000)
        #expect(read(102_001_000, 610 + 3600) == 102_001_000)
        #expect(!clock.isJumpSuspected)
        #expect(read(5_000, 5000) == 5_000, "set back: it only delays")
        #expect(read(90_000_000, 5010) == 15_000)
        #expect(read(30_000, 5020) == 30_000, "the jump is over")
    }

    @Test func `a long apparent downtime is treated as a clock jump`() {
        func first(awayFor hours: Int64) -> Int64 {
            var clock = RetentionClock(lastAlive: Timestamp(milliseconds: 1_000), monotonic: Instant(nanoseconds: 0))
            return clock.read(
                wall: Timestamp(milliseconds: 1_000 + hours * 3_600_000), monotonic: Instant(nanoseconds: 5_000_000_000)
            ).milliseconds
        }
        #expect(first(awayFor: 24) == 1_000 + 24 * 3_600_000)
        #expect(first(awayFor: 25) == 6_000)
    }

    @Test func `deleted segments stay readable while open and do not return after a restart`() throws {
        let directory = Directory()
        var configuration = LogConfiguration()
        configuration.segmentBytes = 200
        configuration.indexIntervalBytes = 0
        configuration.retentionMilliseconds = 50
        let log = try openLog(directory.path, configuration).log
        for index in 0..<20 { _ = try log.append([try makeBatch(["v\(index)"], timestamp: Int64(index * 10))]) }
        let old = log.view.segments[0]
        let file = try old.file()
        let expiry = try #require(
            try log.expiry(now: Timestamp(milliseconds: 160), highWatermark: log.endOffset))
        #expect(!expiry.includesActive)
        try log.sync()
        log.advanceStart(to: expiry.startOffset)
        let read = try log.read(from: expiry.startOffset, limit: log.endOffset, maxBytes: 100, minOneBatch: true)
        let paths = try log.removeBelowStart()
        #expect(!paths.isEmpty && paths.allSatisfy { $0.hasSuffix(".deleted") })
        #expect(log.view.segments[0].base == expiry.startOffset)
        #expect(throws: LogReadError.self) {
            try log.read(from: .zero, limit: log.endOffset, maxBytes: 1, minOneBatch: true)
        }
        #expect(read.count > 0)
        #expect(try file.read(at: 0, count: old.sealedSize).count == old.sealedSize)
        let again = try openLog(directory.path, configuration, isClean: false, recoveryPoint: log.endOffset).log
        #expect(again.startOffset == expiry.startOffset)
        #expect(try readAll(again, from: again.startOffset) == (expiry.startOffset.rawValue..<20).map { "v\($0)" })
        #expect(paths.allSatisfy { !FileManager.default.fileExists(atPath: $0) })
    }

    @Test func `a fully expired log continues at its end offset`() throws {
        let directory = Directory()
        var configuration = LogConfiguration()
        configuration.retentionMilliseconds = 50
        let log = try openLog(directory.path, configuration).log
        _ = try log.append([try makeBatch(["a", "b"], timestamp: 10)])
        let expiry = try #require(try log.expiry(now: Timestamp(milliseconds: 100), highWatermark: Offset(2)))
        #expect(expiry.startOffset == Offset(2) && expiry.includesActive)
        try log.rollActive()
        try log.sync()
        log.advanceStart(to: expiry.startOffset)
        _ = try log.removeBelowStart()
        #expect(log.size == 0)
        #expect(try log.expiry(now: Timestamp(milliseconds: 900), highWatermark: Offset(2)) == nil)
        let again = try openLog(directory.path, configuration, isClean: false).log
        #expect(again.startOffset == Offset(2) && again.endOffset == Offset(2))
        #expect(try again.append([try makeBatch(["c"])])[0].baseOffset == Offset(2))
    }

    @Test func `a torn time index at the recovery point does not expire a segment`() throws {
        let directory = Directory()
        var configuration = LogConfiguration()
        configuration.segmentBytes = 200
        configuration.retentionMilliseconds = 50
        let log = try openLog(directory.path, configuration).log
        for index in 0..<6 { _ = try log.append([try makeBatch(["v\(index)"], timestamp: 1000 + Int64(index))]) }
        let view = log.view
        let path = view.segments[0].path(.timeIndex)
        try Data(count: 24).write(to: URL(fileURLWithPath: path))
        let again = try openLog(directory.path, configuration, isClean: false, recoveryPoint: view.segments[1].base).log
        #expect(try again.expiry(now: Timestamp(milliseconds: 1030), highWatermark: again.endOffset) == nil)
    }

    @Test func `jitter differs from segment to segment, stays below its bound, and rolls earlier`() throws {
        var configuration = LogConfiguration()
        configuration.segmentAge = .milliseconds(1000)
        configuration.segmentJitter = .milliseconds(900)
        var lengths: Set<Int64> = []
        for start in Int64(0)..<20 {
            var tail = LogTail(at: Offset(start))
            for time in Int64(1)... {
                var builder = RecordBatchBuilder(baseOffset: tail.endOffset)
                builder.append(timestamp: Timestamp(milliseconds: time), key: nil, value: nil)
                let batch = try #require(RecordBatch(try builder.finish()))
                guard !tail.advance(batch.header, configuration: configuration).rolls else {
                    lengths.insert(time)
                    break
                }
            }
        }
        #expect(lengths.count > 5)
        #expect(lengths.allSatisfy { (102...1002).contains($0) })
    }
}
