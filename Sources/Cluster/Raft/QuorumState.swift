// The identity of a replica of the metadata quorum, and the state that it must not forget.
//
// A node that lost its log is another replica: a replica has the id of its node and the id of the log directory with
// the metadata log (KIP-853). The state is kept in the file `quorum-state`. `Quorum` returns no message that depends on
// state that is not synced.

package import Basics

/// A replica of the quorum: the id of its node, and the id of its log directory, which is zero if unknown.
package struct ReplicaKey: Hashable, Comparable, Sendable {
    package var id: NodeId
    package var directory: Uuid

    package init(id: NodeId, directory: Uuid = .zero) {
        self.id = id
        self.directory = directory
    }

    /// Whether a request for `self` is for the replica `other`. Directory ids are compared if both are known.
    package func refersTo(_ other: ReplicaKey) -> Bool {
        id == other.id && (directory == .zero || other.directory == .zero || directory == other.directory)
    }

    package static func < (left: ReplicaKey, right: ReplicaKey) -> Bool {
        (left.id, left.directory) < (right.id, right.directory)
    }
}

/// The content of the file `quorum-state`: the epoch, its leader, and the vote of this replica.
package struct QuorumState: Hashable, Sendable {
    package var epoch: LeaderEpoch
    package var leader: NodeId
    package var votedFor: NodeId
    package var votedDirectory: Uuid

    package init(
        epoch: LeaderEpoch = LeaderEpoch(0), leader: NodeId = .none, votedFor: NodeId = .none,
        votedDirectory: Uuid = .zero
    ) {
        self.epoch = epoch
        self.leader = leader
        self.votedFor = votedFor
        self.votedDirectory = votedDirectory
    }

    /// The candidate that this replica has voted for in the epoch.
    package var vote: ReplicaKey? {
        votedFor == .none ? nil : ReplicaKey(id: votedFor, directory: votedDirectory)
    }
}

/// Limits of epochs. A quorum that elects a leader each second needs 34 years to reach `maxEpoch`, so a greater epoch
/// comes from a damaged file or message.
extension QuorumState {
    /// A replica accepts any epoch up to this one from others.
    static let maxEpoch = LeaderEpoch(1 << 30)
    /// The largest epoch increase that a replica accepts above `maxEpoch`.
    static let maxEpochLeap: Int32 = 1 << 16
    /// Epochs from this one on are rejected, also by a start: there would soon be none left for elections.
    package static let epochEnd = LeaderEpoch(.max - maxEpochLeap)
}

extension LeaderEpoch {
    /// The epoch of the next election; nil if there is none.
    var next: LeaderEpoch? { rawValue < .max ? LeaderEpoch(rawValue + 1) : nil }
}

/// Timeouts of the quorum: `controller.quorum.*` in the configuration.
package struct QuorumSettings: Sendable {
    package var electionTimeout: Duration = .seconds(1)
    package var maxElectionBackoff: Duration = .seconds(1)
    package var fetchTimeout: Duration = .seconds(2)
    package var retryBackoff: Duration = .milliseconds(20)
    /// How long the leader may park a fetch for which it has no records.
    package var fetchWait: Duration = .milliseconds(500)
    /// The number of addresses in `controller.quorum.bootstrap.servers`.
    package var bootstrapCount = 0

    package init() {}

    /// A leader resigns if no majority of the voters has fetched from it for so long.
    var checkQuorumTimeout: Duration { fetchTimeout * 3 / 2 }
    /// The leader sends BeginQuorumEpoch again to a voter that has not fetched for so long.
    var beginEpochInterval: Duration { fetchTimeout / 2 }
}
