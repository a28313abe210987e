// Decides what an elected leader does if its log has lost records. `IncompleteLeaders` queries the other replicas and
// acts on the decision.
//
// A candidate is a replica that is at least as up to date as this one and extends past the first missing offset. If the
// best candidate covers all missing offsets, it gets the leadership immediately. Otherwise the leader waits for all
// responses or the timeout, then transfers to the best candidate, or leads without the records if there is none.

package import Basics

/// A log's last epoch and end offset. As in Raft, the log with the newer epoch is more up to date, regardless of
/// length.
package struct ReplicaLogEnd: Hashable, Comparable, Sendable {
    /// The leader epoch of the last record.
    package var epoch: LeaderEpoch
    package var end: Offset

    package init(epoch: LeaderEpoch, end: Offset) {
        self.epoch = epoch
        self.end = end
    }

    package static func < (left: ReplicaLogEnd, right: ReplicaLogEnd) -> Bool {
        (left.epoch, left.end) < (right.epoch, right.end)
    }
}

package enum IncompleteLeader {
    package enum Decision: Hashable, Sendable {
        /// Replicas that may have the records have not responded yet.
        case wait
        /// No replica that responded can supply any of the missing records.
        case lead
        case transferLeadership(NodeId)
    }

    /// `missing` runs from the first missing offset to the previous log end offset. `others` holds the other replicas'
    /// log ends, with nil for replicas that have not responded. `hasTimedOut` means that the deadline for responses has
    /// passed.
    package static func decide(
        local: ReplicaLogEnd, missing: Range<Offset>, others: [(id: NodeId, reach: ReplicaLogEnd?)], hasTimedOut: Bool
    ) -> Decision {
        var best: (id: NodeId, reach: ReplicaLogEnd)?
        for other in others {
            guard let reach = other.reach, reach >= local, reach.end > missing.lowerBound else { continue }
            if best.map({ $0.reach < reach }) ?? true { best = (other.id, reach) }
        }
        if let best, best.reach.end >= missing.upperBound { return .transferLeadership(best.id) }
        guard hasTimedOut || others.allSatisfy({ $0.reach != nil }) else { return .wait }
        return best.map { .transferLeadership($0.id) } ?? .lead
    }
}
