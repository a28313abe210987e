// Leaders (KIP-595, KIP-853). The fetch offset of a follower says how far its log is synced. A record is committed when
// a majority of the voters has synced it, and a record of the leader's own epoch. Changes of the voters are in
// `Quorum+Voters`.
//
// A leader resigns when no majority of the voters fetches from it, so that two leaders do not decide for long.

package import Basics

/// A follower's or observer's replication progress, as tracked by the leader.
package struct ReplicaProgress: Hashable, Sendable {
    package internal(set) var key: ReplicaKey
    /// The directory id in its fetches. The configuration of the voters has no directory ids.
    package var directory: Uuid
    /// Records below this offset are synced there; `none` before the first fetch.
    package var offset = Offset.none
    package var lastFetch: Instant
    /// When its log last had all records of the leader.
    package var caughtUpAt: Instant?
    var lastBegin: Instant?

    init(key: ReplicaKey, at now: Instant) {
        self.key = key
        directory = key.directory
        lastFetch = now
    }
}

/// A fetch that waits for records.
struct ParkedFetch: Sendable {
    var fetch: QuorumRequest.Fetch
    var token: UInt64
    var deadline: Instant
}

extension Quorum {
    /// Time without a fetch after which the leader forgets an observer.
    package static let observerTimeout: Duration = .seconds(300)
    private static let maxFollowers = 1000

    // MARK: Begin and end

    mutating func becomeLeader(_ now: Instant) {
        let granting = voters.voters.map(\.key).filter { votes[$0.id] == true }
        clearRoleState()
        role = .leader
        failedElections = 0
        epochStart = log.end
        electionDeadline = .distantFuture
        followers = otherVoters.map { ReplicaProgress(key: $0.key, at: now) }
        let own = local.id
        updateState { $0.leader = own }
        emit(.lead(state.epoch, granting: granting))
    }

    /// Resigns. The followers with the longest logs are the preferred successors.
    package mutating func resign(now: Instant) -> [Effect] {
        if isLeader { stepDown(now) }
        return advance(now)
    }

    private mutating func stepDown(_ now: Instant) {
        let order = otherVoters.map(\.key).sorted {
            (progress($1)?.offset ?? .none, $0) < (progress($0)?.offset ?? .none, $1)
        }
        clearRoleState()
        role = .resigned
        successors = order
        electionDeadline = now + electionTimeout()
    }

    mutating func leaveLeadership() {
        role = .resigned
        for waiting in parked { emit(.respond(response(.notLeader), token: waiting.token)) }
        parked = []
        finishVoterChange(.notLeader)
        pendingVoterChange = nil
        followers = []
        if hasLed { emitNow(.stopLeading) }
        hasLed = false
    }

    private var otherVoters: [Voter] { voters.voters.filter { !$0.key.refersTo(local) } }

    /// Returns the entry of a follower. If the directory id of the voter is known, a fetch with another id, or with
    /// none, is from another replica and acknowledges nothing for the voter.
    private func index(of key: ReplicaKey) -> Int? {
        followers.firstIndex { $0.key == key }
            ?? followers.firstIndex { $0.key.id == key.id && $0.key.directory == .zero }
    }

    func progress(_ voter: ReplicaKey) -> ReplicaProgress? {
        followers.first { $0.key.id == voter.id && (voter.directory == .zero || $0.key.directory == voter.directory) }
    }

    // MARK: Steps

    mutating func stepLeader(_ now: Instant) -> Bool {
        if now >= checkQuorumAt {
            stepDown(now)
            return true
        }
        if let pending = pendingVoterChange, now >= pending.deadline {
            finishVoterChange(.timedOut)
            pendingVoterChange = nil
        }
        for voter in otherVoters where beginEpochAt(voter) <= now && maySend(voter.key.id) {
            send(.beginEpoch(state.epoch, leader: local.id, voter: voter.key), to: voter.key.id)
            update(voter.key, now: now) { $0.lastBegin = now }
        }
        return false
    }

    /// When the leader resigns unless more voters fetch.
    var checkQuorumAt: Instant {
        let needed = voters.voters.count / 2 + (isVoter ? 0 : 1)
        guard needed > 0 else { return .distantFuture }
        let lastFetchTimes = otherVoters.map { progress($0.key)?.lastFetch ?? Instant(nanoseconds: 0) }.sorted(by: >)
        return needed <= lastFetchTimes.count
            ? lastFetchTimes[needed - 1] + settings.checkQuorumTimeout : .distantFuture
    }

    private func beginEpochAt(_ voter: Voter) -> Instant {
        guard let known = progress(voter.key), let begun = known.lastBegin else { return Instant(nanoseconds: 0) }
        return max(known.lastFetch, begun) + settings.beginEpochInterval
    }

    var nextBeginEpoch: Instant {
        let due = otherVoters.filter { !isInFlight(to: $0.key.id) }.map {
            max(beginEpochAt($0), retryAt[$0.key.id] ?? Instant(nanoseconds: 0))
        }
        return due.min() ?? .distantFuture
    }

    private mutating func update(_ key: ReplicaKey, now: Instant, body: (inout ReplicaProgress) -> Void) {
        if let index = index(of: key) {
            body(&followers[index])
            return
        }
        let voters = voters
        followers.removeAll { !voters.contains($0.key) && now - $0.lastFetch > Quorum.observerTimeout }
        guard followers.count < Quorum.maxFollowers else { return }
        var added = ReplicaProgress(key: key, at: now)
        body(&added)
        followers.append(added)
        followers.sort { $0.key < $1.key }
    }

