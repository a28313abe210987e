import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Testing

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
        let first = coordinator.shareBeat("a", 0, ["t"])
        #expect(first.response.assignment?.topicPartitions.isEmpty == true)
        #expect(first.response.heartbeatIntervalMs == 500)
        let id = coordinator.core.image.topicIds["t"] ?? .zero
        #expect(first.initialization?.starts == [id: [0: nil, 1: nil, 2: nil]])
        coordinator.begin(first.initialization)
        coordinator.advance(.milliseconds(500))
        let second = coordinator.shareBeat("a", first.response.memberEpoch)
        #expect(second.response.assignment?.topicPartitions.first?.partitions == [0, 1, 2])
        #expect(second.response.heartbeatIntervalMs == 5000)
        #expect(second.initialization == nil)
    }

    @Test func `an unassigned member heartbeats faster until the next assignment`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a"])
        _ = coordinator.shareBeat("b", 0, ["t"])
        let early = coordinator.shareBeat("c", 0, ["t"]).response
        #expect(early.assignment?.topicPartitions.isEmpty == true && early.heartbeatIntervalMs == 500)
        coordinator.advance(.seconds(1))
        let next = coordinator.shareBeat("c", early.memberEpoch).response
        #expect(next.assignment?.topicPartitions.isEmpty == false && next.heartbeatIntervalMs == 5000)
    }

    @Test func `members share partitions evenly, and more members than partitions share each`() {
        let two = coordinator(partitions: 5).settle(["a", "b"])
        #expect(two.values.compactMap { $0["t"]?.count }.sorted() == [2, 3])
        let many = coordinator(partitions: 2).settle(["a", "b", "c", "d"])
        #expect(many.values.compactMap { $0["t"] }.sorted { $0[0] < $1[0] } == [[0], [0], [1], [1]])
    }

    @Test func `a new coordinator knows the group`() {
        let coordinator = coordinator()
        let owned = coordinator.settle(["a", "b"])
        let other = coordinator.reloaded()
        let beat = other.shareBeat("a", 0, ["t"])
        #expect(beat.response.assignment?.topicPartitions.first?.partitions == owned["a"]?["t"])
        #expect(beat.initialization == nil)
    }

    // MARK: States

    @Test func `partitions that are added to a known topic begin with their first record`() {
        let coordinator = coordinator(partitions: 1)
        _ = coordinator.settle(["a"])
        coordinator.grow("t", to: 2)
        let lost = coordinator.shareBeat("a", 0, ["t"]).initialization
        #expect(lost?.starts.values.first == [1: 0])
        // The first attempt was lost, and with it what the coordinator remembered.
        let again = coordinator.reloaded().shareBeat("a", 0, ["t"]).initialization
        #expect(again?.starts == lost?.starts)
    }

    @Test func `a retried initialization of a new topic uses the configured start`() {
        let coordinator = coordinator(partitions: 2)
        let first = coordinator.shareBeat("a", 0, ["t"]).initialization
        #expect(coordinator.shareBeat("a", 0, ["t"]).initialization == nil)
        coordinator.advance(.seconds(31))
        let second = coordinator.shareBeat("a", 0, ["t"]).initialization
        #expect(second?.starts == first?.starts)
    }

    @Test func `a recreated group supersedes the previous group's share state`() {
        let coordinator = coordinator()
        let first = coordinator.shareBeat("a", 0, ["t"])
        coordinator.begin(first.initialization, former: 40)
        let second = coordinator.shareBeat("a", 0, ["t"])
        #expect(second.initialization?.epoch == 41)
    }

    @Test func `deleted topics leave the group`() {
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
        let first = coordinator.shareBeat("a", 0, ["t"]).initialization
        coordinator.grow("t", to: 2)
        let second = coordinator.shareBeat("a", 0, ["t"]).initialization
        #expect(second?.starts.values.first == [1: 0])
        coordinator.begin(first)
        #expect(coordinator.shareBeat("a", 0, ["t"]).initialization == nil)
    }

    /// Otherwise the state would be reinitialized while a member consumes the partition, losing its position.
    @Test func `a superseded initialization does not assign the partition`() {
        let coordinator = coordinator(partitions: 1)
        let first = coordinator.shareBeat("a", 0, ["t"]).initialization
        coordinator.advance(.seconds(31))
        let second = coordinator.shareBeat("b", 0, ["t"]).initialization
        #expect(first?.epoch ?? 0 < second?.epoch ?? 0)
        coordinator.begin(first)
        #expect(coordinator.shareBeat("b", 0, ["t"]).response.assignment?.topicPartitions.isEmpty == true)
        coordinator.begin(second)
        #expect(coordinator.settle(["a", "b"]).values.allSatisfy { $0["t"] == [0] })
    }

    // MARK: Members

    @Test func `wrong requests are refused`() {
        let coordinator = coordinator { $0.share.maxSize = 2 }
        #expect(coordinator.shareBeat("a", 3).response.errorCode == .groupIdNotFound)
        #expect(coordinator.shareBeat("", 0, ["t"]).response.errorCode == .invalidRequest)
        #expect(coordinator.shareBeat("a", 0).response.errorCode == .invalidRequest)
        #expect(coordinator.shareBeat("a", -2, ["t"]).response.errorCode == .invalidRequest)
        _ = coordinator.settle(["a", "b"])
        #expect(coordinator.shareBeat("c", 0, ["t"]).response.errorCode == .groupMaxSizeReached)
        #expect(coordinator.shareBeat("a", 90).response.errorCode == .fencedMemberEpoch)
        #expect(coordinator.shareBeat("a", -1).response.memberEpoch == -1)
        #expect(coordinator.shareBeat("a", 2).response.errorCode == .unknownMemberId)
        #expect(coordinator.shareBeat("c", 0, ["t"]).response.errorCode == .none)
    }

    @Test func `a silent member is removed`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a", "b"])
        for _ in 0..<10 {
            coordinator.advance(.seconds(5))
            #expect(coordinator.shareBeat("b", 0, ["t"]).response.errorCode == .none)
        }
        #expect(coordinator.shareBeat("a", 2).response.errorCode == .unknownMemberId)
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
        #expect(coordinator.shareBeat("a", 0, ["t"], group: "classic").response.errorCode == .groupIdNotFound)
    }

    // MARK: Admin operations

    @Test func `offsets are altered and deleted only without members`() {
        let coordinator = coordinator()
        let id = coordinator.core.image.topicIds["t"] ?? .zero
        func alter() -> ShareChange? {
            let token = coordinator.token()
            coordinator.apply(
                coordinator.core.alterShareOffsets(
                    "s", starts: [id: [0: 7]], token: ReplyToken(token), moment: coordinator.moment))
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
        let altered = ShareInitialization(groupId: "s", epoch: 2, starts: [id: [0: 7]])
        #expect(alter() == ShareChange(code: .none, initialization: altered))
        // Another change must wait.
        #expect(alter() == ShareChange(code: .coordinatorLoadInProgress))
        #expect(delete([id]) == .finished(.coordinatorLoadInProgress))
        // A join before initialization completes does not override the requested start offsets. Other partitions use
        // the configured start.
        #expect(coordinator.shareBeat("b", 0, ["t"]).initialization?.starts == [id: [1: nil, 2: nil]])
        _ = coordinator.shareBeat("b", -1)
        coordinator.advance(.seconds(31))
        coordinator.begin(altered)
        let beat = coordinator.shareBeat("a", 0, ["t"])
        #expect(beat.initialization?.starts == [id: [1: nil, 2: nil]])
        #expect(alter() == ShareChange(code: .nonEmptyGroup))
        #expect(delete(nil) == .finished(.nonEmptyGroup))
        coordinator.begin(beat.initialization)
        _ = coordinator.shareBeat("a", -1)
        #expect(delete([id]) == .needsDeletionOfStates([id: [0, 1, 2]]))
        // A member that joins now waits until the states are gone.
        #expect(coordinator.shareBeat("a", 0, ["t"]).initialization == nil)
        coordinator.apply(
            coordinator.core.endShareDeletion(
                "s", topics: [id], done: [id], token: ReplyToken(coordinator.token()), moment: coordinator.moment))
        #expect(coordinator.shareBeat("a", 0, ["t"]).initialization?.starts == [id: [0: nil, 1: nil, 2: nil]])
    }

    @Test func `a group is deleted after its states`() {
        let coordinator = coordinator()
        _ = coordinator.settle(["a"])
        func delete() -> GroupDeletion? {
            let token = coordinator.token()
            coordinator.apply(coordinator.core.deleteGroup("s", token: ReplyToken(token), moment: coordinator.moment))
            return coordinator.replies[token.number] as? GroupDeletion
        }
        guard case .finished(let refused)? = delete() else {
            Issue.record("a group with members is not deleted")
            return
        }
        #expect(refused == .nonEmptyGroup)
        _ = coordinator.shareBeat("a", -1)
        guard case .needsDeletionOfStates(let partitions)? = delete() else {
            Issue.record("the states go first")
            return
        }
        coordinator.apply(
            coordinator.core.endShareDeletion(
                "s", topics: Set(partitions.keys), done: Set(partitions.keys), token: ReplyToken(coordinator.token()),
                moment: coordinator.moment))
        guard case .finished(let result)? = delete() else {
            Issue.record("the group is deleted")
            return
        }
        #expect(result == .none)
        #expect(coordinator.reloaded().shareBeat("a", 1).response.errorCode == .groupIdNotFound)
    }
}
