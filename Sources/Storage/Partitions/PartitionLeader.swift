// The state of a partition's leader: the progress of its followers, the in-sync replicas, and the high watermark. A
// plain value.
//
// The high watermark is the least log end offset of the maximal ISR: the in-sync replicas and all whose addition is
// proposed, since the controller may have committed it already (KIP-497, KIP-966). A removal counts after the metadata
// image has it. The high watermark never falls within an epoch. It does not rise while fewer than `min.insync.replicas`
// replicas are in sync, nor before all in-sync replicas have fetched in this epoch (KIP-320).

package import Basics

/// The state of a partition's leader in one leader epoch.
package struct PartitionLeader: Hashable, Sendable {
    package let localId: NodeId
    package let epoch: LeaderEpoch
    /// The log end offset at the start of this epoch. The log of a follower below it may still diverge.
    package let epochStart: Offset
    package internal(set) var partitionEpoch: Int32 {
        didSet { precondition(partitionEpoch > oldValue, "the partition epoch only rises") }
    }
    /// The in-sync replicas in the metadata, with this node.
    package internal(set) var inSync: [NodeId]
    /// The leader was elected by an unclean election, and the controller has not recorded yet that it has recovered
    /// (KIP-704).
    package internal(set) var isRecovering: Bool
    /// Replicas whose addition to the ISR was proposed. The controller may have committed it.
    package internal(set) var proposed: [NodeId] = []
    /// Replicas that the controller has removed from the ISR in a response, but the metadata image has not. The
    /// controller may know a greater `min.insync.replicas`, and count them as eligible leaders (KIP-966).
    package internal(set) var leaving: [NodeId] = []
    /// The proposal in flight. There is one at a time.
    var pending: InSyncProposal?
    /// A response was lost: the controller may have committed the proposal, even if it rejects a repetition.
    var isAmbiguous = false
    /// `highWatermark <= max(localEnd, epochStart)`.
    package private(set) var highWatermark: Offset {
        didSet {
            precondition(highWatermark >= oldValue, "the high watermark of a leader does not fall within its epoch")
            precondition(highWatermark <= max(localEnd, epochStart), "the high watermark is at most the log end offset")
        }
    }
    /// The other assigned replicas, by id.
    package internal(set) var followers: [FollowerProgress]
    /// The end of the records that count as written here: all, or only the synced ones.
    private(set) var localEnd: Offset
    package var minimumInSync: Int

    /// The state at the start of an epoch. Records below `highWatermark` are committed.
    package init(
        localId: NodeId, epoch: LeaderEpoch, state: LeaderState, minimumInSync: Int, epochStart: Offset,
        countedEnd: Offset, highWatermark: Offset, at now: Instant
    ) {
        self.localId = localId
        self.epoch = epoch
        self.epochStart = epochStart
        self.minimumInSync = minimumInSync
        partitionEpoch = state.partitionEpoch
        inSync = state.inSync
        isRecovering = state.isRecovering
        followers = state.replicas.filter { $0 != localId }.sorted().map {
            FollowerProgress($0, isInSync: state.inSync.contains($0), at: now)
        }
        localEnd = countedEnd
        self.highWatermark = min(highWatermark, epochStart)
        advanceHighWatermark()
    }

    /// Whether a write with acks=all may be accepted now.
    package var hasEnoughInSync: Bool { inSync.count >= minimumInSync }

    /// Raises the end of the records that count as written here, and returns the high watermark.
    @discardableResult
    package mutating func raiseLocalEnd(to end: Offset) -> Offset {
        localEnd = max(localEnd, end)
        advanceHighWatermark()
        return highWatermark
    }

    /// The effect of a follower's fetch.
    package enum FetchVerdict: Hashable, Sendable {
        case recorded
        /// The follower is not in the ISR, and may join.
        case mayJoin
        /// In the metadata image of this node the replica is not assigned to the partition.
        case unknownReplica
        /// The fetch is from an earlier incarnation of the broker.
        case stale
    }

    /// Records a follower's fetch in this epoch. The follower's log does not diverge from this one. `logEnd` is the log
    /// end offset here, `maxLag` is `replica.lag.time.max.ms`.
    package mutating func recordFetch(
        _ fetch: ReplicaFetch, logEnd: Offset, at now: Instant, maxLag: Duration
    ) -> FetchVerdict {
        guard let index = followers.firstIndex(where: { $0.id == fetch.replica }) else { return .unknownReplica }
        guard followers[index].recordFetch(fetch, leaderEnd: logEnd, at: now) else { return .stale }
        updateJoining(at: index, logEnd: logEnd, now: now, maxLag: maxLag)
        advanceHighWatermark()
        return pending == nil && mayJoin(followers[index]) ? .mayJoin : .recorded
    }

    /// The low watermark: the least log start offset of this replica and the live followers (KIP-107). It is -1 until
    /// all of them have fetched in this epoch.
    package func lowWatermark(localStart: Offset, isLive: (NodeId) -> Bool) -> Offset {
        followers.reduce(localStart) { least, follower in isLive(follower.id) ? min(least, follower.start) : least }
    }

    /// The least log start offset of the maximal ISR: no replica that can lead next has records below it.
    package func confirmedStart(localStart: Offset) -> Offset {
        lowWatermark(localStart: localStart) { isInMaximalInSyncSet($0) || leaving.contains($0) }
    }

    /// Updates `isJoining` of a follower.
    mutating func updateJoining(at index: Int, logEnd: Offset, now: Instant, maxLag: Duration) {
        let follower = followers[index]
        followers[index].isJoining =
            follower.isEligible && !isInMaximalInSyncSet(follower.id)
            && follower.isCaughtUp(leaderEnd: logEnd, at: now, maxLag: maxLag)
    }

    // MARK: The high watermark

    /// Raises the high watermark to the least log end offset of the maximal ISR and of the joining followers. Without
    /// the latter, a follower that is always slightly behind would never reach the high watermark, and could not join.
    mutating func advanceHighWatermark() {
        guard hasEnoughInSync, var least = leastEnd(of: inSync), let joining = leastEnd(of: proposed),
            let left = leastEnd(of: leaving)
        else { return }
        least = min(least, joining, left)
        for follower in followers where follower.isJoining { least = min(least, follower.end ?? least) }
        highWatermark = max(highWatermark, least)
    }

    func isInMaximalInSyncSet(_ id: NodeId) -> Bool { inSync.contains(id) || proposed.contains(id) }

    func follower(_ id: NodeId) -> FollowerProgress? { followers.first { $0.id == id } }

    /// The least end of this node and `ids`; nil if one of them has not fetched in this epoch.
    private func leastEnd(of ids: [NodeId]) -> Offset? {
        var least = localEnd
        for id in ids where id != localId {
            guard let end = follower(id)?.end else { return nil }
            least = min(least, end)
        }
        return least
    }
}

/// The state of a led partition in the metadata image.
package struct LeaderState: Hashable, Sendable {
    package var partitionEpoch: Int32
    package var replicas: [NodeId]
    package var inSync: [NodeId]
    package var isRecovering: Bool

    package init(partitionEpoch: Int32, replicas: [NodeId], inSync: [NodeId], isRecovering: Bool) {
        self.partitionEpoch = partitionEpoch
        self.replicas = replicas
        self.inSync = inSync
        self.isRecovering = isRecovering
    }
}
