// The messages between replicas of the quorum, without their wire format: Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch
// and FetchSnapshot (KIP-595, KIP-630, KIP-996). Records and bytes of snapshots are sent beside these values.

package import Basics

/// A request of one replica to another.
package enum QuorumRequest: Hashable, Sendable {
    case vote(Vote)
    /// The leader of the epoch announces itself to `voter`.
    case beginEpoch(LeaderEpoch, leader: NodeId, voter: ReplicaKey)
    /// The leader of the epoch resigns; the first of `successors` should start an election.
    case endEpoch(LeaderEpoch, leader: NodeId, successors: [ReplicaKey])
    case fetch(Fetch)
    case fetchSnapshot(FetchSnapshot)

    package struct Vote: Hashable, Sendable {
        package var epoch: LeaderEpoch
        package var candidate: ReplicaKey
        package var voter: ReplicaKey
        package var lastEpoch: LeaderEpoch
        package var end: Offset
        package var isPreVote: Bool

        package init(
            epoch: LeaderEpoch, candidate: ReplicaKey, voter: ReplicaKey, lastEpoch: LeaderEpoch, end: Offset,
            isPreVote: Bool
        ) {
            self.epoch = epoch
            self.candidate = candidate
            self.voter = voter
            self.lastEpoch = lastEpoch
            self.end = end
            self.isPreVote = isPreVote
        }

        /// Whether the fields agree: a candidate has no records yet of the epoch for which it wants votes.
        var isPlausible: Bool {
            end >= .zero && lastEpoch.rawValue >= 0 && (isPreVote ? lastEpoch <= epoch : lastEpoch < epoch)
        }
    }

    /// A fetch from `offset` says that `replica` has synced all records below.
    package struct Fetch: Hashable, Sendable {
        package var epoch: LeaderEpoch
        package var replica: ReplicaKey
        package var offset: Offset
        package var lastEpoch: LeaderEpoch
        /// The high watermark of the replica. The leader responds at once if its own is higher (KIP-1166).
        package var highWatermark: Offset
        package var wait: Duration

        package init(
            epoch: LeaderEpoch, replica: ReplicaKey, offset: Offset, lastEpoch: LeaderEpoch, highWatermark: Offset,
            wait: Duration
        ) {
            self.epoch = epoch
            self.replica = replica
            self.offset = offset
            self.lastEpoch = lastEpoch
            self.highWatermark = highWatermark
            self.wait = wait
        }
    }

    package struct FetchSnapshot: Hashable, Sendable {
        package var epoch: LeaderEpoch
        package var replica: ReplicaKey
        package var snapshot: OffsetAndEpoch
        package var position: Int
        /// The most bytes that the replica accepts in one response.
        package var maxBytes: Int

        package init(
            epoch: LeaderEpoch, replica: ReplicaKey, snapshot: OffsetAndEpoch, position: Int, maxBytes: Int = .max
        ) {
            self.epoch = epoch
            self.replica = replica
            self.snapshot = snapshot
            self.position = position
            self.maxBytes = maxBytes
        }
    }
}

/// Why a request was rejected.
package enum QuorumError: Hashable, Sendable {
    /// The receiver is in a later epoch.
    case fencedEpoch
    /// The receiver is in an earlier epoch.
    case unknownEpoch
    case notLeader
    /// The request is for another replica with this id: this one has lost its log, or is no voter.
    case invalidVoterKey
    case invalidRequest
    case snapshotNotFound
    /// The position is not within the snapshot.
    case positionOutOfRange
    /// Any other error; the sender may try again.
    case other
}

/// A response, with the epoch and leader that the receiver of the request knows.
package struct QuorumResponse: Hashable, Sendable {
    package enum Body: Hashable, Sendable {
        case none
        case vote(isGranted: Bool)
        /// The batches that are sent beside this value, and the leader's high watermark.
        case entries([EntryBatch], highWatermark: Offset)
        case diverges(OffsetAndEpoch)
        case needsSnapshot(OffsetAndEpoch)
        /// The bytes that are sent beside this value. The snapshot has `size` bytes.
        case snapshotChunk(OffsetAndEpoch, position: Int, count: Int, size: Int)
    }

    package var error: QuorumError?
    package var epoch: LeaderEpoch
    package var leader: NodeId
    package var body: Body

    package init(error: QuorumError? = nil, epoch: LeaderEpoch, leader: NodeId, body: Body = .none) {
        self.error = error
        self.epoch = epoch
        self.leader = leader
        self.body = body
    }
}
