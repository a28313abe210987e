// The leader's side of replication: progress of followers, parked fetches, and changes of the in-sync replicas.

package import Basics
import Log
import Synchronization

/// Why the leader ignores a follower's fetch.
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
        let end = log.endOffset
        let (verdict, committed, watchers) = state.withLock {
            state -> (PartitionLeader.FetchVerdict?, Offset, [Watcher]) in
            guard state.leader?.epoch == epoch else { return (nil, .zero, []) }
            let start = state.leader?.follower(fetch.replica)?.start
            let verdict = state.leader?.recordFetch(fetch, logEnd: end, at: now, maxLag: maxLag)
            let isDeleted = start != state.leader?.follower(fetch.replica)?.start
            return (verdict, state.leader?.highWatermark ?? .zero, isDeleted ? state.takeStartWatchers() : [])
        }
        for watcher in watchers { watcher.notify() }
        switch verdict {
        case nil: return .failure(.notLeader)
        case .unknownReplica: return .failure(.unknownReplica)
        case .stale: return .failure(.stale)
        case .recorded, .mayJoin:
            raiseHighWatermark(to: committed)
            return .success(verdict == .mayJoin)
        }
    }

    /// Compares this log with that of a follower whose last record before `offset` has `epoch`. If they diverge,
    /// returns the greatest epoch that both may have, and its end offset in this log (KIP-595). Nil if they do not, or
    /// if `offset` is deleted here.
    package func divergence(of epoch: LeaderEpoch, before offset: Offset) -> (epoch: LeaderEpoch, end: Offset)? {
        guard epoch.rawValue >= 0, offset >= log.startOffset,
            let answer = log.epochs.endOffset(for: epoch, end: log.endOffset),
            answer.epoch < epoch || answer.end < offset
        else { return nil }
        return answer
    }

    /// Returns the next change of the in-sync replicas to propose; nil if none is due or one is in flight. `eligible`
    /// has the broker epochs of the brokers that may be in sync, also of this one.
    package func proposal(at now: Instant, maxLag: Duration, eligible: [NodeId: Int64]) -> InSyncProposal? {
        let end = log.endOffset
        let (proposal, committed) = state.withLock { state in
            let proposal = state.leader?.proposal(logEnd: end, at: now, maxLag: maxLag, eligible: eligible)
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
        rejectTooFewInSync()
        return step
    }

    // MARK: Watching

    /// A parked fetch of a follower.
    struct ReplicaWatcher: Sendable {
        var id: UInt64
        /// A higher high watermark wakes the fetch; nil if only records do.
        var highWatermark: Offset?
        var notify: @Sendable () -> Void
    }

    /// Calls `notify` once, on any thread, when the log end offset rises above `offset`, or the high watermark above
    /// the one that the follower knows (KIP-1166); without `highWatermark` only the former. Returns nil, and does not
    /// call it, if one of them is above already.
    package func watchForReplica(
        at offset: Offset, knowing highWatermark: Offset?, notify: @escaping @Sendable () -> Void
    ) -> WatchToken? {
        state.withLock { state in
            let isNews = highWatermark.map { self.highWatermark > $0 } ?? false
            guard log.endOffset <= offset, !isNews, state.leader != nil else { return nil }
            state.nextWatcher += 1
            state.replicaWatchers.append(
                ReplicaWatcher(id: state.nextWatcher, highWatermark: highWatermark, notify: notify))
            return WatchToken(id: state.nextWatcher)
        }
    }
}

extension Partition {
    /// The least log start offset of this replica and the live followers; nil if this one does not lead.
    package func lowWatermark(isLive: (NodeId) -> Bool) -> Offset? {
        let start = log.startOffset
        return leader?.lowWatermark(localStart: start, isLive: isLive)
    }

    /// Calls `notify` once, on any thread, when the log start offset of a follower changes, or this replica stops
    /// leading. The caller must read `lowWatermark` after this call, since earlier changes do not count.
    package func watchLowWatermark(notify: @escaping @Sendable () -> Void) -> WatchToken {
        state.withLock { state in
            state.nextWatcher += 1
            state.startWatchers.append(Watcher(id: state.nextWatcher, notify: notify))
            return WatchToken(id: state.nextWatcher)
        }
    }
}

extension Partition.State {
    mutating func takeStartWatchers() -> [Partition.Watcher] {
        defer { startWatchers = [] }
        return startWatchers
    }

    /// Removes and returns the watchers of followers for which `isDue` returns true.
    mutating func takeReplicaWatchers(_ isDue: (Partition.ReplicaWatcher) -> Bool) -> [Partition.Watcher] {
        guard !replicaWatchers.isEmpty else { return [] }
        let due = replicaWatchers.filter(isDue)
        replicaWatchers.removeAll(where: isDue)
        return due.map { Partition.Watcher(id: $0.id, notify: $0.notify) }
    }
}