    // MARK: Fetches

    /// Why a request to the leader of `epoch` is rejected; nil if it is not.
    private func requestError(epoch: LeaderEpoch, from replica: ReplicaKey) -> QuorumError? {
        if epoch < state.epoch { return .fencedEpoch }
        if epoch > state.epoch { return .unknownEpoch }
        if !isLeader { return .notLeader }
        return replica.id == local.id ? .invalidRequest : nil
    }

    mutating func receive(_ fetch: QuorumRequest.Fetch, _ token: UInt64, _ now: Instant) {
        let isPossible = fetch.offset >= .zero && fetch.lastEpoch.rawValue >= 0 && fetch.epoch.rawValue >= 0
        let error = isPossible ? requestError(epoch: fetch.epoch, from: fetch.replica) : .invalidRequest
        guard error == nil, fetch.lastEpoch <= fetch.epoch else {
            return emit(.respond(response(error ?? .invalidRequest), token: token))
        }
        let isPrefix = log.compare(end: fetch.offset, epoch: fetch.lastEpoch) == .prefix
        let isCaughtUp = fetch.offset >= log.end
        if fetch.replica.id != .none {
            update(fetch.replica, now: now) { follower in
                follower.lastFetch = now
                if fetch.replica.directory != .zero { follower.directory = fetch.replica.directory }
                guard isPrefix else { return }
                follower.offset = fetch.offset
                if isCaughtUp { follower.caughtUpAt = now }
            }
            if isPrefix { raiseHighWatermark(now) }
        }
        // The new high watermark may have ended the leadership.
        guard isLeader else { return emit(.respond(response(.notLeader), token: token)) }
        parked.append(ParkedFetch(fetch: fetch, token: token, deadline: now + fetch.wait))
    }

    mutating func receive(_ fetch: QuorumRequest.FetchSnapshot, _ token: UInt64, _ now: Instant) {
        if let error = requestError(epoch: fetch.epoch, from: fetch.replica) {
            return emit(.respond(response(error), token: token))
        }
        if fetch.replica.id != .none { update(fetch.replica, now: now) { $0.lastFetch = now } }
        emit(.serveSnapshotChunk(fetch, response(), token: token))
    }

    /// Responds to parked fetches for which there is news, or whose deadline has come.
    mutating func serveParked(_ now: Instant) {
        guard !parked.isEmpty else { return }
        // Until it has committed a record of its own epoch, a leader may know a lower high watermark than its
        // followers. Apache Kafka nodes treat a lower one as a fatal fault, so the leader sends -1 (unknown).
        let committed = committedInEpoch ?? Offset(-1)
        var stillParked: [ParkedFetch] = []
        for waiting in parked {
            let fetch = waiting.fetch
            switch log.compare(end: fetch.offset, epoch: fetch.lastEpoch) {
            case .diverges(let other): emit(.respond(response(nil, body: .diverges(other)), token: waiting.token))
            case .needs(let snapshot):
                emit(.respond(response(nil, body: .needsSnapshot(snapshot)), token: waiting.token))
            case .prefix where fetch.offset < log.end || committed > fetch.highWatermark || now >= waiting.deadline:
                let response = response(nil, body: .entries([], highWatermark: committed))
                emit(.serve(response, from: fetch.offset, token: waiting.token))
            case .prefix: stillParked.append(waiting)
            }
        }
        parked = stillParked
    }

    // MARK: Appending and committing

    /// The high watermark, if this leader has committed a record of its own epoch.
    package var committedInEpoch: Offset? { isLeader && highWatermark > epochStart ? highWatermark : nil }

    /// Appends `batch` to the leader's log, not synced yet. `voters` is set if the batch has a VotersRecord.
    package mutating func appended(_ batch: EntryBatch, voters: VoterSet? = nil, now: Instant) -> [Effect] {
        precondition(isLeader && batch.epoch == state.epoch, "only the leader appends, in its own epoch")
        log.append(batch)
        if let voters {
            if !self.voters.isDynamic { assignFollowerDirectoryIds(as: voters) }
            voterHistory.append(voters, at: batch.base)
            if let pending = pendingVoterChange, pending.end == nil {
                pendingVoterChange?.end = batch.end
                if pending.finishesWhenWritten { finishVoterChange(nil) }
            }
        }
        return advance(now)
    }

    /// Commits the records that a majority of the voters has synced.
    mutating func raiseHighWatermark(_ now: Instant) {
        var ends = otherVoters.map { progress($0.key)?.offset ?? .none }
        if isVoter { ends.append(log.durableEnd) }
        ends.sort(by: >)
        guard !ends.isEmpty else { return }
        let end = min(ends[voters.voters.count / 2], log.end)
        guard end > epochStart,
            end > highWatermark
        else { return }
        commit(upTo: end)
        if let pending = pendingVoterChange, let changed = pending.end, changed <= end {
            finishVoterChange(nil)
            pendingVoterChange = nil
        }
        // A leader that was removed from the voters resigns when the removal is committed.
        if !isVoter, voterHistory.latestOffset < end { stepDown(now) }
    }
}
