import Basics
import Groups
import KafkaProtocol
import Testing

/// Tests the classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.
@Suite struct ClassicGroupTests {
    // MARK: Joining

    @Test func `a new member receives a member id and then rejoins with it`() throws {
        let coordinator = TestCoordinator()
        let first = coordinator.join()
        let rejected = try #require(coordinator.joinResponse(first))
        #expect(
            rejected.errorCode == .memberIdRequired && rejected.memberId == "c-00000000-0000-0000-0000-000000000001")
        let joined = try #require(coordinator.joinResponse(coordinator.join("g", rejected.memberId)))
        #expect(joined.errorCode == .none && joined.generationId == 1 && joined.leader == rejected.memberId)
        #expect(joined.members.map(\.memberId) == [rejected.memberId] && joined.protocolName == "range")
    }

    @Test func `old clients and static members join without MEMBER_ID_REQUIRED`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.joinResponse(coordinator.join(version: 3))?.errorCode == ErrorCode.none)
        let other = TestCoordinator()
        let joined = other.joinResponse(other.join(instance: "i"))
        #expect(joined?.errorCode == ErrorCode.none && joined?.memberId.hasPrefix("i-") == true)
    }

    @Test func `group metadata is written on creation and when the group becomes empty`() throws {
        let coordinator = TestCoordinator()
        let (id, _) = coordinator.joinWithId()
        guard case .classicGroup(_, let creation?) = coordinator.log.first else { throw Unexpected() }
        #expect(creation.members.isEmpty && creation.generation == 0 && creation.protocolType.isEmpty)
        _ = coordinator.sync(id, 1, [id: "all"])
        guard case .classicGroup(_, let stable?) = coordinator.log.last else { throw Unexpected() }
        #expect(stable.generation == 1 && stable.leader == id && stable.members.map(\.assignment) == [bytes("all")])
        #expect(coordinator.leave((id, nil)) == [.none])
        guard case .classicGroup(_, let empty?) = coordinator.log.last else { throw Unexpected() }
        #expect(empty.generation == 2 && empty.members.isEmpty && empty.protocol == nil && empty.leader == nil)
        #expect(empty.protocolType == "consumer" && coordinator.log.count == 3)
    }

    @Test func `each new member extends the initial rebalance delay`() throws {
        let coordinator = TestCoordinator { $0.initialRebalanceDelay = .seconds(3) }
        let one = coordinator.joinWithId()
        coordinator.advance(.seconds(2))
        let two = coordinator.joinWithId()
        coordinator.advance(.seconds(3))
        #expect(coordinator.joinResponse(one.number) == nil)
        coordinator.advance(.seconds(1))
        #expect(coordinator.joinResponse(one.number)?.members.count == 2)
        #expect(coordinator.joinResponse(two.number)?.generationId == 1)
    }

    @Test func `rejects invalid or incompatible joins`() throws {
        let coordinator = TestCoordinator { $0.maxSize = 1 }
        func code(_ number: UInt64) -> ErrorCode? { coordinator.joinResponse(number)?.errorCode }
        _ = coordinator.makeStableGroup()
        #expect(code(coordinator.join("")) == .invalidGroupId)
        #expect(code(coordinator.join(session: 5000)) == .invalidSessionTimeout)
        #expect(code(coordinator.join(session: 1_800_001)) == .invalidSessionTimeout)
        #expect(code(coordinator.join("g", "nobody")) == .groupMaxSizeReached)
        #expect(code(coordinator.join("h", "nobody")) == .unknownMemberId)
        #expect(code(coordinator.join("h", protocols: [])) == .inconsistentGroupProtocol)
        #expect(code(coordinator.join("h", type: "")) == .inconsistentGroupProtocol)
        coordinator.core.settings.maxSize = 5
        #expect(code(coordinator.join(protocols: ["sticky"])) == .inconsistentGroupProtocol)
        #expect(code(coordinator.join(type: "connect")) == .inconsistentGroupProtocol)
    }

    @Test func `a pending member id expires after the session timeout`() throws {
        let coordinator = TestCoordinator()
        let id = try #require(coordinator.joinResponse(coordinator.join(session: 6000))?.memberId)
        coordinator.advance(.seconds(7))
        #expect(coordinator.joinResponse(coordinator.join("g", id))?.errorCode == .unknownMemberId)
    }

    @Test func `selects the most preferred protocol that all members support`() throws {
        let coordinator = TestCoordinator { $0.initialRebalanceDelay = .seconds(1) }
        let numbers = [["a", "b"], ["b", "a"], ["c", "b", "a"]].map { coordinator.join(protocols: $0, version: 3) }
        coordinator.advance(.seconds(30))
        #expect(numbers.map { coordinator.joinResponse($0)?.protocolName } == ["b", "b", "b"])
    }

    // MARK: Rebalance

    @Test func `a member that misses the rebalance timeout is removed`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        let two = coordinator.joinWithId()
        #expect(coordinator.heartbeat(one, 1) == .rebalanceInProgress)
        #expect(coordinator.joinResponse(two.number) == nil)
        // The member sends heartbeats but does not rejoin.
        for _ in 0..<4 {
            coordinator.advance(.seconds(5))
            _ = coordinator.heartbeat(one, 1)
        }
        let joined = try #require(coordinator.joinResponse(two.number))
        #expect(joined.generationId == 2 && joined.members.map(\.memberId) == [two.id])
        #expect(coordinator.heartbeat(one, 1) == .unknownMemberId)
    }

    @Test func `SyncGroup responses wait for the leader's assignment`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        let two = coordinator.joinWithId()
        let rejoin = coordinator.join("g", one)
        #expect(
            coordinator.joinResponse(rejoin)?.members.count == 2
                && coordinator.joinResponse(two.number)?.members.isEmpty == true)
        let followerSync = coordinator.sync(two.id, 2)
        #expect(coordinator.syncResponse(followerSync) == nil)
        let leaderSync = coordinator.sync(one, 2, [one: "left", two.id: "right", "nobody": "x"])
        #expect(
            coordinator.syncResponse(leaderSync)?.assignment == bytes("left")
                && coordinator.syncResponse(followerSync)?.assignment == bytes("right"))
        #expect(coordinator.syncResponse(coordinator.sync(two.id, 2))?.assignment == bytes("right"))
        #expect(coordinator.state == "Stable")
    }

    @Test func `a member that never sends SyncGroup is removed`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        let two = coordinator.joinWithId()
        _ = coordinator.join("g", one)
        #expect(coordinator.joinResponse(two.number)?.generationId == 2)
        _ = coordinator.sync(one, 2, [one: "left"])
        for _ in 0..<3 {
            coordinator.advance(.seconds(7))
            _ = coordinator.heartbeat(one, 2)
            _ = coordinator.heartbeat(two.id, 2)
        }
        #expect(coordinator.heartbeat(one, 2) == .rebalanceInProgress)
        #expect(coordinator.heartbeat(two.id, 2) == .unknownMemberId)
    }

    @Test func `a session expires unless the member is waiting for a JoinGroup response`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        let two = coordinator.joinWithId()
        coordinator.advance(.seconds(11))
        #expect(coordinator.joinResponse(two.number)?.members.map(\.memberId) == [two.id])
        #expect(coordinator.heartbeat(one, 1) == .unknownMemberId)
        coordinator.advance(.seconds(11))
        #expect(coordinator.heartbeat(two.id, 2) == .unknownMemberId && coordinator.state == "Empty")
    }

    @Test func `a commit keeps its member alive`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        for _ in 0..<5 {
            coordinator.advance(.seconds(8))
            #expect(coordinator.commit(1, member: one, generation: 1) == .none)
        }
        #expect(coordinator.heartbeat(one, 1) == .none)
    }

    @Test func `a rejoin triggers a rebalance from the leader but not from a follower`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        let two = coordinator.joinWithId()
        _ = coordinator.join("g", one)
        _ = coordinator.sync(one, 2, [:])
        _ = coordinator.sync(two.id, 2)
        let follower = try #require(coordinator.joinResponse(coordinator.join("g", two.id)))
        #expect(follower.generationId == 2 && follower.members.isEmpty && coordinator.state == "Stable")
        let leader = coordinator.join("g", one)
        #expect(coordinator.joinResponse(leader) == nil && coordinator.state == "PreparingRebalance")
        #expect(coordinator.joinResponse(coordinator.join("g", two.id))?.generationId == 3)
        #expect(coordinator.joinResponse(leader)?.generationId == 3)
    }

    @Test func `rejects unknown members and wrong generations`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        #expect(coordinator.heartbeat("nobody", 1) == .unknownMemberId)
        #expect(coordinator.heartbeat(one, 0) == .illegalGeneration)
        #expect(coordinator.syncResponse(coordinator.sync(one, 9))?.errorCode == .illegalGeneration)
        #expect(coordinator.syncResponse(coordinator.sync("nobody", 1))?.errorCode == .unknownMemberId)
        #expect(coordinator.syncResponse(coordinator.sync(one, 1, group: "none"))?.errorCode == .unknownMemberId)
    }

    @Test func `LeaveGroup accepts several members and identifies static ones by instance id`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup(instance: "i")
        #expect(
            coordinator.leave(("nobody", nil), ("", "i"), ("", "j")) == [.unknownMemberId, .none, .unknownMemberId])
        #expect(coordinator.state == "Empty" && coordinator.heartbeat(one, 1) == .unknownMemberId)
    }

    @Test func `an oversized assignment is rejected and the group recovers`() throws {
        let coordinator = TestCoordinator { $0.maxRecordBytes = 2000 }
        let one = try #require(coordinator.joinResponse(coordinator.join(version: 3))?.memberId)
        let rejected = coordinator.sync(one, 1, [one: String(repeating: "x", count: 3000)])
        #expect(coordinator.syncResponse(rejected)?.errorCode == .unknownServerError)
        #expect(coordinator.joinResponse(coordinator.join("g", one))?.generationId == 2)
        #expect(coordinator.syncResponse(coordinator.sync(one, 2, [one: "small"]))?.assignment == bytes("small"))
    }

    // MARK: Static members

    @Test func `a rejoining static member keeps its assignment`() throws {
        let coordinator = TestCoordinator()
        let old = coordinator.makeStableGroup(instance: "i")
        let records = coordinator.log.count
        let rejoined = try #require(coordinator.joinResponse(coordinator.join(instance: "i")))
        #expect(rejoined.errorCode == .none && rejoined.generationId == 1 && rejoined.memberId != old)
        #expect(rejoined.leader == rejoined.memberId && rejoined.skipAssignment && rejoined.members.count == 1)
        #expect(coordinator.log.count == records + 1)
        #expect(coordinator.syncResponse(coordinator.sync(rejoined.memberId, 1))?.assignment == bytes("all"))
        #expect(coordinator.heartbeat(old, 1, instance: "i") == .fencedInstanceId)
        #expect(coordinator.commit(3, member: old, generation: 1) == .unknownMemberId)
    }

    @Test func `an old client rejoining as the static leader is not asked to assign partitions`() throws {
        let coordinator = TestCoordinator()
        let old = coordinator.makeStableGroup(instance: "i")
        let rejoined = try #require(coordinator.joinResponse(coordinator.join(instance: "i", version: 8)))
        #expect(rejoined.leader == old && rejoined.members.isEmpty && !rejoined.skipAssignment)
    }

    @Test func `a pending join is fenced by a new join with the same instance id`() throws {
        let coordinator = TestCoordinator { $0.initialRebalanceDelay = .seconds(3) }
        let first = coordinator.join(instance: "i")
        let second = coordinator.join(instance: "i")
        #expect(coordinator.joinResponse(first)?.errorCode == .fencedInstanceId)
        coordinator.advance(.seconds(30))
        #expect(
            coordinator.joinResponse(second)?.generationId == 1 && coordinator.joinResponse(second)?.members.count == 1)
    }

    @Test func `a static member that misses a rebalance stays until its session expires`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.join(instance: "i", session: 60_000)
        let id = try #require(coordinator.joinResponse(one)?.memberId)
        _ = coordinator.sync(id, 1, [id: "all"])
        let two = coordinator.joinWithId()
        coordinator.advance(.seconds(20))
        // The rebalance is complete, and the static member is still in the group.
        #expect(coordinator.joinResponse(two.number)?.generationId == 2)
        #expect(coordinator.describe()?.members.count == 2)
    }

    // MARK: Failover

    @Test func `a reloaded group keeps its members and restarts their session timers`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        #expect(coordinator.commit(5, member: one, generation: 1) == .none)
        let other = coordinator.reloaded()
        #expect(other.describe() == coordinator.describe())
        #expect(other.heartbeat(one, 1) == .none && other.fetch() == "5")
        other.advance(.seconds(11))
        #expect(other.state == "Empty")
    }

    @Test func `a group above the maximum size rebalances when loaded`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        let two = coordinator.joinWithId()
        _ = coordinator.join("g", one)
        _ = coordinator.sync(one, 2, [:])
        _ = coordinator.sync(two.id, 2)
        coordinator.core.settings.maxSize = 1
        #expect(coordinator.reloaded().state == "PreparingRebalance")
    }
}

struct Unexpected: Error {}
