// Tests classic and consumer groups in one coordinator, and how a change of group type affects members and offsets.

import Basics
import CoordinatorKit
import Groups
import KafkaProtocol
import Testing

extension TestCoordinator {
    /// Sends a ConsumerGroupHeartbeat. Epoch 0 joins the group.
    fileprivate func consumerHeartbeat(_ member: String, _ epoch: Int32, group: String = "g")
        -> ConsumerGroupHeartbeatResponse?
    {
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = member
            $0.memberEpoch = epoch
            if epoch == 0 {
                $0.rebalanceTimeoutMs = 10_000
                $0.subscribedTopicNames = ["t"]
                $0.topicPartitions = []
            }
        }
        let token = token()
        apply(core.consumerGroupHeartbeat(request, client: client(1), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? ConsumerGroupHeartbeatResponse else { return nil }
        return response
    }

    fileprivate func listGroups() -> [String] {
        let token = token()
        apply(core.listGroups(ListGroupsRequest(), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? ListGroupsResponse else { return [] }
        return response.groups.map { "\($0.groupId) \($0.groupType) \($0.groupState)" }
    }

    fileprivate func delete(_ group: String = "g") -> ErrorCode {
        let token = token()
        apply(core.deleteGroup(group, token: ReplyToken(token), moment: moment))
        guard case .finished(let code) = replies[token.number] as? GroupDeletion else {
            return TestCoordinator.noResponse
        }
        return code
    }
}

@Suite struct GroupKindTests {
    @Test func `a consumer-protocol join creates a group that survives a reload`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.consumerHeartbeat("m", 0)?.memberEpoch == 2)
        #expect(coordinator.listGroups() == ["g consumer Stable"])
        #expect(coordinator.describe()?.errorMessage == "Group g is not a classic group.")
        #expect(coordinator.commit(5, member: "m", generation: 2) == .none)
        let other = coordinator.reloaded()
        #expect(
            other.listGroups() == coordinator.listGroups() && other.fetch() == "5"
                && other.consumerHeartbeat("m", 2)?.errorCode == ErrorCode.none)
        other.advance(.seconds(46))
        #expect(other.listGroups() == ["g consumer Empty"])
    }

    @Test func `a commit with a member id but no epoch is rejected`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.consumerHeartbeat("m", 0)?.memberEpoch == 2)
        #expect(coordinator.commit(5, member: "m", generation: 2) == .none)
        for epoch in [Int32(-1), -2, .min, 0] {
            // Covers both assigned and unassigned partitions.
            #expect(coordinator.commit(1, member: "m", generation: epoch) == .staleMemberEpoch)
            #expect(coordinator.commit(1, topic: "u", member: "m", generation: epoch) == .staleMemberEpoch)
        }
        #expect(coordinator.fetch() == "5")
    }

    @Test func `a rejected request creates no group`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.consumerHeartbeat("m", 3)?.errorCode == .groupIdNotFound)
        #expect(coordinator.consumerHeartbeat("", 0)?.errorCode == .invalidRequest)
        #expect(coordinator.listGroups() == [] && coordinator.log.isEmpty)
    }

    @Test func `consumer group offset requests are validated against membership`() throws {
        let coordinator = TestCoordinator()
        _ = coordinator.consumerHeartbeat("m", 0)
        #expect(coordinator.commit(5) == .unknownMemberId)
        #expect(coordinator.commit(5, member: "m", generation: 7) == .staleMemberEpoch)
        #expect(coordinator.commit(5, member: "m", generation: 2, version: 8) == .unsupportedVersion)
        #expect(coordinator.commit(5, member: "m", generation: 2) == .none)
        #expect(
            coordinator.deleteOffset("t")?.part == .groupSubscribedToTopic && coordinator.delete() == .nonEmptyGroup)
        #expect(coordinator.consumerHeartbeat("m", -1)?.errorCode == ErrorCode.none)
        #expect(coordinator.fetch() == "5" && coordinator.commit(6) == .none)
        #expect(coordinator.delete() == .none && coordinator.listGroups() == [] && coordinator.fetch() == "-1")
        #expect(coordinator.reloaded().listGroups() == [])
    }

    @Test func `an empty group adopts the joining member's type and keeps its offsets`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        #expect(coordinator.consumerHeartbeat("m", 0)?.errorCode == ErrorCode.none)
        #expect(coordinator.listGroups() == ["g consumer Stable"] && coordinator.fetch() == "5")
        #expect(coordinator.consumerHeartbeat("m", -1)?.errorCode == ErrorCode.none)
        let one = coordinator.makeStableGroup()
        #expect(coordinator.listGroups() == ["g classic Stable"] && coordinator.fetch() == "5")
        let other = coordinator.reloaded()
        #expect(other.listGroups() == ["g classic Stable"] && other.fetch() == "5" && other.heartbeat(one, 1) == .none)
    }

    @Test func `a failed upgrade leaves the classic group and its pending joins unchanged`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.makeStableGroup()
        _ = coordinator.sync(one, 1, [one: "all"])
        let waiting = coordinator.joinWithId()
        let upgraded = coordinator.consumerHeartbeat("m", 0)
        // The upgrade fails because the classic member's assignment is not in the consumer protocol format.
        #expect(upgraded?.errorCode == .groupIdNotFound)
        #expect(
            coordinator.joinResponse(waiting.number) == nil
                && coordinator.listGroups() == ["g classic PreparingRebalance"])
    }

    @Test func `an empty consumer group is deleted when its offsets expire`() throws {
        let coordinator = TestCoordinator {
            $0.offsetsRetention = .seconds(3600)
            $0.offsetsRetentionCheckInterval = .seconds(600)
        }
        _ = coordinator.consumerHeartbeat("m", 0)
        #expect(coordinator.commit(5, member: "m", generation: 2) == .none)
        coordinator.advance(.seconds(1800))
        #expect(coordinator.listGroups() == ["g consumer Empty"])
        coordinator.advance(.seconds(3600))
        #expect(coordinator.listGroups() == [])
    }

    @Test func `the empty group id used by old consumers can be described and deleted`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5, group: "") == .none)
        #expect(coordinator.describe("")?.groupState == "Empty")
        #expect(coordinator.delete("") == .none && coordinator.listGroups() == [])
    }
}
