// Followers fetch from the leader, append, truncate what diverges, and fetch a snapshot if the leader's log does not
// have the next record any more (KIP-595, KIP-630). Observers do the same without a vote; if they do not know the
// leader, they ask any voter.
//
// Rule: a replica never truncates below its high watermark. If a leader asks for that, the replica stops.

package import Basics

extension Quorum {
    mutating func stepFollower(_ now: Instant) -> Bool {
        if now >= electionDeadline {
            guard mayStartElection else {
                clearRoleState()
                role = .unattached
                updateState { $0.leader = .none }
                return true
            }
            becomeProspective(now)
            return true
        }
        if !isVoter, fetchesFromAnyVoter {
            fetchFromAnyVoter(now)
        } else if mayFetch, maySend(state.leader) {
            send(nextFetch, to: state.leader)
        }
        return false
    }

    /// Whether the log and the quorum state are synced: the leader takes a fetch as the promise that they are.
    private var mayFetch: Bool { log.isDurable && !hasPendingWork }

    private var nextFetch: QuorumRequest {
        if let (id, position) = snapshotInTransit {
            return .fetchSnapshot(
                QuorumRequest.FetchSnapshot(epoch: state.epoch, replica: local, snapshot: id, position: position))
        }
        return .fetch(
            QuorumRequest.Fetch(
                epoch: state.epoch, replica: local, offset: log.end, lastEpoch: log.lastEpoch,
                highWatermark: highWatermark, wait: settings.fetchWait))
    }

    /// A replica that does not know or reach the leader fetches from any voter, or from an address of
    /// `controller.quorum.bootstrap.servers`.
    mutating func fetchFromAnyVoter(_ now: Instant) {
        guard mayFetch, maySend(.none) else { return }
        let others = voters.voters.filter { $0.key.id != local.id }
        let count = others.count + settings.bootstrapCount
        guard count > 0 else { return }
        // Chooses another destination than last time, which may be dead: an attempt to reach it lasts until its
        // timeout.
        let isRepeatable = count == 1 || !(0..<count).contains(lastChosen)
        var chosen = Int.random(in: 0..<(isRepeatable ? count : count - 1), using: &random)
        if !isRepeatable, chosen >= lastChosen { chosen += 1 }
        lastChosen = chosen
        let destination: Destination =
            chosen < others.count ? .voter(others[chosen].key.id) : .bootstrap(chosen - others.count)
        snapshotInTransit = nil
        send(nextFetch, to: destination, as: .none)
    }

    // MARK: Responses

    mutating func receive(
        _ response: QuorumResponse, to fetch: QuorumRequest.Fetch, of peer: NodeId, now: Instant
    ) {
        if peer == .none { fetchesFromAnyVoter = false }
        guard response.error == nil, role == .follower, fetch.epoch == state.epoch, response.epoch == state.epoch,
            response.leader == state.leader, fetch.offset == log.end, mayFetch
        else {
            retryAt[peer] = now + settings.retryBackoff
            return
        }
        switch response.body {
        case .entries(let batches, let committed):
            guard log.continues(with: batches, upTo: state.epoch) else {
                retryAt[peer] = now + settings.retryBackoff
                return
            }
            resetFetchTimeout(now)
            if !batches.isEmpty {
                for batch in batches { log.append(batch) }
                emitNow(.append)
            }
            commit(upTo: min(committed, log.end))
        case .diverges(let other):
            let end = log.divergence(from: other)
            guard other.end >= .zero else {
                retryAt[peer] = now + settings.retryBackoff
                return
            }
            guard end >= highWatermark else {
                return emitNow(
                    .fault("the leader asks to truncate the log to \(end), below the high watermark \(highWatermark)"))
            }
            resetFetchTimeout(now)
            guard end < log.end else {
                retryAt[peer] = now + settings.retryBackoff
                return
            }
            log.truncate(to: end)
            voterHistory.truncate(to: end)
            begin(work: .truncate(end))
        case .needsSnapshot(let id) where id.end > highWatermark && id.epoch <= state.epoch:
            resetFetchTimeout(now)
            snapshotInTransit = (id, 0)
        default: retryAt[peer] = now + settings.retryBackoff
        }
    }

    mutating func receive(
        _ response: QuorumResponse, to fetch: QuorumRequest.FetchSnapshot, of peer: NodeId, now: Instant
    ) {
        guard role == .follower, fetch.epoch == state.epoch, response.epoch == state.epoch,
            let transit = snapshotInTransit,
            transit.id == fetch.snapshot, transit.position == fetch.position
        else {
            retryAt[peer] = now + settings.retryBackoff
            return
        }
        guard response.error == nil, case .snapshotChunk(let id, let position, let count, let size) = response.body,
            id == transit.id, position == transit.position, count > 0, size >= position, count <= size - position
        else {
            // The leader does not have the snapshot any more: begin with a Fetch.
            snapshotInTransit = nil
            retryAt[peer] = now + settings.retryBackoff
            return
        }
        resetFetchTimeout(now)
        begin(work: .storeSnapshotChunk(id, position: position))
        snapshotInTransit = (id, position + count)
        if position + count == size {
            snapshotInTransit = nil
            begin(work: .install(id))
        }
    }

    /// The snapshot has replaced the log.
    mutating func installed(_ id: OffsetAndEpoch) {
        log = LogOutline(behind: id)
        commit(upTo: id.end)
    }

    /// The owner of this value calls this after the effect that brought a snapshot or records with voters; `offset` is
    /// nil for a snapshot.
    package mutating func votersRead(_ voters: VoterSet, at offset: Offset?) {
        if let offset { voterHistory.append(voters, at: offset) } else { voterHistory = VoterHistory(voters) }
    }

    private mutating func resetFetchTimeout(_ now: Instant) {
        electionDeadline = now + settings.fetchTimeout
        hasFetchedFromLeader = true
        exitedLeaderEpoch = .none
        fetchesFromAnyVoter = false
    }

    mutating func commit(upTo offset: Offset) {
        guard offset > highWatermark else { return }
        precondition(offset <= log.end, "the high watermark is within the log")
        highWatermark = offset
        voterHistory.trim(below: offset)
        emitNow(.commit(offset))
    }
}
