// The decision of an elected leader whose log has lost records: a replica that still has them should lead instead.

package import Basics

/// The end of a log, for comparison. A log with a newer leader epoch is ahead, whatever its length (as in Raft).
package struct LogReach: Hashable, Comparable, Sendable {
    /// The leader epoch of the last record.
    package var epoch: LeaderEpoch
    package var end: Offset

    package init(epoch: LeaderEpoch, end: Offset) {
        self.epoch = epoch
        self.end = end
    }

    package static func < (left: LogReach, right: LogReach) -> Bool {
        (left.epoch, left.end) < (right.epoch, right.end)
    }
}

package enum IncompleteLeader {
    package enum Decision: Hashable, Sendable {
        /// Replicas that may have the records have not responded yet.
        case wait
        /// No replica has more records.
        case lead
        case transferLeadership(NodeId)
    }

    /// `missing` begins at the first missing offset and ends at the former log end offset. `others` has the ends of the
    /// other replicas' logs, nil for those that have not responded. `isLate` says that the deadline has passed.
    package static func decide(
        own: LogReach, missing: Range<Offset>, others: [(id: NodeId, reach: LogReach?)], isLate: Bool
    ) -> Decision {
        var best: (id: NodeId, reach: LogReach)?
        for other in others {
            guard let reach = other.reach, reach >= own, reach.end > missing.lowerBound else { continue }
            if best.map({ $0.reach < reach }) ?? true { best = (other.id, reach) }
        }
        if let best, best.reach.end >= missing.upperBound { return .transferLeadership(best.id) }
        guard isLate || others.allSatisfy({ $0.reach != nil }) else { return .wait }
        return best.map { .transferLeadership($0.id) } ?? .lead
    }
}
