// Tests what the group coordinator returns while its records are not yet replicated to the ISR.

import Basics
import CoordinatorKit
import Groups
import KafkaProtocol
import Records
import Testing

extension TestCoordinator {
    /// Whether the last response was sent without waiting for a commit.
    fileprivate var respondedImmediately: Bool { immediate.contains(lastToken) }

    /// Commits all written records.
    fileprivate func commitAll() { core.committed(upTo: batch) }

    fileprivate func listGroups() -> [String] {
        let token = token()
        apply(core.listGroups(ListGroupsRequest(), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? ListGroupsResponse else { return [] }
        return response.groups.map { "\($0.groupId) \($0.groupState)" }
    }

    fileprivate func join(_ member: String) -> Int32? {
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = "c"
            $0.memberId = member
            $0.rebalanceTimeoutMs = 10_000
            $0.subscribedTopicNames = ["t"]
            $0.topicPartitions = []
        }
        let token = token()
        apply(core.consumerGroupHeartbeat(request, client: client(1), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? ConsumerGroupHeartbeatResponse else { return nil }
        return response.memberEpoch
    }

    fileprivate func members() -> [String] {
        let token = token()
        apply(core.describeConsumerGroup("c", token: ReplyToken(token), moment: moment))
        guard let described = replies[token.number] as? ConsumerGroupDescribeResponse.DescribedGroup else { return [] }
        return described.members.map(\.memberId)
    }
}

@Suite struct CommittedViewTests {
    @Test func `a plain offset fetch returns committed state, a stable fetch waits for replication`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        coordinator.commitsImmediately = false
        for offset in Int64(6)...8 { #expect(coordinator.commit(offset) == .none && !coordinator.respondedImmediately) }
        #expect(coordinator.fetch() == "5" && coordinator.respondedImmediately)
        #expect(coordinator.fetch(stable: true) == "8" && !coordinator.respondedImmediately)
        coordinator.core.committed(upTo: coordinator.batch - 1)
        #expect(coordinator.fetch() == "7")
        coordinator.commitAll()
        #expect(coordinator.fetch() == "8" && coordinator.respondedImmediately)
        #expect(coordinator.fetch(stable: true) == "8" && coordinator.respondedImmediately)
    }

    @Test func `a stable fetch waits only for the requested offsets`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        coordinator.commitsImmediately = false
        #expect(coordinator.commit(6, topic: "u") == .none)
        #expect(coordinator.commit(7, group: "other") == .none)
        #expect(coordinator.fetch(stable: true) == "5" && coordinator.respondedImmediately)
        #expect(coordinator.fetch("u", stable: true) == "6" && !coordinator.respondedImmediately)
        #expect(coordinator.fetch("u") == "-1" && coordinator.respondedImmediately)
    }

    @Test func `an offset stays visible until its deletion is committed`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        coordinator.commitsImmediately = false
        #expect(coordinator.deleteOffset("t")?.part == ErrorCode.none)
        #expect(coordinator.fetch() == "5")
        coordinator.commitAll()
        #expect(coordinator.fetch() == "-1")
    }

    @Test func `the last replicated offset stays visible behind many unreplicated commits`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        coordinator.commitsImmediately = false
        for offset in Int64(6)...5000 { #expect(coordinator.commit(offset) == .none) }
        #expect(coordinator.fetch() == "5")
        coordinator.commitAll()
        #expect(coordinator.fetch() == "5000")
    }

    @Test func `list and describe return only committed group state`() throws {
        let coordinator = TestCoordinator()
        coordinator.commitsImmediately = false
        let one = try #require(coordinator.joinResponse(coordinator.join(version: 3))?.memberId)
        #expect(
            coordinator.listGroups() == [] && coordinator.describe()?.errorCode == .groupIdNotFound
                && coordinator.respondedImmediately)
        coordinator.commitAll()
        #expect(coordinator.listGroups() == ["g CompletingRebalance"])
        _ = coordinator.sync(one, 1, [one: "all"])
        #expect(coordinator.state == "CompletingRebalance" && coordinator.respondedImmediately)
        coordinator.commitAll()
        #expect(coordinator.state == "Stable")
        #expect(coordinator.leave((one, nil)) == [.none])
        coordinator.commitAll()
        coordinator.apply(
            coordinator.core.deleteGroup("g", token: ReplyToken(coordinator.token()), moment: coordinator.moment))
        #expect(coordinator.listGroups() == ["g Empty"])
        coordinator.commitAll()
        #expect(coordinator.listGroups() == [])
    }

