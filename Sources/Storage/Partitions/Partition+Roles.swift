// Role transitions of a replica (leader, follower, or neither), and acquisition of the append lane.
//
// A new role takes effect only after it acquires the lane, so that appends in progress finish first, under the old
// epoch. A transition waiting for the lane is dropped if a newer one supersedes it.
//
// The append lane is a non-blocking lock that allows one log writer at a time. Stepping down does not wait for it.
// `roleGeneration` counts role changes to detect superseded ones. `LocalReplicas` assigns the roles from the cluster
// metadata.

package import Basics
package import Environment
import Log
import Synchronization

extension Partition {
    /// Makes this replica the leader in `epoch`, or applies updated partition metadata within the same epoch. If the
    /// transition has to wait for the lane, `onDeferred` is called once it has run.
    ///
    /// The replica does not become leader while its log is partly truncated.
    package func becomeLeader(
        as localId: NodeId, epoch: LeaderEpoch, image: LeaderState, minimumInSync: Int, at now: Instant,
        on loop: any EventLoop, onDeferred: @escaping @Sendable () -> Void = {}
    ) {
        enum Next { case update(Offset), begin(UInt64) }
        let next = state.withLock { state -> Next in
            if state.leader?.epoch == epoch {
                state.leader?.minimumInSync = minimumInSync
                state.leader?.applyMetadata(image, at: now)
                return .update(state.leader?.highWatermark ?? .zero)
            }
            state.follower = nil
            state.roleGeneration += 1
            return .begin(state.roleGeneration)
        }
        wakeIdleFetches()
        switch next {
        case .update(let committed):
            raiseHighWatermark(to: committed)
            rejectIfUnderMinIsr()
        case .begin(let generation):
            acquireLane { wasDeferred in
                defer { if wasDeferred { onDeferred() } }
                self.beginLeading(
                    generation, at: now, on: loop
                ) { start, localEnd, committed in
                    PartitionLeader(
                        localId: localId, epoch: epoch, state: image, minimumInSync: minimumInSync, epochStart: start,
                        acknowledgeableEnd: localEnd, highWatermark: committed, at: now)
                }
            }
        }
    }

    private func beginLeading(
        _ generation: UInt64, at now: Instant, on loop: any EventLoop,
        makeLeader: @escaping @Sendable (_ start: Offset, _ localEnd: Offset, _ committed: Offset) -> PartitionLeader
    ) {
        defer { releaseLane(on: loop) }
        let policy = state.withLock { $0.roleGeneration == generation ? $0.syncPolicy : nil }
        // A partly truncated log rejects writes, so another replica must lead.
        guard let policy, !log.needsTruncationRetry else { return }
        let end = log.endOffset
        assert(log.startOffset <= highWatermark, "only committed records are deleted")
        let localEnd = acknowledgeableEnd(policy)
        let leader = makeLeader(end, localEnd, highWatermark)
        log.beginEpoch(leader.epoch)
        ttlEnd.store(end.rawValue, ordering: .releasing)
        // Check again for a newer role change, which has already completed all parked requests.
        let isCurrent = state.withLock { state in
            guard state.roleGeneration == generation else { return false }
            precondition(
                state.isLaneHeld && state.follower == nil,
                "becoming leader requires the append lane and no follower state")
            state.leader = leader
            return true
        }
        guard isCurrent else { return }
        wakeIdleFetches()
        raiseHighWatermark(to: leader.highWatermark)
        rejectIfUnderMinIsr()
        if localEnd < end { onSyncDue(self) }
    }

    /// Makes this replica a follower of `leader`. Rejects queued and parked appends, and notifies all watchers.
    package func becomeFollower(_ leader: NodeId, epoch: LeaderEpoch, on loop: any EventLoop) {
        let follower = PartitionFollower(leader: leader, epoch: epoch)
        let generation = state.withLock { state -> UInt64? in
            guard state.follower != follower else { return nil }
            state.roleGeneration += 1
            return state.roleGeneration
        }
        guard let generation else { return }
        stepDown()
        acquireLane { _ in
            defer { self.releaseLane(on: loop) }
            guard self.state.withLock({ $0.roleGeneration == generation }) else { return }
            self.log.removeEmptyEpochs()
            self.state.withLock { state in
                guard state.roleGeneration == generation else { return }
                precondition(
                    state.isLaneHeld && state.leader == nil,
                    "becoming follower requires the append lane and no leader state")
                state.follower = follower
            }
        }
    }

    /// Leaves the replica without a role, neither leader nor follower.
    package func resign() {
        state.withLock { $0.roleGeneration += 1 }
        stepDown()
    }

    /// Clears the role, rejects all queued and parked appends with `.notLeader`, and wakes all watchers.
    private func stepDown() {
        let (waiting, watchers, reservedBytes) = state.withLock { state in
            let reservedBytes = state.queue.byteCount
            let completions =
                state.queue.map(\.completion) + state.commitWaiters.map(\.completion)
                + state.syncWaiters.map(\.completion)
            var watchers = state.watchers + state.takeReplicaWatchers { _ in true } + state.takeLowWatermarkWatchers()
            watchers += state.takeIdleFetches()
            state.leader = nil
            state.follower = nil
            state.queue = []
            state.commitWaiters = []
            state.syncWaiters = []
            state.watchers = []
            return (completions, watchers, reservedBytes)
        }
        directory.releaseSpace(reservedBytes)
        deduplication.withLock { $0.filter = nil }
        for completion in waiting { completion(.done(.rejected(.notLeader))) }
        for watcher in watchers { watcher.notify() }
    }

    /// Rejects the parked appends with acks=all if the ISR has become smaller than `min.insync.replicas`.
    func rejectIfUnderMinIsr() {
        let waiting = state.withLock { state -> [CommitWaiter] in
            guard !state.commitWaiters.isEmpty, let leader = state.leader, !leader.hasEnoughInSync else { return [] }
            defer { state.commitWaiters = [] }
            return state.commitWaiters
        }
        for entry in waiting { entry.completion(.done(.rejected(.notEnoughReplicasAfterAppend))) }
    }

    // MARK: Append lane

    /// Acquires the lane and runs `body`, immediately if the lane is free, and otherwise on the thread that hands it
    /// over. `body` is told whether it had to wait, and must ensure that `releaseLane` is called.
    func acquireLane(_ body: @escaping @Sendable (_ wasDeferred: Bool) -> Void) {
        let didAcquire = state.withLock { state in
            guard !state.isLaneHeld else {
                state.laneWaiters.append { body(true) }
                return false
            }
            assert(state.laneWaiters.isEmpty, "a free append lane must have no waiters")
            state.isLaneHeld = true
            return true
        }
        if didAcquire { body(false) }
    }

    /// Takes the lane for good, so that the log can be closed. Waiting operations run first, and so do appends until
    /// their queue is empty; later ones never complete. `completion` runs on `loop`.
    package func closeLane(on loop: any EventLoop, completion: @escaping @Sendable () -> Void) {
        acquireLane { _ in
            guard self.state.withLock({ !$0.queue.isEmpty }) else { return loop.post(completion) }
            self.closeLane(on: loop, completion: completion)
            loop.post { self.handOverLane(on: loop, appendsFirst: true) }
        }
    }

    /// Releases the lane or hands it to the next waiter. May be called from any thread.
    func releaseLane(on loop: any EventLoop) {
        let hasMore = state.withLock { state in
            assert(state.isLaneHeld, "the append lane must be held to release it")
            state.isLaneHeld = state.hasPendingWork
            return state.isLaneHeld
        }
        if hasMore { loop.post { self.handOverLane(on: loop) } }
    }
}
