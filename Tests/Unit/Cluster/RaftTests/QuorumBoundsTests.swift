// Tests Raft edge cases: invalid epochs, log positions and acknowledgements, and unreachable voters.

import Basics
import Raft
import Testing

@Suite struct QuorumBoundsTests {
    private static func key(_ id: Int32) -> ReplicaKey {
        ReplicaKey(id: NodeId(id), directory: Uuid(high: 1, low: UInt64(id)))
    }
    private static let voters = VoterSet([1, 2, 3].map { Voter(key: key($0)) })
    private static func at(_ milliseconds: Int64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

    /// Replica 1 of three, with five entries of epoch 1.
    private static func replica(leader: NodeId = .none, snapshot: OffsetAndEpoch? = nil) -> Quorum {
        Quorum(
            local: key(1), voters: VoterHistory(voters), state: QuorumState(epoch: LeaderEpoch(1), leader: leader),
            log: LogOutline(start: .zero, end: Offset(5), epochs: [(LeaderEpoch(1), .zero)], snapshot: snapshot),
            committed: .zero, settings: QuorumSettings(), seed: 7)
    }

    /// Replica 1, elected in epoch 2 with the vote of replica 2. Its sixth entry is synced locally.
    private static func leader(snapshot: OffsetAndEpoch? = nil) throws -> Quorum {
        var quorum = replica(snapshot: snapshot)
        _ = quorum.start(now: at(0))
        var effects = quorum.tick(now: at(3000))
        while !quorum.isLeader {
            let requests = effects.compactMap { effect -> UInt64? in
                if case .send(.vote, to: .voter(NodeId(2)), let id) = effect { id } else { nil }
            }
            let granted = QuorumResponse(epoch: quorum.epoch, leader: .none, body: .vote(isGranted: true))
            effects = quorum.receive(granted, to: try #require(requests.first), now: at(3001))
            if case .persist = effects.first { effects = quorum.diskOperationFinished(now: at(3002)) }
        }
        _ = quorum.appended(EntryBatch(base: Offset(5), end: Offset(6), epoch: quorum.epoch), now: at(3003))
        _ = quorum.synced(upTo: Offset(6), now: at(3004))
        return quorum
    }

    private static func fetch(_ replica: ReplicaKey, _ offset: Int64, _ lastEpoch: Int32 = 2) -> QuorumRequest {
        .fetch(
            QuorumRequest.Fetch(
                epoch: LeaderEpoch(2), replica: replica, offset: Offset(offset), lastEpoch: LeaderEpoch(lastEpoch),
                highWatermark: .zero, maxWait: .zero))
    }

    private func responseError(_ effects: [Quorum.Effect]) -> QuorumError? {
        for case .respond(let response, _) in effects { return response.error }
        return nil
    }

    private func votes(_ effects: [Quorum.Effect]) -> [(vote: QuorumRequest.Vote, id: UInt64)] {
        effects.compactMap { if case .send(.vote(let vote), _, let id) = $0 { (vote, id) } else { nil } }
    }

    private static let impossibleVotes: [(Int32, Int32)] = [
        (.max, 1), (.max - 1, 1), (1_073_741_825, 1), (2, 2), (2, -1),
    ]

    @Test(arguments: impossibleVotes)
    func `a vote request with an invalid epoch or last log epoch is rejected`(epoch: Int32, lastEpoch: Int32) {
        var quorum = Self.replica()
        _ = quorum.start(now: Self.at(0))
        let vote = QuorumRequest.Vote(
            epoch: LeaderEpoch(epoch), candidate: Self.key(2), voter: Self.key(1), lastEpoch: LeaderEpoch(lastEpoch),
            end: Offset(9), isPreVote: false)
        #expect(responseError(quorum.receive(.vote(vote), token: 1, now: Self.at(1))) == .invalidRequest)
        #expect(quorum.epoch == LeaderEpoch(1))
    }

    @Test func `BeginQuorumEpoch with the maximum epoch is rejected`() {
        var quorum = Self.replica()
        _ = quorum.start(now: Self.at(0))
        let begin = QuorumRequest.beginEpoch(LeaderEpoch(.max), leader: NodeId(2), voter: Self.key(1))
        #expect(responseError(quorum.receive(begin, token: 1, now: Self.at(1))) == .invalidRequest)
        #expect(quorum.epoch == LeaderEpoch(1))
    }

    @Test func `elections continue from a high epoch, but large jumps are rejected`() {
        let high = Int32.max / 2 + 2
        var quorum = Quorum(
            local: Self.key(1), voters: VoterHistory(Self.voters), state: QuorumState(epoch: LeaderEpoch(high)),
            log: LogOutline(), committed: .zero, settings: QuorumSettings(), seed: 7)
        _ = quorum.start(now: Self.at(0))
        let cases: [(Int32, QuorumError?)] = [(high + 1, nil), (Int32.max - 100_000, .invalidRequest)]
        for (epoch, error) in cases {
            let vote = QuorumRequest.Vote(
                epoch: LeaderEpoch(epoch), candidate: Self.key(2), voter: Self.key(1), lastEpoch: LeaderEpoch(1),
                end: Offset(9), isPreVote: false)
            var effects = quorum.receive(.vote(vote), token: 1, now: Self.at(1))
            if case .persist = effects.first { effects = quorum.diskOperationFinished(now: Self.at(2)) }
            #expect(responseError(effects) == error)
        }
        #expect(quorum.epoch == LeaderEpoch(high + 1))
    }

    @Test func `a snapshot from a future epoch is not fetched`() {
        var quorum = Self.replica(leader: NodeId(2))
        guard case .send(_, _, let id) = quorum.start(now: Self.at(0)).first else {
            Issue.record("no fetch")
            return
        }
        let snapshot = OffsetAndEpoch(end: Offset(90), epoch: LeaderEpoch(.max))
        let response = QuorumResponse(epoch: LeaderEpoch(1), leader: NodeId(2), body: .needsSnapshot(snapshot))
        _ = quorum.receive(response, to: id, now: Self.at(1))
        for case .send(.fetchSnapshot, _, _) in quorum.tick(now: Self.at(100)) { Issue.record("it is fetched") }
    }

    @Test func `a fetch without a directory ID does not count as the voter's acknowledgement`() throws {
        var quorum = try Self.leader()
        _ = quorum.receive(Self.fetch(ReplicaKey(id: NodeId(2)), 6), token: 1, now: Self.at(3010))
        #expect(quorum.highWatermark == .zero)
        let effects = quorum.receive(Self.fetch(Self.key(2), 6), token: 2, now: Self.at(3011))
        #expect(effects.contains(.commit(Offset(6))))
    }

    @Test func `an empty replica gets the snapshot even if the log still starts at offset 0`() throws {
        let snapshot = OffsetAndEpoch(end: Offset(3), epoch: LeaderEpoch(1))
        var quorum = try Self.leader(snapshot: snapshot)
        let effects = quorum.receive(Self.fetch(Self.key(3), 0, 0), token: 1, now: Self.at(3010))
        let bodies = effects.compactMap { effect -> QuorumResponse.Body? in
            if case .respond(let response, 1) = effect { response.body } else { nil }
        }
        #expect(bodies == [.needsSnapshot(snapshot)])
    }

    @Test func `a restarted former leader immediately sends EndQuorumEpoch`() {
        var quorum = Self.replica(leader: NodeId(1))
        let notifications = quorum.start(now: Self.at(0)).compactMap { effect -> Quorum.Destination? in
            if case .send(.endEpoch(LeaderEpoch(1), leader: NodeId(1), _), let to, _) = effect { to } else { nil }
        }
        #expect(notifications == [.voter(NodeId(2)), .voter(NodeId(3))])
    }

    @Test func `falls back to a regular vote when a voter does not support pre-vote`() throws {
        var quorum = Self.replica()
        _ = quorum.start(now: Self.at(0))
        let requests = votes(quorum.tick(now: Self.at(3000)))
        #expect(requests.count == 2 && requests.allSatisfy(\.vote.isPreVote) && quorum.role == .prospective)
        _ = quorum.requestFailed(requests[0].id, now: Self.at(3001))
        #expect(quorum.role == .prospective, "one that cannot be reached has not said that it cannot be asked")
        _ = quorum.requestUnsupported(requests[1].id, now: Self.at(3002))
        #expect(quorum.role == .candidate && quorum.epoch == LeaderEpoch(2))
        let bindingVotes = votes(quorum.diskOperationFinished(now: Self.at(3003)))
        #expect(
            bindingVotes.count == 2 && bindingVotes.allSatisfy { !$0.vote.isPreVote && $0.vote.epoch == LeaderEpoch(2) }
        )
    }

    @Test func `a refused connection to the leader triggers an early election only once`() throws {
        var quorum = Self.replica(leader: NodeId(2))
        func fetch(_ effects: [Quorum.Effect]) -> UInt64? {
            effects.lazy.compactMap { if case .send(.fetch, _, let id) = $0 { id } else { nil } }.first
        }
        let first = try #require(fetch(quorum.start(now: Self.at(0))))
        _ = quorum.requestFailed(first, now: Self.at(10))
        let second = try #require(fetch(quorum.tick(now: Self.at(100))))
        #expect(quorum.role == .follower, "a connection that breaks says nothing")
        _ = quorum.requestFailed(second, isRefused: true, now: Self.at(110))
        _ = quorum.tick(now: Self.at(400))
        #expect(quorum.role == .prospective)
        // The pre-vote fails, because the other voters can still reach the leader.
        let third = try #require(fetch(quorum.tick(now: Self.at(3000))))
        #expect(quorum.role == .follower)
        _ = quorum.requestFailed(third, isRefused: true, now: Self.at(3110))
        _ = quorum.tick(now: Self.at(3500))
        #expect(quorum.role == .follower)
    }

    @Test func `a split vote is retried quickly when the third voter is down`() throws {
        var quorum = Self.replica()
        _ = quorum.start(now: Self.at(0))
        let requests = votes(quorum.tick(now: Self.at(3000)))
        let granted = QuorumResponse(epoch: quorum.epoch, leader: .none, body: .vote(isGranted: true))
        _ = quorum.receive(
            granted, to: try #require(requests.first { $0.vote.voter == Self.key(2) }).id, now: Self.at(3001))
        let bindingVotes = votes(quorum.diskOperationFinished(now: Self.at(3002)))
        #expect(quorum.role == .candidate && bindingVotes.count == 2)
        let rejected = QuorumResponse(epoch: quorum.epoch, leader: .none, body: .vote(isGranted: false))
        _ = quorum.receive(
            rejected, to: try #require(bindingVotes.first { $0.vote.voter == Self.key(2) }).id, now: Self.at(3003))
        let dead = try #require(bindingVotes.first { $0.vote.voter == Self.key(3) })
        _ = quorum.requestFailed(dead.id, isRefused: true, now: Self.at(3004))
        _ = quorum.tick(now: Self.at(3100))
        #expect(quorum.role == .prospective)
    }

    @Test func `resignation completes when every voter has responded or is unreachable`() throws {
        var quorum = try Self.leader()
        let notifications = quorum.resign(now: Self.at(4000)).compactMap { effect -> UInt64? in
            if case .send(.endEpoch, _, let id) = effect { id } else { nil }
        }
        #expect(notifications.count == 2 && !quorum.hasNotifiedVoters)
        _ = quorum.receive(QuorumResponse(epoch: quorum.epoch, leader: .none), to: notifications[0], now: Self.at(4001))
        #expect(!quorum.hasNotifiedVoters)
        _ = quorum.requestFailed(notifications[1], now: Self.at(4002))
        #expect(quorum.hasNotifiedVoters)
        let isRetried = quorum.tick(now: Self.at(4100)).contains { effect in
            if case .send(.endEpoch, to: .voter(NodeId(3)), _) = effect { true } else { false }
        }
        #expect(isRetried, "who could not be reached is told again")
    }

    @Test(arguments: [ReplicaKey(id: NodeId(2)), ReplicaKey(id: NodeId(2), directory: Uuid(high: 9, low: 9))])
    func `removing a voter requires its exact directory ID`(named: ReplicaKey) throws {
        var quorum = try Self.leader()
        _ = quorum.receive(Self.fetch(Self.key(2), 6), token: 1, now: Self.at(3010))
        let effects = quorum.changeVoters(
            .remove(named), token: 9, deadline: Self.at(9000), now: Self.at(3011))
        #expect(effects.contains(.finishVoterChange(.voterNotFound, token: 9)))
    }
}
