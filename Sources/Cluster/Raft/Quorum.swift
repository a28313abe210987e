// The KRaft consensus state machine (KIP-595, KIP-853, KIP-996) for one voter or observer. It decides the leader, the
// epoch and the high watermark of the metadata log. It does no I/O and has no locks: each call takes an input and
// returns effects for the owner to execute. Failed requests are retried after a backoff; a `fault` effect means that
// the replica must stop.
//
// Invariant: no request or response is sent before the state it depends on is synced. Messages are deferred while the
// owner persists the quorum state, truncates the log or installs a snapshot. A fetch is sent only when the log is
// synced.
//
//     unattached -> prospective -> candidate -> leader -> resigned -> unattached      a lone voter goes the same way, at once
//          \------> follower ------^
//
// Elections: `Quorum+Election`; followers and observers: `Quorum+Follower`; leaders: `Quorum+Leader`.

package import Basics

/// One replica of the quorum.
package struct Quorum: Sendable {
    package enum Role: Hashable, Sendable {
        case unattached, prospective, candidate, leader, follower, resigned
    }

    /// The receiver of a request.
    package enum Destination: Hashable, Sendable {
        case voter(NodeId)
        /// An address of `controller.quorum.bootstrap.servers`, by its position.
        case bootstrap(Int)
    }

    package enum Effect: Hashable, Sendable {
        // Work: do these in order, and call `workFinished` after each.
        case persist(QuorumState)
        case truncate(Offset)
        /// Write the bytes that came with the response.
        case storeSnapshotChunk(OffsetAndEpoch, position: Int)
        /// The snapshot is complete: replace the whole log with it.
        case install(OffsetAndEpoch)

        /// Send, then call `receive(_:to:)`, `failed` or `unsupported` once.
        case send(QuorumRequest, to: Destination, id: UInt64)
        case respond(QuorumResponse, token: UInt64)
        /// Respond with records from the offset on; put them into the `body`.
        case serve(QuorumResponse, from: Offset, token: UInt64)
        /// Respond with bytes of the snapshot, if it exists.
        case serveSnapshotChunk(QuorumRequest.FetchSnapshot, QuorumResponse, token: UInt64)
        /// Write the records that came with the response, then call `synced` when they are synced.
        case append
        /// This replica leads: append a LeaderChangeMessage as the first record of the epoch.
        case lead(LeaderEpoch, granting: [ReplicaKey])
        /// This replica leads no more. Its decisions that are not committed may be lost.
        case stopLeading
        /// Append a VotersRecord in a batch of its own.
        case appendVoters(VoterSet)
        case finishVoterChange(VoterChangeError?, token: UInt64)
        /// All records below the offset are committed.
        case commit(Offset)
        /// A broken invariant: this replica must stop.
        case fault(String)
    }

    package let local: ReplicaKey
    let settings: QuorumSettings
    package internal(set) var state: QuorumState
    package internal(set) var role = Role.unattached
    package internal(set) var log: LogOutline
    package internal(set) var voterHistory: VoterHistory
    /// All records below this offset are committed.
    package internal(set) var highWatermark: Offset
    var random: SeededRandom
    /// Which destination `fetchFromAnyVoter` has chosen last.
    var lastChosen = -1

    // Elections
    /// End of the present election, or of the wait for the next one; for a follower, how long it waits for its leader.
    var electionDeadline = Instant.distantFuture
    var votes: [NodeId: Bool] = [:]
    var failedElections = 0
    var isBackingOff = false
    var successors: [ReplicaKey] = []
    var hasFetchedFromLeader = false
    /// The epoch whose leader was found to have ended. If that was wrong, the next election waits for the fetch
    /// timeout.
    var exitedLeaderEpoch = LeaderEpoch.none

    // Requests in flight
    var inFlight: [InFlightRequest] = []
    var retryAt: [NodeId: Instant] = [:]
    var nextId: UInt64 = 1
    var fetchesFromAnyVoter = false
    var snapshotInTransit: (id: OffsetAndEpoch, position: Int)?

    // Leading
    var epochStart = Offset.zero
    package internal(set) var followers: [ReplicaProgress] = []
    var parked: [ParkedFetch] = []
    var pendingVoterChange: PendingChange?
    var hasLed = false

    // Deferred effects
    private var effects: [Effect] = []
    private var deferredEffects: [Effect] = []
    private var pendingWork: [Effect] = []
    private var isStateDirty = false

    /// A request that was sent and has no response yet.
    struct InFlightRequest: Sendable {
        var id: UInt64
        var peer: NodeId
        var request: QuorumRequest
    }

    /// A replica with what a start found on disk: the whole log is synced, and its records below `committed` are
    /// committed.
    package init(
        local: ReplicaKey, voters: VoterHistory, state: QuorumState, log: LogOutline, committed: Offset = .zero,
        settings: QuorumSettings, seed: UInt64
    ) {
        self.local = local
        self.settings = settings
        voterHistory = voters
        self.log = log
        self.state = state
        random = SeededRandom(seed: seed)
        highWatermark = max(committed, log.snapshot?.end ?? .zero)
    }

    package var voters: VoterSet { voterHistory.latest }
    package var isVoter: Bool { voters.contains(local) }
    /// Whether this replica may start an election. A voter whose removal is not committed may, without counting itself:
    /// perhaps no other replica has all committed records.
    var mayStartElection: Bool { voterHistory.mayVote(local, committed: highWatermark) }
    package var isLeader: Bool { role == .leader }
    /// The leader, if it is known.
    package var leader: NodeId? { state.leader == .none || role == .resigned ? nil : state.leader }
    package var epoch: LeaderEpoch { state.epoch }
    /// Whether the owner still has disk operations in progress.
    var hasPendingWork: Bool { !pendingWork.isEmpty }

    // MARK: Inputs

    /// Starts the replica. A former leader does not continue in its epoch, since records of that epoch may be lost
    /// (KIP-595).
    package mutating func start(now: Instant) -> [Effect] {
        if log.lastEpoch > state.epoch {
            state = QuorumState(epoch: log.lastEpoch)
            isStateDirty = true
        }
        if state.leader == local.id {
            role = .resigned
        } else if state.leader != .none, voters[state.leader] != nil {
            role = .follower
        } else {
            state.leader = .none
        }
        let isAlone = voters.voters.count == 1 && isVoter
        electionDeadline = isAlone ? now : now + (role == .follower ? settings.fetchTimeout : electionTimeout())
        return advance(now)
    }

    /// Handles the passing of time; to be called at `deadline` or later.
    package mutating func tick(now: Instant) -> [Effect] { advance(now) }

    /// The owner has finished the oldest work.
    package mutating func workFinished(now: Instant) -> [Effect] {
        precondition(!pendingWork.isEmpty, "workFinished needs work in progress")
        let done = pendingWork.removeFirst()
        if case .install(let id) = done { installed(id) }
        // Timeouts come first: a leadership that ended during the work is not announced.
        return advance(now)
    }

    /// The log is synced below `end`.
    package mutating func synced(upTo end: Offset, now: Instant) -> [Effect] {
        log.synced(upTo: end)
        if isLeader { raiseHighWatermark(now) }
        return advance(now)
    }

    /// Records a snapshot. The log may begin at `start` now; `startEpoch` is the epoch of the last record below.
    package mutating func snapshotted(_ id: OffsetAndEpoch, start: Offset, startEpoch: LeaderEpoch) {
        log.snapshotted(id, start: start, startEpoch: startEpoch)
        voterHistory.trim(below: highWatermark)
    }

    // MARK: Effects

    /// Adds an effect that the caller gets when all work is finished.
    mutating func emit(_ effect: Effect) { deferredEffects.append(effect) }

    /// Adds an effect that the caller gets at once, since it depends on no unsynced state.
    mutating func emitNow(_ effect: Effect) { effects.append(effect) }

    mutating func begin(work: Effect) {
        pendingWork.append(work)
        effects.append(work)
    }

    mutating func updateState(_ body: (inout QuorumState) -> Void) {
        let before = state
        body(&state)
        precondition(state.epoch >= before.epoch, "the epoch does not fall")
        let hasOneVote = state.epoch > before.epoch || before.vote == nil || state.vote == before.vote
        precondition(hasOneVote, "a replica votes once in an epoch")
        if state != before { isStateDirty = true }
    }

    private mutating func emitDeferred() {
        for effect in deferredEffects {
            switch effect {
            case .lead(let epoch, _):
                guard isLeader, epoch == state.epoch else { continue }
                hasLed = true
            case .appendVoters:
                guard isLeader, let pending = pendingVoterChange, pending.end == nil else { continue }
            case .send(_, _, let id):
                // The replica does not wait for the response any more.
                guard inFlight.contains(where: { $0.id == id }) else { continue }
            default: break
            }
            effects.append(effect)
        }
        deferredEffects = []
    }

    /// Takes all steps that are possible now, and returns the effects.
    mutating func advance(_ now: Instant) -> [Effect] {
        if !retryAt.isEmpty { retryAt = retryAt.filter { $0.value > now } }
        while step(now) {}
        if isLeader, !hasPendingWork, !isStateDirty { serveParked(now) }
        if isStateDirty {
            isStateDirty = false
            begin(work: .persist(state))
        }
        if pendingWork.isEmpty { emitDeferred() }
        defer { effects = [] }
        return effects
    }

    /// Takes one step. Returns whether another one may be possible at once.
    private mutating func step(_ now: Instant) -> Bool {
        switch role {
        case .unattached: return stepUnattached(now)
        case .prospective, .candidate: return stepElection(now)
        case .resigned: return stepResigned(now)
        case .follower: return stepFollower(now)
        case .leader: return stepLeader(now)
        }
    }

    /// The time by which `tick` must be called.
    package var deadline: Instant {
        var earliest = electionDeadline
        if isLeader {
            earliest = min(checkQuorumAt, nextBeginEpoch)
            if !hasPendingWork { earliest = min(earliest, parked.map(\.deadline).min() ?? .distantFuture) }
            earliest = min(earliest, pendingVoterChange?.deadline ?? .distantFuture)
        }
        // An observer without a leader waits only for responses.
        if !mayStartElection, role == .unattached { earliest = .distantFuture }
        for (_, retry) in retryAt { earliest = min(earliest, retry) }
        return earliest
    }

    // MARK: Requests

    func isInFlight(to peer: NodeId) -> Bool { inFlight.contains { $0.peer == peer } }

    /// Whether a request may be sent to `peer` now.
    func maySend(_ peer: NodeId) -> Bool { retryAt[peer] == nil && !isInFlight(to: peer) }

    mutating func send(_ request: QuorumRequest, to destination: Destination, as peer: NodeId) {
        inFlight.append(InFlightRequest(id: nextId, peer: peer, request: request))
        emit(.send(request, to: destination, id: nextId))
        nextId += 1
    }

    mutating func send(_ request: QuorumRequest, to peer: NodeId) { send(request, to: .voter(peer), as: peer) }

    /// Handles a request that failed without a response. `isRefused` means the connection was refused, so the peer's
    /// process has exited.
    package mutating func failed(_ id: UInt64, isRefused: Bool = false, now: Instant) -> [Effect] {
        guard let index = inFlight.firstIndex(where: { $0.id == id }) else { return advance(now) }
        let flight = inFlight.remove(at: index)
        retryAt[flight.peer] = now + settings.retryBackoff
        if case .endEpoch = flight.request { votes[flight.peer] = false }
        // Count an exited voter as a rejection, so two candidates with one vote each do not wait for the third.
        if isRefused, role == .candidate, case .vote = flight.request { votes[flight.peer] = false }
        if case .fetch = flight.request { fetchesFromAnyVoter = true }
        if case .fetchSnapshot = flight.request { fetchesFromAnyVoter = true }
        if isRefused, flight.peer == state.leader { leaderExited(now) }
        return advance(now)
    }

    /// Forgets all requests in flight: they belong to the former role.
    mutating func forgetInFlight() {
        inFlight = []
        retryAt = [:]
        fetchesFromAnyVoter = false
        snapshotInTransit = nil
    }

    mutating func electionTimeout() -> Duration {
        let base = settings.electionTimeout.wholeNanoseconds
        return .nanoseconds(base + Int64.random(in: 0...max(base, 1), using: &random))
    }
}
