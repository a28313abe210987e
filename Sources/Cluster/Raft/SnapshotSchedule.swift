// Scheduling and retention of metadata snapshots (KIP-630). A snapshot is due after enough bytes have been appended, or
// after an interval during which records were committed. Retention selects the old snapshots and log segments to
// delete.

package import Basics

/// Decides when the next snapshot is due.
package struct SnapshotSchedule: Sendable {
    private let maxBytes: Int
    /// Nil disables time-based snapshots.
    private let maxInterval: Duration?
    private var bytes: Int
    private var lastSnapshotAt: Instant
    /// Whether records were committed since the last snapshot.
    private var hasNewCommits = false

    /// `bytes` is the size of the log after the last snapshot.
    package init(maxBytes: Int, maxInterval: Duration?, bytes: Int, now: Instant) {
        self.maxBytes = maxBytes
        self.maxInterval = maxInterval
        self.bytes = bytes
        lastSnapshotAt = now
    }

    package mutating func recordAppend(_ count: Int) { bytes += count }
    package mutating func recordCommit() { hasNewCommits = true }

    package func isDue(at now: Instant) -> Bool {
        guard hasNewCommits else { return false }
        return bytes >= maxBytes || (dueAt.map { $0 <= now } ?? false)
    }

    /// When the next time-based snapshot is due; nil if nothing was committed since the last snapshot.
    package var dueAt: Instant? { hasNewCommits ? maxInterval.map { lastSnapshotAt + $0 } : nil }

    /// Resets the schedule when a snapshot starts.
    package mutating func snapshotStarted(at now: Instant) {
        bytes = 0
        lastSnapshotAt = now
        hasNewCommits = false
    }
}

/// A snapshot on disk.
package struct SnapshotDescription: Hashable, Sendable {
    /// The offset after the last record in the snapshot.
    package var end: Offset
    package var byteCount: Int
    /// The timestamp of the last record in the snapshot.
    package var timestamp: Timestamp

    package init(end: Offset, byteCount: Int, timestamp: Timestamp) {
        self.end = end
        self.byteCount = byteCount
        self.timestamp = timestamp
    }
}

/// Metadata log retention: `metadata.max.retention.bytes` and `metadata.max.retention.ms`.
package struct SnapshotRetention: Sendable {
    /// Nil means unlimited.
    package var maxBytes: Int?
    /// Nil means unlimited.
    package var maxAge: Duration?

    package init(maxBytes: Int?, maxAge: Duration?) {
        self.maxBytes = maxBytes
        self.maxAge = maxAge
    }

    /// Returns the new log start offset. While the total file size is over the limit or the oldest snapshot is too old,
    /// drops that snapshot and the log up to the next one. The newest snapshot is always kept. `snapshots` and
    /// `segments` must be in ascending order.
    package func start(
        _ snapshots: [SnapshotDescription], segments: [(base: Offset, size: Int)], start: Offset, now: Timestamp
    ) -> Offset {
        var start = start
        var total = snapshots.reduce(0) { $0 + $1.byteCount }
        for (oldest, next) in zip(snapshots, snapshots.dropFirst()) {
            let isTooLarge = maxBytes.map { total + logSize(segments, from: start) > $0 } ?? false
            // The timestamp comes from a file: the difference may overflow.
            let (age, didOverflow) = now.milliseconds.subtractingReportingOverflow(oldest.timestamp.milliseconds)
            let isTooOld = maxAge.map { !didOverflow && Duration.milliseconds(age) > $0 } ?? false
            guard isTooLarge || isTooOld else { break }
            start = max(start, next.end)
            total -= oldest.byteCount
        }
        return start
    }

    /// The total size of the segments that contain records at or above `start`.
    private func logSize(_ segments: [(base: Offset, size: Int)], from start: Offset) -> Int {
        segments.indices.reduce(0) { sum, index in
            let isBelowStart = index + 1 < segments.count && segments[index + 1].base <= start
            return isBelowStart ? sum : sum + segments[index].size
        }
    }
}
