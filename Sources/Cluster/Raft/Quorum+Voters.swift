// Changes of the voters, one at a time (KIP-853). The leader appends the new voters, which count from that record on,
// and responds when the record is committed, or, if the request asks for it, when it is written.
//
// With `controller.quorum.voters` the configuration has the voters, without directory ids. An upgrade to kraft.version
// 1 records them in the log once; only then can they change.

package import Basics

/// A change of the voters.
package enum VoterChange: Hashable, Sendable {
    case add(Voter)
    case remove(ReplicaKey)
    case update(Voter)
    /// Record the voters of the configuration in the log, with their directory ids (kraft.version 1).
    case recordInLog
}

/// Why the voters were not changed.
package enum VoterChangeError: Error, Hashable, Sendable {
    case notLeader
    /// The voters cannot change at this kraft.version.
    case unsupported
    case duplicateVoter
    case voterNotFound
    /// The change is not possible now: another one is in progress, the leader has committed nothing in its epoch yet,
    /// or the new voter lags behind.
    case timedOut
}

/// A change in progress.
struct PendingChange: Sendable {
    /// The request to respond to; nil if it has its response.
    var token: UInt64?
    /// The request gets its response when the record is written, committed or not (KIP-853, AckWhenCommitted).
    var finishesWhenWritten: Bool
    /// The offset after the record; nil until it is appended.
    var end: Offset?
    var deadline: Instant
}

extension Quorum {
    /// Changes the voters. Rejects a change while another one is in progress, or before the leader has committed a
    /// record in its epoch: else two leaders could commit with majorities that have no voter in common.
    package mutating func changeVoters(
        _ change: VoterChange, token: UInt64, deadline: Instant, finishesWhenWritten: Bool = false, now: Instant
    ) -> [Effect] {
        do throws(VoterChangeError) {
            let changed = try voters(after: change, now: now)
            pendingVoterChange = PendingChange(
                token: token, finishesWhenWritten: finishesWhenWritten, deadline: deadline)
            emit(.appendVoters(changed))
        } catch {
            emit(.finishVoterChange(error, token: token))
        }
        return advance(now)
    }

    /// Why the change would be rejected now; nil if it would not be.
    package func voterChangeError(for change: VoterChange, now: Instant) -> VoterChangeError? {
        do throws(VoterChangeError) {
            _ = try voters(after: change, now: now)
            return nil
        } catch {
            return error
        }
    }

    /// Gives the followers that were known by their ids alone the directory ids of `voters`.
    mutating func assignFollowerDirectoryIds(as voters: VoterSet) {
        for index in followers.indices where followers[index].key.directory == .zero {
            if let voter = voters[followers[index].key.id] { followers[index].key = voter.key }
        }
    }

    /// Responds to the request for the change in progress, once.
    mutating func finishVoterChange(_ error: VoterChangeError?) {
        guard let token = pendingVoterChange?.token else { return }
        pendingVoterChange?.token = nil
        emit(.finishVoterChange(error, token: token))
    }

    private func voters(after change: VoterChange, now: Instant) throws(VoterChangeError) -> VoterSet {
        if change == .recordInLog { return try votersWithDirectories() }
        guard isLeader else { throw .notLeader }
        guard committedInEpoch != nil, pendingVoterChange == nil else { throw .timedOut }
        guard voters.isDynamic else { throw .unsupported }
        guard voterHistory.latestOffset < highWatermark else { throw .timedOut }
        switch change {
        case .recordInLog: throw .unsupported
        case .add(let voter):
            guard voters[voter.key.id] == nil else { throw .duplicateVoter }
            guard let known = progress(voter.key), known.caughtUpAt != nil,
                now - known.lastFetch < settings.fetchTimeout
            else { throw .timedOut }
            return voters.adding(voter)
        case .remove(let key):
            guard voters.hasVoter(key), voters.voters.count > 1 else { throw .voterNotFound }
            return voters.removing(key)
        case .update(let voter):
            guard voters.hasVoter(voter.key) else { throw .voterNotFound }
            return voters.updating(voter)
        }
    }

    /// Returns the voters of the configuration with their directory ids. Fails as long as one of them has not fetched
    /// from this leader.
    private func votersWithDirectories() throws(VoterChangeError) -> VoterSet {
        guard isLeader else { throw .notLeader }
        guard !voters.isDynamic else { throw .unsupported }
        guard committedInEpoch != nil, pendingVoterChange == nil else { throw .timedOut }
        let named = voters.voters.map { voter in
            var voter = voter
            let directory = voter.key.id == local.id ? local.directory : progress(voter.key)?.directory
            voter.key = ReplicaKey(id: voter.key.id, directory: directory ?? .zero)
            return voter
        }
        guard named.allSatisfy({ $0.key.directory != .zero }) else { throw .timedOut }
        return VoterSet(named)
    }
}
