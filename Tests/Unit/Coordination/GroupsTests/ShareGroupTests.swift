import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Records
import Testing

/// Tests share group membership, assignment and share state initialization in the group coordinator.
@Suite struct ShareGroupTests {
    private func coordinator(partitions: Int32 = 3, _ change: (inout GroupSettings) -> Void = { _ in })
        -> TestCoordinator
    {
        let coordinator = TestCoordinator(change)
        coordinator.grow("t", to: partitions)
        return coordinator
    }

    // MARK: Assignments

    @Test func `partitions are assigned once their share state is initialized`() {
        let coordinator = coordinator()
        let first = coordinator.shareHeartbeat("a", 0, ["t"])
        #expect(first.response.assignment?.topicPartitions.isEmpty == true)
        #expect(first.response.heartbeatIntervalMs == 500)
        let id = coordinator.core.image.topicIds["t"] ?? .zero
        #expect(first.initialization?.startOffsets == [id: [0: nil, 1: nil, 2: nil]])
        coordinator.completeInitialization(first.initialization)
        coordinator.advance(.milliseconds(500))
        let second = coordinator.shareHeartbeat("a", first.response.memberEpoch)
        #expect(second.response.assignment?.topicPartitions.first?.partitions == [0, 1, 2])
        #expect(second.response.heartbeatIntervalMs == 5000)
        #expect(second.initialization == nil)
    }

