// The leader's side of replication: follower progress, parked follower fetches and ISR changes.
//
// `PartitionLeader` makes the decisions. These functions call it under the partition's lock, then publish the resulting
// high watermark, which completes waiting acks=all requests. The caller sends ISR proposals to the controller. `maxLag`
// is `replica.lag.time.max.ms`.

package import Basics
import Log
import Synchronization

/// Why the leader ignores a follower's fetch. `stale` means that the fetch has an older broker epoch than a previous
/// one.
package enum ReplicaFetchError: Error, Hashable, Sendable {
    case notLeader
    case unknownReplica
    case stale
}

extension Partition {
    /// Records a follower's fetch in `epoch`. Returns whether the follower may join the in-sync replicas. The caller
    /// has checked that the follower's log does not diverge from this one below the fetch offset.
    package func recordFetch(
        _ fetch: ReplicaFetch, in epoch: LeaderEpoch, at now: Instant, maxLag: Duration
    ) -> Result<Bool, ReplicaFetchError> {
        let logStart = log.startOffset
        let end = log.endOffset
        let (outcome, committed, watchers) = state.withLock {
            state -> (PartitionLeader.FollowerFetchOutcome?, Offset, [Watcher]) in
            guard state.leader?.epoch == epoch else { return (nil, .zero, []) }
            // This fetch supersedes the one that an earlier session of the follower repeats.
            var watchers = state.takeIdleFetches { $0.follower == fetch.replica }
            let start = state.leader?.follower(fetch.replica)?.start
            let outcome = state.leader?.recordFetch(fetch, logStart: logStart, logEnd: end, at: now, maxLag: maxLag)
            if start != state.leader?.follower(fetch.replica)?.start { watchers += state.takeLowWatermarkWatchers() }
            return (outcome, state.leader?.highWatermark ?? .zero, watchers)
        }
        for watcher in watchers { watcher.notify() }
        switch outcome {
        case nil: return .failure(.notLeader)
        case .unknownReplica: return .failure(.unknownReplica)
        case .stale: return .failure(.stale)
        case .recorded, .mayJoin:
            raiseHighWatermark(to: committed)
            return .success(outcome == .mayJoin)
        }
    }

    /// Checks a follower's log for divergence, given the `epoch` of its last record before `offset`. Returns the
    /// highest epoch that the logs may share and its end offset in this log (KIP-595). Returns nil if the logs match or
    /// `offset` is below the log start offset.
    package func divergence(of epoch: LeaderEpoch, before offset: Offset) -> (epoch: LeaderEpoch, end: Offset)? {
        guard epoch.rawValue >= 0, offset >= log.startOffset,
            let epochEnd = log.epochs.endOffset(for: epoch, end: log.endOffset),
            epochEnd.epoch < epoch || epochEnd.end < offset
        else { return nil }
        return epochEnd
    }

    /// Whether `proposal` could have any effect. It is much cheaper than that call.
    package var needsInSyncCheck: Bool {
        state.withLock { $0.leader?.needsInSyncCheck(logEnd: log.endOffset) ?? false }
    }

    /// Returns the next ISR change to propose and marks it as in flight. Returns nil if none is needed or one is
    /// already in flight. `eligible` maps ISR-eligible brokers, including this one, to their broker epochs.
    package func proposal(at now: Instant, maxLag: Duration, eligible: [NodeId: Int64]) -> InSyncProposal? {
        let end = log.endOffset
        let start = log.startOffset
        let (proposal, committed) = state.withLock { state in
            // An append publishes the log end offset before it wakes the idle followers.
            state.recordIdleFollowers()
            let proposal = state.leader?.proposal(
                logStart: start, logEnd: end, at: now, maxLag: maxLag, eligible: eligible)
            return (proposal, state.leader?.highWatermark)
        }
        if let committed { raiseHighWatermark(to: committed) }
        return proposal
    }

    /// Handles the controller's response to a proposal.
    package func handleResponse(_ response: InSyncResponse, to proposal: InSyncProposal) -> InSyncStep {
        let (step, committed) = state.withLock { state in
            let step = state.leader?.handleResponse(response, to: proposal)
            return (step ?? .done, state.leader?.highWatermark)
        }
        if let committed { raiseHighWatermark(to: committed) }
        rejectIfUnderMinIsr()
        return step
    }

    // MARK: Watching

    /// A parked fetch of a follower.
    struct ReplicaWatcher: Sendable {
        var id: UInt64
        /// The fetch wakes when the high watermark exceeds this value. If nil, only new records wake it.
        var highWatermark: Offset?
        var notify: @Sendable () -> Void
    }

    /// Calls `notify` once, on any thread, when the log end offset exceeds `offset` or the high watermark exceeds the
    /// follower's `highWatermark`, if given (KIP-1166). Returns nil without calling `notify` if either is already true
    /// or this replica is not the leader.
    ///
    /// The watcher is also notified when this replica stops leading.
    package func watchForReplica(
        at offset: Offset, knowing highWatermark: Offset?, notify: @escaping @Sendable () -> Void
    ) -> WatchToken? {
        state.withLock { state in
            let hasAdvanced = highWatermark.map { self.highWatermark > $0 } ?? false
            guard log.endOffset <= offset, !hasAdvanced, state.leader != nil else { return nil }
            state.lastWatcherId += 1
            state.replicaWatchers.append(
                ReplicaWatcher(id: state.lastWatcherId, highWatermark: highWatermark, notify: notify))
            return WatchToken(id: state.lastWatcherId)
        }
    }
}

extension Partition {
    /// The minimum log start offset of this replica and its live followers, or nil if this replica is not the leader.
    package func lowWatermark(isLive: (NodeId) -> Bool) -> Offset? {
        let start = log.startOffset
        return leader?.lowWatermark(localStart: start, isLive: isLive)
    }

    /// Calls `notify` once, on any thread, when a follower's log start offset changes or this replica stops leading.
    /// Earlier changes are not reported, so read `lowWatermark` after this call.
    package func watchLowWatermark(notify: @escaping @Sendable () -> Void) -> WatchToken {
        state.withLock { state in
            state.lastWatcherId += 1
            state.lowWatermarkWatchers.append(Watcher(id: state.lastWatcherId, notify: notify))
            return WatchToken(id: state.lastWatcherId)
        }
    }
}

extension Partition.State {
    mutating func takeLowWatermarkWatchers() -> [Partition.Watcher] {
        defer { lowWatermarkWatchers = [] }
        return lowWatermarkWatchers
    }

    /// Removes and returns the watchers of all followers, whether their fetches are parked or idle.
    mutating func takeFollowerWatchers() -> [Partition.Watcher] {
        let parked = takeReplicaWatchers { _ in true }
        return idleFetches.isEmpty ? parked : parked + takeIdleFetches { $0.follower != nil }
    }

    /// Removes and returns the watchers of followers for which `shouldWake` returns true.
    mutating func takeReplicaWatchers(_ shouldWake: (Partition.ReplicaWatcher) -> Bool) -> [Partition.Watcher] {
        guard !replicaWatchers.isEmpty else { return [] }
        let due = replicaWatchers.filter(shouldWake)
        replicaWatchers.removeAll(where: shouldWake)
        return due.map { Partition.Watcher(id: $0.id, notify: $0.notify) }
    }
}
