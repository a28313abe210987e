// The roles of a replica: leader, follower, or neither while the partition has no leader.
//
// A role begins when the lane is free, so that the last appends of the earlier role come before it in the log, with the
// old epoch. A change that waits for the lane is dropped if a later one has come.

package import Basics
package import Environment
import Log
import Synchronization

extension Partition {
    /// Makes this replica the leader in `epoch`, or applies a new state of the partition in the same epoch. If the role
    /// must wait for the lane, `late` is called after it has begun.
    package func lead(
        as localId: NodeId, epoch: LeaderEpoch, image: LeaderState, minimumInSync: Int, at now: Instant,
        on loop: any EventLoop, late: @escaping @Sendable () -> Void = {}
    ) {
        enum Next { case update(Offset), begin(UInt64) }
        let next = state.withLock { state -> Next in
            if state.leader?.epoch == epoch {
                state.leader?.minimumInSync = minimumInSync
                state.leader?.follow(image, at: now)
                return .update(state.leader?.highWatermark ?? .zero)
            }
            state.follower = nil
            state.roleNumber += 1
            return .begin(state.roleNumber)
        }
        switch next {
        case .update(let committed):
            raiseHighWatermark(to: committed)
            rejectTooFewInSync()
        case .begin(let number):
            acquireLane { isLate in
                defer { if isLate { late() } }
                self.beginLeading(
                    number, at: now, on: loop
                ) { start, counted, committed in
                    PartitionLeader(
                        localId: localId, epoch: epoch, state: image, minimumInSync: minimumInSync, epochStart: start,
                        countedEnd: counted, highWatermark: committed, at: now)
                }
            }
        }
    }

    private func beginLeading(
        _ number: UInt64, at now: Instant, on loop: any EventLoop,
        make: @escaping @Sendable (_ start: Offset, _ counted: Offset, _ committed: Offset) -> PartitionLeader
    ) {
        defer { releaseLane(on: loop) }
        let policy = state.withLock { $0.roleNumber == number ? $0.syncPolicy : nil }
        // With an incomplete truncation the log rejects writes: another replica must lead.
        guard let policy, !log.needsTruncationRetry else { return }
        let end = log.endOffset
        assert(log.startOffset <= highWatermark, "only committed records are deleted")
        let counted = countedEnd(policy)
        let leader = make(end, counted, highWatermark)
        log.beginEpoch(leader.epoch)
        ttlEnd.store(end.rawValue, ordering: .releasing)
        // A later change of role has completed all parked requests.
        let begins = state.withLock { state in
            guard state.roleNumber == number else { return false }
            precondition(
                state.isWriting && state.follower == nil,
                "a replica begins to lead with the lane, and not while it follows")
            state.leader = leader
            return true
        }
        guard begins else { return }
        raiseHighWatermark(to: leader.highWatermark)
        rejectTooFewInSync()
        if counted < end { onSyncDue(self) }
    }

    /// Makes this replica a follower of `leader`. Rejects queued and parked appends, and notifies all watchers.
    package func follow(_ leader: NodeId, epoch: LeaderEpoch, on loop: any EventLoop) {
        let follower = PartitionFollower(leader: leader, epoch: epoch)
        let number = state.withLock { state -> UInt64? in
            guard state.follower != follower else { return nil }
            state.roleNumber += 1
            return state.roleNumber
        }
        guard let number else { return }
        stepDown()
        acquireLane { _ in
            defer { self.releaseLane(on: loop) }
            guard self.state.withLock({ $0.roleNumber == number }) else { return }
            self.log.forgetEmptyEpochs()
            self.state.withLock { state in
                guard state.roleNumber == number else { return }
                precondition(
                    state.isWriting && state.leader == nil,
                    "a replica begins to follow with the lane, and not while it leads")
                state.follower = follower
            }
        }
    }

    /// Ends the role: the replica neither leads nor follows.
    package func resign() {
        state.withLock { $0.roleNumber += 1 }
        stepDown()
    }

    private func stepDown() {
        let (waiting, watchers, unwritten) = state.withLock { state in
            let unwritten = state.queue.byteCount
            let completions =
                state.queue.map(\.completion) + state.unacknowledged.map(\.completion)
                + state.unsynced.map(\.completion)
            let watchers = state.watchers + state.takeReplicaWatchers { _ in true } + state.takeStartWatchers()
            state.leader = nil
            state.follower = nil
            state.queue = []
            state.unacknowledged = []
            state.unsynced = []
            state.watchers = []
            return (completions, watchers, unwritten)
        }
        directory.returnSpace(unwritten)
        ids.withLock { $0.filter = nil }
        for completion in waiting { completion(.done(.rejected(.notLeader))) }
        for watcher in watchers { watcher.notify() }
    }

    /// Rejects the parked appends with acks=all if the ISR has become smaller than `min.insync.replicas`.
    func rejectTooFewInSync() {
        let waiting = state.withLock { state -> [Unacknowledged] in
            guard !state.unacknowledged.isEmpty, let leader = state.leader, !leader.hasEnoughInSync else { return [] }
            defer { state.unacknowledged = [] }
            return state.unacknowledged
        }
        for entry in waiting { entry.completion(.done(.rejected(.notEnoughReplicasAfterAppend))) }
    }

    // MARK: The lane

    /// Takes the lane and runs `body`: now if the lane is free, or later on the thread that releases it. `releaseLane`
    /// must be called after `body`.
    func acquireLane(_ body: @escaping @Sendable (_ isLate: Bool) -> Void) {
        let isMine = state.withLock { state in
            guard !state.isWriting else {
                state.laneWaiters.append { body(true) }
                return false
            }
            assert(state.laneWaiters.isEmpty, "nobody waits for a lane that is free")
            state.isWriting = true
            return true
        }
        if isMine { body(false) }
    }

    /// Releases the lane, or passes it to the next user. Any thread may call.
    func releaseLane(on loop: any EventLoop) {
        let hasMore = state.withLock { state in
            assert(state.isWriting, "only the user of the lane releases it")
            state.isWriting = state.hasMore
            return state.isWriting
        }
        if hasMore { loop.post { self.passLane(on: loop) } }
    }
}
