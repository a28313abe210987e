// When to make a snapshot of the metadata, and which old snapshots and log segments to delete (KIP-630). A snapshot is
// due after a number of bytes of records, or after a time in which records were committed.

package import Basics

/// Decides when the next snapshot is due.
package struct SnapshotSchedule: Sendable {
    private let maxBytes: Int
    /// Nil if only the number of bytes counts.
    private let maxInterval: Duration?
    private var bytes: Int
    private var last: Instant
    /// Whether records were committed since the last snapshot.
    private var hasNewCommits = false

    /// `bytes` is the size of the log after the last snapshot.
    package init(maxBytes: Int, maxInterval: Duration?, bytes: Int, now: Instant) {
        self.maxBytes = maxBytes
        self.maxInterval = maxInterval
        self.bytes = bytes
        last = now
    }

    package mutating func appended(_ count: Int) { bytes += count }
    package mutating func committed() { hasNewCommits = true }

    package func isDue(at now: Instant) -> Bool {
        guard hasNewCommits else { return false }
        return bytes >= maxBytes || (dueAt.map { $0 <= now } ?? false)
    }

    /// When the interval makes a snapshot due; nil if nothing was committed since the last one.
    package var dueAt: Instant? { hasNewCommits ? maxInterval.map { last + $0 } : nil }

    /// Records that a snapshot was begun.
    package mutating func began(at now: Instant) {
        bytes = 0
        last = now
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

/// How much of the metadata log is kept: `metadata.max.retention.bytes` and `metadata.max.retention.ms`.
package struct SnapshotRetention: Sendable {
    /// Nil: no limit.
    package var maxBytes: Int?
    /// Nil: no limit.
    package var maxAge: Duration?

    package init(maxBytes: Int?, maxAge: Duration?) {
        self.maxBytes = maxBytes
        self.maxAge = maxAge
    }

    /// Returns the new log start offset. Deletes from the oldest snapshot on, each with the log below the next one,
    /// while all files together are too large or the snapshot is too old. The newest snapshot stays. `snapshots` and
    /// `segments` ascend.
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

    /// Bytes of the segments with records at or above `start`.
    private func logSize(_ segments: [(base: Offset, size: Int)], from start: Offset) -> Int {
        segments.indices.reduce(0) { sum, index in
            let isNeedless = index + 1 < segments.count && segments[index + 1].base <= start
            return isNeedless ? sum : sum + segments[index].size
        }
    }
}
