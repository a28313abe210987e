// Tests heartbeat leases, which let a connection respond to heartbeats without the coordinator while the group is
// unchanged. The outcome must be the same as without a lease.

import Basics
import CoordinatorKit
import Groups
import KafkaProtocol
import Testing

extension TestCoordinator {
    /// The lease returned with a classic heartbeat response.
    fileprivate func lease(_ member: String, generation: Int32 = 1) -> HeartbeatLease? {
        let request = HeartbeatRequest {
            $0.groupId = "g"
            $0.memberId = member
            $0.generationId = generation
        }
        let token = token()
        apply(core.leasedHeartbeat(request, token: ReplyToken(token), moment: moment))
        guard let leased = replies[token.number] as? Leased<HeartbeatResponse>, let lease = leased.lease else {
            return nil
        }
        let response = leased.response
        #expect(response.errorCode == .none)
        return lease
    }

    /// The lease returned with a consumer-protocol heartbeat response.
    fileprivate func lease(_ member: String, epoch: Int32) -> HeartbeatLease? {
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = "g"
            $0.memberId = member
            $0.memberEpoch = epoch
            guard epoch == 0 else { return }
            $0.rebalanceTimeoutMs = 10_000
            $0.subscribedTopicNames = ["t"]
            $0.topicPartitions = []
        }
        let token = token()
        apply(core.leasedHeartbeat(request, client: client(1), token: ReplyToken(token), moment: moment))
        guard let leased = replies[token.number] as? Leased<ConsumerGroupHeartbeatResponse>, let lease = leased.lease
        else {
            return nil
        }
        let response = leased.response
        #expect(response.errorCode == .none && response.memberEpoch == epoch && response.assignment == nil)
        return lease
    }

    /// The group state reported by ListGroups.
    fileprivate var groupState: String? {
        let token = token()
        apply(core.listGroups(ListGroupsRequest(), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? ListGroupsResponse else { return nil }
        return response.groups.first?.groupState
    }
}

@Suite struct HeartbeatLeaseTests {
    /// Creates a classic or consumer group whose only member holds a lease.
    private func leased(_ isClassic: Bool) throws -> (coordinator: TestCoordinator, id: String, lease: HeartbeatLease) {
        let coordinator = TestCoordinator()
        let id = isClassic ? coordinator.makeStableGroup() : "m"
        if !isClassic { #expect(coordinator.lease(id, epoch: 0) == nil, "who joins is told what it has") }
        return (coordinator, id, try #require(isClassic ? coordinator.lease(id) : coordinator.lease(id, epoch: 2)))
    }

    @Test(arguments: [true, false])
    func `leased heartbeats keep a member alive, and its session expires without them`(
        isClassic: Bool
    ) throws {
        let (coordinator, _, lease) = try leased(isClassic)
        let session: Duration = isClassic ? .seconds(10) : .seconds(45)
        for _ in 0..<40 {
            coordinator.advance(.seconds(3))
            #expect(lease.recordHeartbeat(at: coordinator.now))
        }
        coordinator.advance(session + .milliseconds(-1))
        #expect(coordinator.groupState == "Stable")
        coordinator.advance(.milliseconds(1))
        #expect(coordinator.groupState == "Empty")
        #expect(!lease.recordHeartbeat(at: coordinator.now))
    }

    @Test(arguments: [true, false])
    func `any group change revokes its leases`(isClassic: Bool) throws {
        let changes: [(String, (TestCoordinator, String) -> Void)] = [
            (
                "another joins",
                { coordinator, _ in
                    if isClassic { _ = coordinator.joinWithId() } else { _ = coordinator.lease("b", epoch: 0) }
                }
            ),
            (
                "it leaves",
                { coordinator, id in
                    if isClassic { _ = coordinator.leave((id, nil)) } else { _ = coordinator.lease(id, epoch: -1) }
                }
            ),
            ("its coordinator is abandoned", { coordinator, _ in coordinator.core.abandoned() }),
            (
                "it has another connection",
                { coordinator, id in _ = isClassic ? coordinator.lease(id) : coordinator.lease(id, epoch: 2) }
            ),
        ]
        for (label, change) in changes {
            let (coordinator, id, lease) = try leased(isClassic)
            #expect(lease.recordHeartbeat(at: coordinator.now))
            change(coordinator, id)
            #expect(!lease.recordHeartbeat(at: coordinator.now), "\(label)")
        }
    }

    @Test func `commits and other members' heartbeats do not revoke leases`() throws {
        let (coordinator, id, lease) = try leased(true)
        #expect(
            coordinator.commit(5, member: id, generation: 1) == .none
                && coordinator.heartbeat("nobody", 1) == .unknownMemberId)
        #expect(lease.recordHeartbeat(at: coordinator.now))
        let (second, _, other) = try leased(false)
        #expect(second.commit(5, member: "m", generation: 2) == .none && second.lease("m", epoch: 7) == nil)
        #expect(other.recordHeartbeat(at: second.now))
    }

    @Test(arguments: [true, false])
    func `querying a group sees leased heartbeats and revokes no leases`(isClassic: Bool) throws {
        let (coordinator, _, lease) = try leased(isClassic)
        coordinator.advance(.seconds(3))
        #expect(lease.recordHeartbeat(at: coordinator.now))
        coordinator.advance(.seconds(1))
        let token = coordinator.token()
        coordinator.apply(coordinator.core.explain("g", token: ReplyToken(token), moment: coordinator.moment))
        guard let explanation = coordinator.replies[token.number] as? GroupExplanation else {
            Issue.record("no explanation")
            return
        }
        #expect(explanation.members.map(\.heartbeatAge) == [.seconds(1)])
        #expect(lease.recordHeartbeat(at: coordinator.now))
    }

    @Test func `a consumer-protocol lease ends when a topic refresh is due`() throws {
        let (coordinator, _, lease) = try leased(false)
        coordinator.now = coordinator.now + .seconds(3600)
        #expect(!lease.recordHeartbeat(at: coordinator.now))
    }

    @Test func `a lease survives an unchanged image but is revoked when a topic is created`() throws {
        let (coordinator, _, lease) = try leased(false)
        var image = coordinator.core.image
        coordinator.apply(coordinator.core.applyImage(image, moment: coordinator.moment))
        #expect(lease.recordHeartbeat(at: coordinator.now))
        image = TestCoordinator.image(["t", "u", "v"])
        coordinator.apply(coordinator.core.applyImage(image, moment: coordinator.moment))
        #expect(!lease.recordHeartbeat(at: coordinator.now), "a new topic may match a pattern")
    }

    @Test func `a rebalancing group grants no leases`() throws {
        let (coordinator, id, _) = try leased(true)
        _ = coordinator.joinWithId()
        #expect(coordinator.lease(id) == nil)
        #expect(coordinator.heartbeat(id, 1) == .rebalanceInProgress)
    }
}
