// Truncation of a follower's log that diverges from its leader's.
//
// Rule: leader epochs decide where a log is truncated, never the high watermark, which lags (KIP-101). If a follower's
// log diverges, the leader's fetch response has the greatest epoch that both may have, and its end offset in the
// leader's log. The follower truncates, and fetches again, until the logs match (KIP-279, KIP-595).

package import Basics
package import Log

/// The state of a partition's follower in one leader epoch.
package struct PartitionFollower: Hashable, Sendable {
    package let leader: NodeId
    package let epoch: LeaderEpoch

    package init(leader: NodeId, epoch: LeaderEpoch) {
        self.leader = leader
        self.epoch = epoch
    }

    /// Returns the offset to which a log that ends at `end` is truncated. `diverging` is the epoch in the leader's
    /// response, with its end offset in the leader's log.
    package static func truncationOffset(
        _ epochs: LeaderEpochs, end: Offset, diverging: (epoch: LeaderEpoch, end: Offset)
    ) -> Offset {
        // All epochs of this log are later: the leader has none of its records.
        guard let mine = epochs.endOffset(for: diverging.epoch, end: end) else { return min(diverging.end, end) }
        // This log does not have the epoch. The next response tells where the one before it ends.
        guard mine.epoch == diverging.epoch else { return min(mine.end, end) }
        return min(mine.end, diverging.end, end)
    }
}

/// The position of a follower's next fetch.
package struct FollowerPosition: Hashable, Sendable {
    package var leaderEpoch: LeaderEpoch
    package var offset: Offset
    /// The epoch of the record before `offset`; -1 if there is none.
    package var lastEpoch: LeaderEpoch
    package var startOffset: Offset
    package var highWatermark: Offset
}
