// The decisions of retention: which segments are deleted. Plain values, without clock and files.
//
// The rules are those of Kafka. Retention deletes the oldest segments, one after the other, as long as one of these
// holds:
//   - the segment lies wholly below the log start offset (whatever `cleanup.policy` says);
//   - `retention.ms`: its greatest timestamp is older than that; where no record has a timestamp, the last change of
//     its file counts;
//   - `retention.bytes`: the log without it is still no smaller than that.
// A segment with records at or above the high watermark stays. The active segment is rolled before it is deleted, and
// an empty one stays. A segment with a timestamp in the future is too old `retention.ms` after that time.

package import Basics

/// The properties of a segment by which retention decides.
package struct SegmentInfo: Hashable, Sendable {
    package var base: Offset
    /// The base of the next segment, or the end of the log.
    package var end: Offset
    package var size: Int
    /// The greatest timestamp of its records, or the last change of its file if none has one.
    package var largestTimestamp: Timestamp
    package var isActive: Bool

    package init(base: Offset, end: Offset, size: Int, largestTimestamp: Timestamp, isActive: Bool) {
        self.base = base
        self.end = end
        self.size = size
        self.largestTimestamp = largestTimestamp
        self.isActive = isActive
    }
}

/// The decision for one log, segment by segment from the oldest on.
package struct Retention: Sendable {
    private let now: Timestamp
    private let highWatermark: Offset
    private let startOffset: Offset
    /// `retention.ms` and `retention.bytes`; nil without a limit.
    private let age: Int64?
    private let bytes: Int?
    private var remainingSize: Int

    /// `now` is a time of `RetentionClock`, `size` the bytes of the whole log.
    package init(
        _ configuration: LogConfiguration, now: Timestamp, highWatermark: Offset, startOffset: Offset, size: Int
    ) {
        self.now = now
        self.highWatermark = highWatermark
        self.startOffset = startOffset
        age =
            configuration.hasDeletePolicy && configuration.retentionMilliseconds >= 0
            ? configuration.retentionMilliseconds : nil
        bytes = configuration.hasDeletePolicy && configuration.retentionBytes >= 0 ? configuration.retentionBytes : nil
        remainingSize = size
    }

    /// Returns whether `segment` is deleted. Call it in the order of the segments, until it returns false.
    package mutating func releases(_ segment: SegmentInfo) -> Bool {
        guard segment.end <= highWatermark else { return false }
        guard !(segment.isActive && segment.size == 0) else { return false }
        guard isBelowStart(segment) || isTooOld(segment) || exceedsSize(segment) else { return false }
        remainingSize -= segment.size
        return true
    }

    private func isBelowStart(_ segment: SegmentInfo) -> Bool { !segment.isActive && segment.end <= startOffset }

    private func isTooOld(_ segment: SegmentInfo) -> Bool {
        guard let age else { return false }
        // Clients choose the timestamps: the difference of two may exceed 64 bits.
        let (elapsed, overflow) = now.milliseconds.subtractingReportingOverflow(segment.largestTimestamp.milliseconds)
        return overflow ? segment.largestTimestamp < now : elapsed > age
    }

    private func exceedsSize(_ segment: SegmentInfo) -> Bool {
        guard let bytes else { return false }
        return remainingSize - segment.size >= bytes
    }
}

/// The time by which retention and compaction delete records. A jump of the wall clock deletes none too early.
///
/// The monotonic clock measures the time between two calls. If the wall clock has advanced by more than that and
/// `tolerance`, it counts only after it has stayed ahead for `probation`; until then the time is the last accepted one
/// plus the measured time. A wall clock that was set back counts at once: it only delays deletion. At a start a jump
/// looks like time in which the node was stopped: the wall clock counts at once unless it says that the node was
/// stopped for longer than `absence`.
package struct RetentionClock: Sendable {
    package static let tolerance: Duration = .seconds(60)
    package static let probation: Duration = .seconds(3600)
    package static let absence: Duration = .seconds(24 * 3600)

    private var trusted: (time: Timestamp, at: Instant)?
    /// How far ahead the wall clock may be at the next call.
    private var allowance = RetentionClock.tolerance
    /// Since when the wall clock has been ahead.
    private var aheadSince: Instant?

    package init() {}

    /// The clock of a node that starts at `monotonic` and was last known to run at `lastAlive`.
    package init(lastAlive: Timestamp, monotonic: Instant) {
        trusted = (lastAlive, monotonic)
        allowance = RetentionClock.absence
    }

    /// The wall clock is ahead, and does not count yet.
    package var isJumpSuspected: Bool { aheadSince != nil }

    /// Returns the time to decide by. `monotonic` must not fall between two calls.
    package mutating func read(wall: Timestamp, monotonic: Instant) -> Timestamp {
        let time = judge(wall, monotonic: monotonic)
        // Each reading would lose a part of a millisecond.
        if !isJumpSuspected { trusted = (time, monotonic) }
        allowance = RetentionClock.tolerance
        return time
    }

    private mutating func judge(_ wall: Timestamp, monotonic: Instant) -> Timestamp {
        guard let trusted else { return wall }
        let expected = trusted.time.milliseconds + (monotonic - trusted.at).wholeMilliseconds
        guard wall.milliseconds - expected > allowance.wholeMilliseconds else {
            aheadSince = nil
            return wall
        }
        let since = aheadSince ?? monotonic
        aheadSince = since
        guard monotonic - since >= RetentionClock.probation else { return Timestamp(milliseconds: expected) }
        aheadSince = nil
        return wall
    }
}
