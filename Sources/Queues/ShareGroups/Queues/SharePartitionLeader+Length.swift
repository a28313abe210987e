// Counts a queue's waiting messages, and drops those beyond its record limit. Offsets without a message (`BacklogGaps`)
// are excluded from both.

import Basics
import Configuration
import DataPath
import Partitions
import ReplicaManagement

extension SharePartitionLeader {
    /// The number of offsets in the backlog that are known to have no message.
    var gapCount: Int64 { updatedGaps()?.count ?? 0 }

    /// The number of waiting records, including any in retry backoff. It can be too high while the log is being
    /// scanned.
    var waitingCount: Int {
        // Count the gaps first, so that all of them are below the end.
        let gapCount = gapCount
        return Int(max(0, cursorEnd - window.backlogStart - gapCount))
    }

    /// How many waiting messages are known to exceed `limit`. Never too high, so that many may be dropped.
    func excess(over limit: Int) -> Int64 {
        guard readableEnd.rawValue - window.backlogStart > limit, let gaps = updatedGaps(isExact: true) else {
            return 0
        }
        return max(0, gaps.scannedEnd - window.backlogStart - gaps.count - Int64(limit))
    }

    func dropOldest(keeping limit: Int) {
        var remaining = excess(over: limit)
        // The dropped offsets may include gaps, which must be made up for.
        while remaining > 0, let gaps {
            window.dropOldest(until: window.backlogStart + gaps.leadingCount + remaining)
            remaining = excess(over: limit)
        }
    }

    /// Returns nil unless the group is required by a queue. Only with `isExact` are all inherited records scanned, which
    /// reads the whole backlog.
    func updatedGaps(isExact: Bool = false) -> BacklogGaps? {
        guard isActive, retention != nil else { return nil }
        if gaps?.isReadCommitted != isReadCommitted || (isExact && gaps?.isExact == false) {
            gaps = BacklogGaps(self, isExact: isExact)
        }
        gaps?.update()
        return gaps
    }

    /// Stands in for `ShareCheckpoint.gapsEnd` if the previous leader has not recorded it.
    var inheritedGapsEnd: Int64 {
        let deduplicates = context.view.topic(key.topicId)?.configuration.dedupWindowMilliseconds ?? 0 > 0
        return deduplicates || context.hasSeenDelayTopic ? replica.leader?.epochStart.rawValue ?? 0 : 0
    }

    /// Keeps `ShareCheckpoint.gapsEnd` ahead of the gaps, far enough that few of them cause a write.
    func recordGapsEnd() {
        if checkpoint.gapsEnd == nil { updateCheckpoint { [end = inheritedGapsEnd] in $0.gapsEnd = end } }
        let end = replica.offsetGapsEnd.rawValue
        guard let recorded = checkpoint.gapsEnd, recorded < end else { return }
        updateCheckpoint { $0.gapsEnd = end + 10_000 }
        window.requestWrite()
    }
}