    @Test func `consumer group members become visible in commit order`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.join("a") != nil)
        coordinator.commitsImmediately = false
        #expect(coordinator.join("b") != nil && coordinator.join("d") != nil)
        #expect(coordinator.members() == ["a"] && coordinator.respondedImmediately)
        coordinator.core.committed(upTo: coordinator.batch - 1)
        #expect(coordinator.members() == ["a", "b"])
        coordinator.commitAll()
        #expect(coordinator.members() == ["a", "b", "d"])
    }

    @Test func `records become visible one batch at a time`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.join("a") != nil && coordinator.commit(5) == .none)
        coordinator.commitsImmediately = false
        #expect(coordinator.join("b") != nil && coordinator.commit(6) == .none)
        let first = coordinator.batch
        #expect(coordinator.join("d") != nil && coordinator.commit(7) == .none)
        coordinator.joinsBatch = true
        #expect(
            coordinator.join("e") != nil && coordinator.commit(8, topic: "u") == .none && coordinator.commit(9) == .none
        )
        #expect(coordinator.members() == ["a"] && coordinator.fetch() == "5" && coordinator.fetch("u") == "-1")
        coordinator.core.committed(upTo: first)
        #expect(coordinator.members() == ["a", "b"] && coordinator.fetch() == "6" && coordinator.fetch("u") == "-1")
        coordinator.commitAll()
        #expect(
            coordinator.members() == ["a", "b", "d", "e"] && coordinator.fetch() == "9" && coordinator.fetch("u") == "8"
        )
    }

    // MARK: Limits

    @Test func `the commit size limit applies after compression`() {
        let text = String(repeating: "x", count: 400)
        for (limit, compression, code) in [
            (700, "none", ErrorCode.none), (500, "none", .invalidCommitOffsetSize), (400, "gzip", .none),
        ] {
            let coordinator = TestCoordinator {
                $0.maxRecordBytes = limit
                if compression == "gzip" { $0.compression = .gzip }
            }
            #expect(coordinator.commit(1, metadata: text) == code, "\(limit) \(compression)")
        }
    }

    @Test func `the commit size limit follows the topic setting`() {
        let coordinator = TestCoordinator { $0.maxRecordBytes = 100 }
        #expect(coordinator.commit(1, metadata: "some text that needs room") == .invalidCommitOffsetSize)
        var settings = coordinator.core.settings
        settings.maxRecordBytes = 1000
        coordinator.apply(
            coordinator.core.applyImage(coordinator.core.image, settings: settings, moment: coordinator.moment))
        #expect(coordinator.commit(1, metadata: "some text that needs room") == .none)
    }

    // MARK: Wall clock

    @Test func `an untrusted wall clock expires no offsets`() {
        let coordinator = TestCoordinator { $0.offsetsRetention = .seconds(3600) }
        #expect(
            coordinator.commit(1) == .none && coordinator.commit(2, topic: "u", retention: 60_000, version: 2) == .none)
        coordinator.expiryClock = coordinator.wallClock
        coordinator.wallClock.milliseconds += 1_000_000_000_000
        coordinator.advance(.seconds(1800))
        #expect(coordinator.fetch() == "1" && coordinator.fetch("u") == "2")
        coordinator.expiryClock = nil
        coordinator.advance(.seconds(1800))
        #expect(coordinator.fetch() == "-1" && coordinator.fetch("u") == "-1")
    }

    @Test func `corrupt timestamps and epochs affect only their own group`() throws {
        let coordinator = TestCoordinator()
        let key = ConsumerGroupMetadataKey { $0.groupId = "c" }
        coordinator.core.replay(
            .consumerGroup(key, ConsumerGroupMetadataValue { $0.epoch = .max }), moment: coordinator.moment)
        let target = ConsumerGroupTargetAssignmentMetadataKey { $0.groupId = "c" }
        coordinator.core.replay(
            .target(target, ConsumerGroupTargetAssignmentMetadataValue { $0.assignmentTimestamp = .min }),
            moment: coordinator.moment)
        coordinator.core.replay(
            .pattern(
                ConsumerGroupRegularExpressionKey {
                    $0.groupId = "c"
                    $0.regularExpression = "t.*"
                }, ConsumerGroupRegularExpressionValue { $0.timestamp = .max }), moment: coordinator.moment)
        let offset = OffsetCommitKey {
            $0.group = "old"
            $0.topic = "t"
        }
        coordinator.core.replay(
            .offset(offset, OffsetCommitValue { $0.commitTimestamp = .min }), moment: coordinator.moment)
        let group = GroupMetadataKey { $0.group = "g" }
        coordinator.core.replay(
            .classicGroup(group, GroupMetadataValue { $0.generation = .max }), moment: coordinator.moment)
        _ = coordinator.join("a")
        _ = coordinator.makeStableGroup()
        coordinator.advance(.seconds(1200))
        #expect(coordinator.commit(1, group: "other") == .none && coordinator.fetch(group: "other") == "1")
    }
}
