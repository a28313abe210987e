// Decides which segments retention deletes. Performs no I/O and reads no clock.
//
// As in Kafka, segments are deleted oldest first while any of these conditions holds:
//
// - The segment is entirely below the log start offset, regardless of `cleanup.policy`.
// - Its maximum timestamp is older than `retention.ms`. If no record has a timestamp, the file's modification time is
//   used.
// - The log would still be at least `retention.bytes` in size without it.
//
// A segment with records at or above the high watermark is kept. The active segment is rolled before deletion, and kept
// if it is empty. A segment with a future timestamp expires `retention.ms` after that timestamp.
//
// The age and size conditions apply only if `cleanup.policy` includes `delete`. This file also has `RetentionClock`,
// which supplies the current time.

package import Basics

/// The segment metadata that retention evaluates.
package struct SegmentInfo: Hashable, Sendable {
    package var base: Offset
    /// The base of the next segment, or the end of the log.
    package var end: Offset
    package var size: Int
    /// The maximum record timestamp, or the file's modification time if no record has one.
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

/// Evaluates one log's retention policy, segment by segment, oldest first.
package struct Retention: Sendable {
    private let now: Timestamp
    private let highWatermark: Offset
    private let startOffset: Offset
    /// `retention.ms` and `retention.bytes`; nil without a limit.
    private let maxAgeMs: Int64?
    private let maxBytes: Int?
    private var remainingSize: Int

    /// `now` comes from `RetentionClock`. `size` is the total log size in bytes.
    package init(
        _ configuration: LogConfiguration, now: Timestamp, highWatermark: Offset, startOffset: Offset, size: Int
    ) {
        self.now = now
        self.highWatermark = highWatermark
        self.startOffset = startOffset
        maxAgeMs =
            configuration.hasDeletePolicy && configuration.retentionMilliseconds >= 0
            ? configuration.retentionMilliseconds : nil
        maxBytes =
            configuration.hasDeletePolicy && configuration.retentionBytes >= 0 ? configuration.retentionBytes : nil
        remainingSize = size
    }

    /// Returns whether `segment` should be deleted. Call for each segment in order until it returns false.
    package mutating func shouldDelete(_ segment: SegmentInfo) -> Bool {
        guard segment.end <= highWatermark else { return false }
        guard !(segment.isActive && segment.size == 0) else { return false }
        guard isBelowStart(segment) || isTooOld(segment) || exceedsSize(segment) else { return false }
        remainingSize -= segment.size
        return true
    }

    /// Whether `shouldDelete` needs the segment's `largestTimestamp`.
    func dependsOnAge(_ segment: SegmentInfo) -> Bool {
        maxAgeMs != nil && !isBelowStart(segment) && !exceedsSize(segment)
    }

    private func isBelowStart(_ segment: SegmentInfo) -> Bool { !segment.isActive && segment.end <= startOffset }

    private func isTooOld(_ segment: SegmentInfo) -> Bool {
        guard let maxAgeMs else { return false }
        // Timestamps come from clients, so the subtraction can overflow.
        let (elapsed, overflow) = now.milliseconds.subtractingReportingOverflow(segment.largestTimestamp.milliseconds)
        return overflow ? segment.largestTimestamp < now : elapsed > maxAgeMs
    }

    private func exceedsSize(_ segment: SegmentInfo) -> Bool {
        guard let maxBytes else { return false }
        return remainingSize - segment.size >= maxBytes
    }
}

/// The clock for retention and compaction. It keeps a forward jump of the wall clock from deleting records early.
///
/// If the wall clock gains more than `tolerance` on the monotonic clock between two calls, it is accepted only after
/// staying ahead for `confirmationPeriod`. Until then, the time is the last accepted value plus the elapsed monotonic
/// time. A backward jump is accepted immediately, because it only delays deletion.
///
/// At startup, a jump is indistinguishable from downtime, so the wall clock is accepted unless it implies a downtime
/// longer than `maxTrustedDowntime`.
package struct RetentionClock: Sendable {
    package static let tolerance: Duration = .seconds(60)
    package static let confirmationPeriod: Duration = .seconds(3600)
    package static let maxTrustedDowntime: Duration = .seconds(24 * 3600)

    private var trusted: (time: Timestamp, at: Instant)?
    /// How far ahead the wall clock may be at the next call.
    private var allowedSkew = RetentionClock.tolerance
    /// When the wall clock was first seen to be ahead.
    private var aheadSince: Instant?

    package init() {}

    /// The clock of a node that starts at `monotonic` and was last known to run at `lastAlive`.
    package init(lastAlive: Timestamp, monotonic: Instant) {
        trusted = (lastAlive, monotonic)
        allowedSkew = RetentionClock.maxTrustedDowntime
    }

    /// Whether the wall clock has jumped ahead and is not trusted yet.
    package var isJumpSuspected: Bool { aheadSince != nil }

    /// Returns the time to use for deletion decisions. `monotonic` must not decrease between calls.
    package mutating func read(wall: Timestamp, monotonic: Instant) -> Timestamp {
        let time = resolveTime(wall, monotonic: monotonic)
        // Keep the reference point during a suspected jump; each update would round away part of a millisecond.
        if !isJumpSuspected { trusted = (time, monotonic) }
        allowedSkew = RetentionClock.tolerance
        return time
    }

    private mutating func resolveTime(_ wall: Timestamp, monotonic: Instant) -> Timestamp {
        guard let trusted else { return wall }
        let expected = trusted.time.milliseconds + (monotonic - trusted.at).wholeMilliseconds
        guard wall.milliseconds - expected > allowedSkew.wholeMilliseconds else {
            aheadSince = nil
            return wall
        }
        let since = aheadSince ?? monotonic
        aheadSince = since
        guard monotonic - since >= RetentionClock.confirmationPeriod else { return Timestamp(milliseconds: expected) }
        Coverage.mark("log: trust a clock jump after an hour")
        aheadSince = nil
        return wall
    }
}
