// Voter set changes, applied one at a time (KIP-853). The leader appends the new voter set, which takes effect from
// that record on. It responds once the record is committed or, if the request says so, once it is written.
//
// A static quorum lists its voters in `controller.quorum.voters`, without directory IDs. Upgrading to kraft.version 1
// records them in the log once; only then can the voter set change.

package import Basics

/// A requested change to the voter set.
package enum VoterChange: Hashable, Sendable {
    case add(Voter)
    case remove(ReplicaKey)
    case update(Voter)
    /// Record the statically configured voters and their directory IDs in the log (upgrade to kraft.version 1).
    case recordInLog
}

/// The reason a voter set change failed.
package enum VoterChangeError: Error, Hashable, Sendable {
    case notLeader
    /// The voters cannot change at this kraft.version.
    case unsupported
    case duplicateVoter
    case voterNotFound
    /// The change is not possible now: another one is in progress, the leader has committed nothing in its epoch yet,
    /// the new voter lags behind, or too few of the remaining voters follow the leader.
    case timedOut
}

/// A voter set change in progress.
struct PendingVoterChange: Sendable {
    /// Identifies the request to respond to; nil once the response is sent.
    var token: UInt64?
    /// Whether to respond as soon as the record is written, without waiting for the commit (KIP-853, AckWhenCommitted
    /// is false).
    var finishesWhenWritten: Bool
    /// The offset after the record; nil until it is appended.
    var end: Offset?
    var deadline: Instant
}

extension Quorum {
    /// Starts a voter set change. Rejects it while another change is in progress, or before the leader has committed a
    /// record in its epoch. Otherwise two leaders could commit with disjoint majorities.
    package mutating func changeVoters(
        _ change: VoterChange, token: UInt64, deadline: Instant, finishesWhenWritten: Bool = false, now: Instant
    ) -> [Effect] {
        do throws(VoterChangeError) {
            let changed = try voters(after: change, now: now)
            pendingVoterChange = PendingVoterChange(
                token: token, finishesWhenWritten: finishesWhenWritten, deadline: deadline)
            emit(.appendVoters(changed))
        } catch {
            emit(.finishVoterChange(error, token: token))
        }
        return advance(now)
    }

    /// Dry-runs `change` and returns its error, or nil if it would be accepted.
    package func voterChangeError(for change: VoterChange, now: Instant) -> VoterChangeError? {
        do throws(VoterChangeError) {
            _ = try voters(after: change, now: now)
            return nil
        } catch {
            return error
        }
    }

    /// Copies the directory IDs from `voters` to the followers that were tracked by node ID only.
    mutating func assignFollowerDirectoryIds(as voters: VoterSet) {
        for index in followers.indices where followers[index].key.directory == .zero {
            if let voter = voters[followers[index].key.id] { followers[index].key = voter.key }
        }
    }

    /// Responds to the pending voter change request, at most once.
    mutating func finishVoterChange(_ error: VoterChangeError?) {
        guard let token = pendingVoterChange?.token else { return }
        pendingVoterChange?.token = nil
        emit(.finishVoterChange(error, token: token))
    }

    private func voters(after change: VoterChange, now: Instant) throws(VoterChangeError) -> VoterSet {
        if change == .recordInLog { return try votersWithDirectories() }
        guard isLeader else { throw .notLeader }
        guard leaderHighWatermark != nil, pendingVoterChange == nil else { throw .timedOut }
        guard voters.isDynamic else { throw .unsupported }
        guard voterHistory.latestOffset < highWatermark else { throw .timedOut }
        switch change {
        case .recordInLog: throw .unsupported
        case .add(let voter):
            guard voters[voter.key.id] == nil else { throw .duplicateVoter }
            guard isFollowing(voter.key, now: now), progress(voter.key)?.caughtUpAt != nil else { throw .timedOut }
            return voters.adding(voter)
        case .remove(let key):
            guard voters.containsExactly(key), voters.voters.count > 1 else { throw .voterNotFound }
            let remaining = voters.removing(key)
            // The new set takes effect before it is committed, so it cannot be undone if it has no working majority.
            let following = remaining.voters.count { $0.key == local || isFollowing($0.key, now: now) }
            guard remaining.isMajority(following) else { throw .timedOut }
            Coverage.mark("quorum: remove a voter")
            return remaining
        case .update(let voter):
            guard voters.containsExactly(voter.key) else { throw .voterNotFound }
            return voters.updating(voter)
        }
    }

    /// Whether the replica has fetched from this leader within the fetch timeout. Otherwise it may be down or recovering.
    private func isFollowing(_ key: ReplicaKey, now: Instant) -> Bool {
        guard let known = progress(key), known.offset != .none else { return false }
        return now - known.lastFetchAt < settings.fetchTimeout
    }

    /// Returns the statically configured voters with their directory IDs. Fails until each of them has fetched from
    /// this leader.
    private func votersWithDirectories() throws(VoterChangeError) -> VoterSet {
        guard isLeader else { throw .notLeader }
        guard !voters.isDynamic else { throw .unsupported }
        guard leaderHighWatermark != nil, pendingVoterChange == nil else { throw .timedOut }
        let identified = voters.voters.map { voter in
            var voter = voter
            let directory = voter.key.id == local.id ? local.directory : progress(voter.key)?.directory
            voter.key = ReplicaKey(id: voter.key.id, directory: directory ?? .zero)
            return voter
        }
        guard identified.allSatisfy({ $0.key.directory != .zero }) else { throw .timedOut }
        return VoterSet(identified)
    }
}
