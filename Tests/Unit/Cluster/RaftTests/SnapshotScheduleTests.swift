// Tests the scheduling and retention of metadata snapshots.

import Basics
import Raft
import Testing

@Suite struct SnapshotScheduleTests {
    private static func at(_ seconds: Int64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }

    @Test func `the byte threshold triggers a snapshot only after a commit`() {
        var schedule = SnapshotSchedule(maxBytes: 100, maxInterval: nil, bytes: 40, now: Self.at(0))
        schedule.recordAppend(60)
        #expect(!schedule.isDue(at: Self.at(0)))
        schedule.recordCommit()
        #expect(schedule.isDue(at: Self.at(0)))
        schedule.snapshotStarted(at: Self.at(0))
        schedule.recordAppend(99)
        schedule.recordCommit()
        #expect(!schedule.isDue(at: Self.at(1_000_000)) && schedule.dueAt == nil)
    }

    @Test func `the time interval triggers a snapshot only after a commit`() {
        var schedule = SnapshotSchedule(maxBytes: 100, maxInterval: .seconds(10), bytes: 0, now: Self.at(5))
        #expect(schedule.dueAt == nil && !schedule.isDue(at: Self.at(100)))
        schedule.recordCommit()
        #expect(schedule.dueAt == Self.at(15))
        #expect(!schedule.isDue(at: Self.at(14)) && schedule.isDue(at: Self.at(15)))
        schedule.snapshotStarted(at: Self.at(15))
        #expect(schedule.dueAt == nil && !schedule.isDue(at: Self.at(100)))
    }

    private static let snapshots = [(0, 0), (10, 1000), (20, 2000), (30, 3000)].map {
        SnapshotDescription(end: Offset($0), byteCount: 10, timestamp: Timestamp(milliseconds: $1))
    }
    private static let segments = [
        (base: Offset(0), size: 100), (base: Offset(10), size: 100), (base: Offset(25), size: 50),
    ]

    private func start(bytes: Int?, age: Duration?, now: Int64 = 3000) -> Offset {
        SnapshotRetention(maxBytes: bytes, maxAge: age).start(
            Self.snapshots, segments: Self.segments, start: .zero, now: Timestamp(milliseconds: now))
    }

    @Test func `size retention deletes the oldest snapshots but keeps the newest`() {
        #expect(start(bytes: nil, age: nil) == .zero)
        #expect(start(bytes: 290, age: nil) == .zero)
        #expect(start(bytes: 289, age: nil) == Offset(10))
        // The segment at offset 10 extends past 20, so it is deleted only with the next snapshot.
        #expect(start(bytes: 175, age: nil) == Offset(20))
        #expect(start(bytes: 0, age: nil) == Offset(30))
    }

    @Test func `time retention deletes expired snapshots but keeps the newest`() {
        #expect(start(bytes: nil, age: .milliseconds(1500)) == Offset(20))
        #expect(start(bytes: nil, age: .milliseconds(1), now: 100_000) == Offset(30))
    }
}