    @Test func `an unassigned member heartbeats faster until the next assignment`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a"])
        _ = coordinator.shareHeartbeat("b", 0, ["t"])
        let early = coordinator.shareHeartbeat("c", 0, ["t"]).response
        #expect(early.assignment?.topicPartitions.isEmpty == true && early.heartbeatIntervalMs == 500)
        coordinator.advance(.seconds(1))
        let next = coordinator.shareHeartbeat("c", early.memberEpoch).response
        #expect(next.assignment?.topicPartitions.isEmpty == false && next.heartbeatIntervalMs == 5000)
    }

    @Test func `partitions are spread evenly, and shared when members outnumber them`() {
        let two = coordinator(partitions: 5).settle(["a", "b"])
        #expect(two.values.compactMap { $0["t"]?.count }.sorted() == [2, 3])
        let many = coordinator(partitions: 2).settle(["a", "b", "c", "d"])
        #expect(many.values.compactMap { $0["t"] }.sorted { $0[0] < $1[0] } == [[0], [0], [1], [1]])
    }

    @Test func `a share group survives a coordinator failover`() {
        let coordinator = coordinator()
        let owned = coordinator.settle(["a", "b"])
        let other = coordinator.reloaded()
        let heartbeat = other.shareHeartbeat("a", 0, ["t"])
        #expect(heartbeat.response.assignment?.topicPartitions.first?.partitions == owned["a"]?["t"])
        #expect(heartbeat.initialization == nil)
    }

    // MARK: Share state

    @Test func `partitions added to a known topic start at offset 0`() {
        let coordinator = coordinator(partitions: 1)
        _ = coordinator.settle(["a"])
        coordinator.grow("t", to: 2)
        let lost = coordinator.shareHeartbeat("a", 0, ["t"]).initialization
        #expect(lost?.startOffsets.values.first == [1: 0])
        // The first attempt was lost, along with the coordinator's in-memory state.
        let retry = coordinator.reloaded().shareHeartbeat("a", 0, ["t"]).initialization
        #expect(retry?.startOffsets == lost?.startOffsets)
    }

    @Test func `a retried initialization of a new topic uses the configured start`() {
        let coordinator = coordinator(partitions: 2)
        let first = coordinator.shareHeartbeat("a", 0, ["t"]).initialization
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization == nil)
        coordinator.advance(.seconds(31))
        let second = coordinator.shareHeartbeat("a", 0, ["t"]).initialization
        #expect(second?.startOffsets == first?.startOffsets)
    }

    @Test func `a recreated group supersedes the previous group's share state`() {
        let coordinator = coordinator()
        let first = coordinator.shareHeartbeat("a", 0, ["t"])
        coordinator.completeInitialization(first.initialization, conflictingEpoch: 40)
        let second = coordinator.shareHeartbeat("a", 0, ["t"])
        #expect(second.initialization?.epoch == 41)
    }

    @Test func `deleted topics are removed from the group`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a"])
        var image = coordinator.core.image
        let id = image.topicIds["t"] ?? .zero
        image.replay(.removeTopic(RemoveTopicRecord { $0.topicId = id }), at: Offset(100))
        // One coordinator sees the deletion live; the other detects it while loading the log.
        let other = coordinator.reloaded(image)
        coordinator.apply(coordinator.core.applyImage(image, moment: coordinator.moment))
        for coordinator in [coordinator, other] {
            let token = coordinator.token()
            coordinator.apply(coordinator.core.sharePartitions(of: "s", token: ReplyToken(token)))
            #expect(coordinator.replies[token.number] as? [Uuid: [Int32]] == [:])
        }
    }

    @Test func `partitions initialized in separate calls are not initialized twice`() {
        let coordinator = coordinator(partitions: 1)
        let first = coordinator.shareHeartbeat("a", 0, ["t"]).initialization
        coordinator.grow("t", to: 2)
        let second = coordinator.shareHeartbeat("a", 0, ["t"]).initialization
        #expect(second?.startOffsets.values.first == [1: 0])
        coordinator.completeInitialization(first)
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization == nil)
    }

    /// Otherwise the state would be reinitialized while a member consumes the partition, losing its position.
    @Test func `a superseded initialization does not assign the partition`() {
        let coordinator = coordinator(partitions: 1)
        let first = coordinator.shareHeartbeat("a", 0, ["t"]).initialization
        coordinator.advance(.seconds(31))
        let second = coordinator.shareHeartbeat("b", 0, ["t"]).initialization
        #expect(first?.epoch ?? 0 < second?.epoch ?? 0)
        coordinator.completeInitialization(first)
        #expect(coordinator.shareHeartbeat("b", 0, ["t"]).response.assignment?.topicPartitions.isEmpty == true)
        coordinator.completeInitialization(second)
        #expect(coordinator.settle(["a", "b"]).values.allSatisfy { $0["t"] == [0] })
    }

    // MARK: Members

    @Test func `invalid heartbeats are rejected`() {
        let coordinator = coordinator { $0.share.maxSize = 2 }
        #expect(coordinator.shareHeartbeat("a", 3).response.errorCode == .groupIdNotFound)
        #expect(coordinator.shareHeartbeat("", 0, ["t"]).response.errorCode == .invalidRequest)
        #expect(coordinator.shareHeartbeat("a", 0).response.errorCode == .invalidRequest)
        #expect(coordinator.shareHeartbeat("a", -2, ["t"]).response.errorCode == .invalidRequest)
        _ = coordinator.settle(["a", "b"])
        #expect(coordinator.shareHeartbeat("c", 0, ["t"]).response.errorCode == .groupMaxSizeReached)
        #expect(coordinator.shareHeartbeat("a", 90).response.errorCode == .fencedMemberEpoch)
        #expect(coordinator.shareHeartbeat("a", -1).response.memberEpoch == -1)
        #expect(coordinator.shareHeartbeat("a", 2).response.errorCode == .unknownMemberId)
        #expect(coordinator.shareHeartbeat("c", 0, ["t"]).response.errorCode == .none)
    }

    @Test func `a member is removed when its session times out`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a", "b"])
        for _ in 0..<10 {
            coordinator.advance(.seconds(5))
            #expect(coordinator.shareHeartbeat("b", 0, ["t"]).response.errorCode == .none)
        }
        #expect(coordinator.shareHeartbeat("a", 2).response.errorCode == .unknownMemberId)
        #expect(coordinator.settle(["b"])["b"]?["t"] == [0, 1, 2])
    }

    @Test func `a group has only one type`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a"])
        let join = coordinator.join("s")
        guard let response = coordinator.replies[join] as? JoinGroupResponse else {
            Issue.record("JoinGroup has no response")
            return
        }
        #expect(response.errorCode == .inconsistentGroupProtocol)
        _ = coordinator.join("classic")
        #expect(coordinator.shareHeartbeat("a", 0, ["t"], group: "classic").response.errorCode == .groupIdNotFound)
    }

    // MARK: Admin operations

    @Test func `altering or deleting offsets requires an empty group`() {
        let coordinator = coordinator()
        let id = coordinator.core.image.topicIds["t"] ?? .zero
        func alter() -> ShareChange? {
            let token = coordinator.token()
            coordinator.apply(
                coordinator.core.alterShareOffsets(
                    "s", startOffsets: [id: [0: 7]], token: ReplyToken(token), moment: coordinator.moment))
            return coordinator.replies[token.number] as? ShareChange
        }
        func delete(_ topics: Set<Uuid>?) -> GroupDeletion? {
            let token = coordinator.token()
            coordinator.apply(
                coordinator.core.beginShareDeletion(
                    "s", topics: topics, token: ReplyToken(token), moment: coordinator.moment))
            return coordinator.replies[token.number] as? GroupDeletion
        }
        #expect(delete([id]) == .finished(.groupIdNotFound))
        let altered = ShareInitialization(groupId: "s", epoch: 2, startOffsets: [id: [0: 7]])
        #expect(alter() == ShareChange(code: .none, initialization: altered))
        // Another change must wait.
        #expect(alter() == ShareChange(code: .coordinatorLoadInProgress))
        #expect(delete([id]) == .finished(.coordinatorLoadInProgress))
        // A join before initialization completes does not override the requested start offsets. Other partitions use
        // the configured start.
        #expect(coordinator.shareHeartbeat("b", 0, ["t"]).initialization?.startOffsets == [id: [1: nil, 2: nil]])
        _ = coordinator.shareHeartbeat("b", -1)
        coordinator.advance(.seconds(31))
        coordinator.completeInitialization(altered)
        let heartbeat = coordinator.shareHeartbeat("a", 0, ["t"])
        #expect(heartbeat.initialization?.startOffsets == [id: [1: nil, 2: nil]])
        #expect(alter() == ShareChange(code: .nonEmptyGroup))
        #expect(delete(nil) == .finished(.nonEmptyGroup))
        coordinator.completeInitialization(heartbeat.initialization)
        _ = coordinator.shareHeartbeat("a", -1)
        #expect(delete([id]) == .needsStateDeletion([id: [0, 1, 2]]))
        // A member that joins now waits until the share state is deleted.
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization == nil)
        coordinator.apply(
            coordinator.core.endShareDeletion(
                "s", topics: [id], succeeded: [id], token: ReplyToken(coordinator.token()), moment: coordinator.moment))
        #expect(
            coordinator.shareHeartbeat("a", 0, ["t"]).initialization?.startOffsets == [id: [0: nil, 1: nil, 2: nil]])
    }

    @Test func `a partition that is added during an offset deletion waits for the deletion`() throws {
        let coordinator = coordinator(partitions: 1)
        let id = try #require(coordinator.core.image.topicIds["t"])
        _ = coordinator.settle(["a"])
        _ = coordinator.shareHeartbeat("a", -1)
        coordinator.apply(
            coordinator.core.beginShareDeletion(
                "s", topics: [id], token: ReplyToken(coordinator.token()), moment: coordinator.moment))
        coordinator.grow("t", to: 2)
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization == nil)
        #expect(coordinator.reloaded().shareHeartbeat("a", 0, ["t"]).initialization == nil)
        coordinator.apply(
            coordinator.core.endShareDeletion(
                "s", topics: [id], succeeded: [id], token: ReplyToken(coordinator.token()), moment: coordinator.moment))
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization?.startOffsets == [id: [0: nil, 1: nil]])
    }

    @Test func `a short retry interval does not shorten the wait for an offset deletion`() {
        let coordinator = coordinator { $0.shareInitializeRetryInterval = .seconds(5) }
        _ = coordinator.settle(["a"])
        _ = coordinator.shareHeartbeat("a", -1)
        coordinator.apply(
            coordinator.core.beginShareDeletion(
                "s", topics: nil, token: ReplyToken(coordinator.token()), moment: coordinator.moment))
        coordinator.advance(.seconds(29))
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization == nil)
        coordinator.advance(.seconds(2))
        #expect(coordinator.shareHeartbeat("a", 0, ["t"]).initialization != nil)
    }

    @Test func `a group is deleted only after its share state`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a"])
        func delete() -> GroupDeletion? {
            let token = coordinator.token()
            coordinator.apply(coordinator.core.deleteGroup("s", token: ReplyToken(token), moment: coordinator.moment))
            return coordinator.replies[token.number] as? GroupDeletion
        }
        guard case .finished(let errorCode)? = delete() else {
            Issue.record("a group with members is not deleted")
            return
        }
        #expect(errorCode == .nonEmptyGroup)
        _ = coordinator.shareHeartbeat("a", -1)
        guard case .needsStateDeletion(let partitions)? = delete() else {
            Issue.record("the states go first")
            return
        }
        coordinator.apply(
            coordinator.core.endShareDeletion(
                "s", topics: Set(partitions.keys), succeeded: Set(partitions.keys),
                token: ReplyToken(coordinator.token()),
                moment: coordinator.moment))
        guard case .finished(let result)? = delete() else {
            Issue.record("the group is deleted")
            return
        }
        #expect(result == .none)
        #expect(coordinator.reloaded().shareHeartbeat("a", 1).response.errorCode == .groupIdNotFound)

        // Compaction keeps the last record of each key, and removes it later if it is a tombstone.
        let lastValues = Dictionary(coordinator.log.map { ($0.plain.key, $0.plain.value != nil) }) { $1 }
        #expect(!lastValues.values.contains(true))
    }

    @Test func `an empty state record that an earlier release left behind creates no group`() {
        let coordinator = coordinator()
        let key = ShareGroupStatePartitionMetadataKey { $0.groupId = "s" }
        coordinator.log = [.sharePartitions(key, ShareGroupStatePartitionMetadataValue())]
        #expect(coordinator.reloaded().shareHeartbeat("a", 1).response.errorCode == .groupIdNotFound)
    }
}
