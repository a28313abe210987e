// Tells fetch sessions when a partition that they no longer read has changed (`IdlePartitions`).
//
// Invariant: while an idle fetch is registered, repeating it would return the same empty result. Whatever changes the
// replica's role, epoch, ISR or offsets therefore wakes the idle fetches afterward. An unnecessary wakeup only costs a
// read. `watchIdle` compares the state under the same lock, so it cannot miss a concurrent change.
//
// An idle follower is still caught up whenever it sends a request in its session. The leader state learns the time of
// the last one when the idle fetch is removed, and before each ISR decision.

package import Basics
import Log
import Synchronization

/// A read that found no records, and the state that it saw.
package struct IdleRead: Sendable {
    package enum Client: Sendable {
        /// `mayUseFollower` allows reading from a follower replica (KIP-392).
        case consumer(mayUseFollower: Bool)
        case follower(ReplicaFetch)
        /// The periodic deletion of a queue's consumed records, which also watches the progress of the queue's groups.
        case queueDeletion
    }

    let client: Client
    /// The client's current leader epoch; negative if unknown.
    let leaderEpoch: LeaderEpoch
    let logStart: Offset
    let lastStable: Offset
    let highWatermark: Offset

    package init(
        by client: Client, leaderEpoch: LeaderEpoch, logStart: Offset, lastStable: Offset, highWatermark: Offset
    ) {
        self.client = client
        self.leaderEpoch = leaderEpoch
        self.logStart = logStart
        self.lastStable = lastStable
        self.highWatermark = highWatermark
    }
}

/// A session's registration with an idle partition.
struct IdleFetch: Sendable {
    let session: IdlePartitions
    let token: IdlePartitions.Token
    let read: IdleRead

    var follower: NodeId? { if case .follower(let fetch) = read.client { fetch.replica } else { nil } }
    var isQueueDeletion: Bool { if case .queueDeletion = read.client { true } else { false } }
}

extension Partition {
    /// Raises the log start offset like `PartitionLog.advanceStart`, and tells the fetch sessions.
    package func advanceStart(to offset: Offset) {
        log.advanceStart(to: offset)
        announceStartOffset()
        directory.changes.mark()
    }

    /// Wakes the idle fetches that have not seen the current log start offset.
    package func announceStartOffset() {
        let start = log.startOffset
        wakeIdleFetches { $0.read.logStart != start }
    }

    func wakeIdleFetches(where shouldWake: (IdleFetch) -> Bool = { _ in true }) {
        for watcher in state.withLock({ $0.takeIdleFetches(where: shouldWake) }) { watcher.notify() }
    }

    /// Registers `fetch`, or returns false if its read is already outdated or its follower must keep being checked.
    func watchIdle(_ fetch: IdleFetch) -> Bool {
        let read = fetch.read
        return state.withLock { state in
            guard read.highWatermark == highWatermark, read.lastStable == lastStableOffset,
                read.logStart == log.startOffset
            else { return false }
            let epoch: LeaderEpoch?
            switch read.client {
            case .consumer(let mayUseFollower):
                epoch = state.leader?.epoch ?? (mayUseFollower ? state.follower?.epoch : nil)
            case .queueDeletion: epoch = state.leader?.epoch ?? state.follower?.epoch
            case .follower(let repeated):
                guard repeated.offset == log.endOffset, state.leader?.mayBeIdle(after: repeated) == true else {
                    return false
                }
                epoch = state.leader?.epoch
            }
            guard let epoch, read.leaderEpoch.rawValue < 0 || read.leaderEpoch == epoch else { return false }
            state.idleFetches.append(fetch)
            return true
        }
    }

    func unwatchIdle(_ token: IdlePartitions.Token, of session: IdlePartitions) {
        state.withLock { state in
            state.recordIdleFollowers()
            state.idleFetches.removeAll { $0.token == token && $0.session === session }
        }
    }
}

extension Partition.State {
    /// Removes the idle fetches for which `shouldWake` returns true, and returns watchers that notify their sessions.
    mutating func takeIdleFetches(where shouldWake: (IdleFetch) -> Bool = { _ in true }) -> [Partition.Watcher] {
        guard idleFetches.contains(where: shouldWake) else { return [] }
        recordIdleFollowers()
        let due = idleFetches.filter(shouldWake)
        idleFetches.removeAll(where: shouldWake)
        return due.map { fetch in Partition.Watcher(id: 0) { fetch.session.markChanged(fetch.token) } }
    }

    /// Credits each idle follower with the last request of its session.
    mutating func recordIdleFollowers() {
        for fetch in idleFetches {
            if let follower = fetch.follower { leader?.recordRepeatedFetch(of: follower, at: fetch.session.lastFetch) }
        }
    }
}
