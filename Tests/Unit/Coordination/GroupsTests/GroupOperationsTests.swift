// Tests group event history, pausing, and offset resets while no member owns partitions.

import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Testing

extension TestCoordinator {
    fileprivate func explained(_ group: String = "g") -> GroupExplanation? {
        let token = token()
        apply(core.explain(group, token: ReplyToken(token), moment: moment))
        guard let explanation = replies[token.number] as? GroupExplanation else { return nil }
        return explanation
    }

    fileprivate var eventKinds: [String] { explained()?.events.map(\.kind.rawValue) ?? [] }

    /// Sets or clears the time until which the group is paused.
    fileprivate func setPause(_ until: Int64?, group: String = "g") {
        var image = core.image
        let record = ConfigRecord {
            $0.resourceType = ConfigurationResource.Kind.group.rawValue
            $0.resourceName = group
            $0.name = GroupSettings.pauseKey
            $0.value = until.map { "\($0)" }
        }
        image.replay(.config(record), at: image.endOffset)
        apply(core.applyImage(image, moment: moment))
    }

    /// Sends the leader's SyncGroup request with the given assignment for `member`.
    fileprivate func sync(_ member: String, _ generation: Int32, giving assignment: ByteSlice) -> UInt64 {
        let request = SyncGroupRequest {
            $0.groupId = "g"
            $0.memberId = member
            $0.generationId = generation
            $0.assignments = [
                SyncGroupRequest.SyncGroupRequestAssignment {
                    $0.memberId = member
                    $0.assignment = assignment
                }
            ]
        }
        let token = token()
        apply(core.syncGroup(request, token: ReplyToken(token), moment: moment))
        return token.number
    }

    fileprivate func leave(reason: String, _ member: String) {
        let request = LeaveGroupRequest {
            $0.groupId = "g"
            $0.members = [
                LeaveGroupRequest.MemberIdentity {
                    $0.memberId = member
                    $0.reason = reason
                }
            ]
        }
        apply(core.leaveGroup(request, client: client(5), token: ReplyToken(token()), moment: moment))
    }

    /// The assignment in a SyncGroup response, or nil if the request was rejected.
    fileprivate func assignedPartitions(_ number: UInt64) -> [String]? {
        guard let response = syncResponse(number), !response.errorCode.isError else { return nil }
        guard let decoded = try? ConsumerProtocolAssignment(prefixed: response.assignment) else {
            return ["unreadable"]
        }
        return decoded.assignedPartitions.flatMap { topic in topic.partitions.map { "\(topic.topic)-\($0)" } }
    }
}

extension ConsumerProtocolAssignment {
    fileprivate init(prefixed bytes: ByteSlice) throws {
        var reader = ByteReader(bytes)
        _ = try reader.readInteger(Int16.self, "Version")
        try self.init(from: &reader, version: 0)
    }

    fileprivate static func bytes(_ topic: String, _ partitions: [Int32]) -> ByteSlice {
        var writer = ByteWriter(capacity: 64)
        writer.writeInteger(Int16(0))
        let assignment = ConsumerProtocolAssignment {
            $0.assignedPartitions = [
                TopicPartition {
                    $0.topic = topic
                    $0.partitions = partitions
                }
            ]
        }
        assignment.write(to: &writer, version: 0)
        return writer.finishSlice()
    }
}

@Suite struct GroupHistoryTests {
    @Test func `history records joins and leaves with reasons`() throws {
        let coordinator = TestCoordinator()
        let member = coordinator.makeStableGroup()
        #expect(coordinator.eventKinds == ["member-joined", "rebalance-began", "rebalance-ended"])
        #expect(coordinator.leave((member, nil)) == [.none])
        let left = try #require(coordinator.explained()?.events.first { $0.kind == .memberLeft })
        #expect(left.member == member && left.reason == "it left")
    }

    @Test func `history records the timeout that a member exceeded`() throws {
        let coordinator = TestCoordinator()
        let member = coordinator.makeStableGroup()
        coordinator.advance(.seconds(4))
        #expect(coordinator.explained()?.members.first?.heartbeatAge == .seconds(4))
        #expect(coordinator.heartbeat(member, 1) == .none)
        #expect(coordinator.explained()?.members.first?.heartbeatAge == .zero)
        coordinator.advance(.seconds(11))
        let fenced = try #require(coordinator.explained()?.events.first { $0.kind == .memberFenced })
        #expect(fenced.member == member && fenced.reason.contains("session timeout of 10000 ms"))
    }

    @Test func `history records the rebalance duration`() throws {
        let coordinator = TestCoordinator()
        let (member, number) = coordinator.joinWithId()
        #expect(coordinator.joinResponse(number)?.generationId == 1)
        coordinator.advance(.milliseconds(1500))
        _ = coordinator.sync(member, 1, [member: ""])
        let ended = try #require(coordinator.explained()?.events.last)
        #expect(ended.kind == .rebalanceEnded && ended.reason == "generation 1 with 1 members, after 1500 ms")
    }

    @Test func `history keeps 64 events and truncates each reason to one short line`() throws {
        let coordinator = TestCoordinator()
        _ = coordinator.makeStableGroup()
        for _ in 0..<100 { _ = coordinator.joinWithId() }
        let events = try #require(coordinator.explained()?.events)
        #expect(events.count == 64)
        #expect(zip(events, events.dropFirst()).allSatisfy { $0.number + 1 == $1.number })
        let long = String(repeating: "a\n", count: 500)
        coordinator.leave(reason: long, events.last?.member ?? "")
        let reason = try #require(coordinator.explained()?.events.last { $0.kind == .memberLeft }?.reason)
        #expect(reason.utf8.count <= 240 && reason.hasPrefix("a a a ") && !reason.contains("\n"))
    }

    @Test func `history records offset resets but not commits of offset-only groups`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(1, group: "alone") == .none)
        #expect(coordinator.explained("alone")?.events == [])
        let member = coordinator.makeStableGroup()
        #expect(coordinator.leave((member, nil)) == [.none])
        #expect(coordinator.commit(5) == .none)
        #expect(coordinator.commit(6) == .none)
        #expect(coordinator.eventKinds.filter { $0 == "offsets-set" }.count == 1)
        // Periodic commits must not evict other events.
        for offset in 7..<107 as Range<Int64> {
            coordinator.advance(.seconds(60))
            #expect(coordinator.commit(offset) == .none)
        }
        #expect(
            coordinator.eventKinds.filter { $0 == "offsets-set" }.count == 2
                && coordinator.eventKinds.contains("member-left"))
    }

    @Test func `recommitting the same offset does not count as progress`() throws {
        let coordinator = TestCoordinator()
        let member = coordinator.makeStableGroup()
        #expect(coordinator.commit(5, member: member, generation: 1) == .none)
        coordinator.advance(.seconds(4))
        #expect(coordinator.commit(5, member: member, generation: 1) == .none)
        let partition = TopicPartition("t", 0)
        #expect(coordinator.explained()?.progress == [partition: .seconds(4)])
        #expect(coordinator.reloaded().explained()?.progress == [partition: .seconds(4)])
        #expect(coordinator.commit(6, member: member, generation: 1) == .none)
        #expect(coordinator.explained()?.progress == [partition: .zero])
    }

    @Test func `metrics track when a group last consumed a topic`() {
        let coordinator = TestCoordinator()
        let member = coordinator.makeStableGroup()
        #expect(coordinator.core.sample.consumingUntil("g", topic: "t") == GroupSample.present)
        #expect(coordinator.core.sample.consumingUntil("g", topic: "former") == nil)
        let end = coordinator.wallClock
        #expect(coordinator.leave((member, nil)) == [.none])
        coordinator.advance(.seconds(60))
        #expect(coordinator.core.sample.consumingUntil("g", topic: "t") == end)
        coordinator.setPause(-1)
        #expect(coordinator.core.sample.consumingUntil("g", topic: "t") == nil)
    }

    @Test func `an unknown group has no history`() {
        #expect(TestCoordinator().explained() == nil)
    }
}

@Suite struct GroupPauseTests {
    private let fullAssignment = ConsumerProtocolAssignment.bytes("t", [0, 1])

    /// Creates a classic group with one member that owns partitions.
    private func makeClassicGroup() -> (coordinator: TestCoordinator, member: String) {
        let coordinator = TestCoordinator()
        let (member, _) = coordinator.joinWithId()
        _ = coordinator.sync(member, 1, giving: fullAssignment)
        return (coordinator, member)
    }

    /// Rejoins and syncs, as a client does after REBALANCE_IN_PROGRESS. Returns the assigned partitions.
    private func rejoin(_ coordinator: TestCoordinator, _ member: String) throws -> [String]? {
        let joined = try #require(coordinator.joinResponse(coordinator.join("g", member)))
        return coordinator.assignedPartitions(coordinator.sync(member, joined.generationId, giving: fullAssignment))
    }

    @Test func `a paused classic group gets empty assignments`() throws {
        let (coordinator, member) = makeClassicGroup()
        coordinator.setPause(-1)
        #expect(coordinator.heartbeat(member, 1) == .rebalanceInProgress)
        #expect(coordinator.explained()?.ownsNothing == false)
        #expect(coordinator.explained()?.members.map(\.isAwaited) == [true])
        #expect(try rejoin(coordinator, member) == [])
        #expect(coordinator.explained()?.members.map(\.isAwaited) == [false])
        #expect(coordinator.explained()?.isPaused == true && coordinator.explained()?.ownsNothing == true)
        #expect(coordinator.heartbeat(member, 2) == .none)
        coordinator.setPause(nil)
        #expect(coordinator.heartbeat(member, 2) == .rebalanceInProgress)
        #expect(try rejoin(coordinator, member) == ["t-0", "t-1"])
        #expect(coordinator.eventKinds.filter { ["paused", "resumed"].contains($0) } == ["paused", "resumed"])
    }

    @Test func `a paused Kafka Streams application gets user data that lists no tasks`() throws {
        let coordinator = TestCoordinator()
        coordinator.setPause(-1)
        let joined = try #require(coordinator.joinResponse(coordinator.join(protocols: ["stream"], version: 3)))
        let token = coordinator.sync(joined.memberId, 1, [joined.memberId: "tasks"])
        let response = try #require(coordinator.replies[token] as? SyncGroupResponse)
        var reader = ByteReader(response.assignment)
        let version = try reader.readInteger(Int16.self, "version")
        let assignment = try ConsumerProtocolAssignment(checking: &reader, version: version)
        #expect(assignment.assignedPartitions.isEmpty)
        #expect(assignment.userData == ByteSlice([0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]))
    }

    @Test func `a timed pause expires at its deadline`() throws {
        let (coordinator, member) = makeClassicGroup()
        coordinator.setPause(coordinator.wallClock.milliseconds + 5000)
        #expect(try rejoin(coordinator, member) == [])
        coordinator.advance(.milliseconds(4999))
        #expect(coordinator.heartbeat(member, 2) == .none)
        coordinator.advance(.milliseconds(1))
        #expect(coordinator.heartbeat(member, 2) == .rebalanceInProgress)
        #expect(try rejoin(coordinator, member) == ["t-0", "t-1"])
    }

    @Test func `pausing does not affect groups with a non-consumer protocol type`() {
        let coordinator = TestCoordinator()
        let joined = coordinator.joinResponse(coordinator.join(type: "connect", version: 3))
        let member = joined?.memberId ?? ""
        _ = coordinator.sync(member, 1, giving: bytes("work"))
        coordinator.setPause(-1)
        #expect(coordinator.heartbeat(member, 1) == .none)
    }

    @Test func `a pause and its expiry survive a coordinator failover`() throws {
        let (coordinator, member) = makeClassicGroup()
        coordinator.setPause(coordinator.wallClock.milliseconds + 5000)
        let other = coordinator.reloaded()
        #expect(other.heartbeat(member, 1) == .rebalanceInProgress)
        #expect(try rejoin(other, member) == [])
        other.advance(.seconds(6))
        #expect(other.heartbeat(member, 2) == .rebalanceInProgress)
    }

    @Test func `an admin commit requires a paused group with no owned partitions`() throws {
        let (coordinator, member) = makeClassicGroup()
        #expect(coordinator.commit(5) == .unknownMemberId)
        coordinator.setPause(-1)
        #expect(coordinator.commit(5) == .unknownMemberId)
        #expect(try rejoin(coordinator, member) == [])
        #expect(coordinator.commit(5) == .none)
        coordinator.setPause(nil)
        #expect(coordinator.commit(6) == .unknownMemberId)
    }
}

@Suite struct ConsumerGroupPauseTests {
    private let a = ConsumerHarness.id(0)

    private func setPause(_ harness: ConsumerHarness, _ until: Int64?) {
        let record = ConfigRecord {
            $0.resourceType = ConfigurationResource.Kind.group.rawValue
            $0.resourceName = "g"
            $0.name = GroupSettings.pauseKey
            $0.value = until.map { "\($0)" }
        }
        harness.image.replay(.config(record), at: harness.image.endOffset)
        var result = GroupResult()
        harness.group.applyPause(harness.context, result: &result)
        harness.records += result.records
    }

    @Test func `pausing revokes all partitions and resuming restores them`() {
        let harness = ConsumerHarness(topics: [("a", 2)])
        #expect(harness.join("m", ["a"]).partitions == [a: [0, 1]])
        setPause(harness, -1)
        let revoking = harness.heartbeat("m", 2)
        #expect(revoking.partitions == [:] && revoking.memberEpoch == 2)
        #expect(!harness.group.ownsNothing)
        #expect(harness.heartbeat("m", 2, owned: [:]).memberEpoch == 3)
        #expect(harness.group.ownsNothing && harness.group.stateName == "Stable")
        setPause(harness, nil)
        #expect(harness.heartbeat("m", 3).partitions == [a: [0, 1]])
        #expect(harness.replayed.hasSameRecords(as: harness.group))
    }

    @Test func `a member joining a paused group gets no partitions until it resumes`() {
        let harness = ConsumerHarness(topics: [("a", 2)])
        setPause(harness, harness.wallClock + 3000)
        #expect(harness.join("m", ["a"]).partitions == [:])
        harness.wait(.milliseconds(2999))
        #expect(harness.heartbeat("m", 2).memberEpoch == 2)
        harness.wait(.milliseconds(1))
        #expect(harness.heartbeat("m", 2).partitions == [a: [0, 1]])
    }

    @Test func `a pause can expire while the group has no coordinator`() {
        let harness = ConsumerHarness(topics: [("a", 2)])
        setPause(harness, harness.wallClock + 3000)
        #expect(harness.join("m", ["a"]).partitions == [:])
        harness.group = harness.replayed
        harness.wallClock += 5000
        var result = GroupResult()
        harness.group.loaded(harness.context)
        harness.group.applyPause(harness.context, isLoading: true, result: &result)
        #expect(result.records.map(\.summary) == ["epoch 3", "target m", "target epoch 3"])
        #expect(harness.heartbeat("m", 2).partitions == [a: [0, 1]])
    }

    @Test func `an admin commit waits until the last partition is revoked`() {
        let harness = ConsumerHarness(topics: [("a", 2)])
        _ = harness.join("m", ["a"])
        func permission(_ isPaused: Bool) -> CommitPermission {
            harness.group.validateCommit(
                "", instance: nil, epoch: -1, isTransactional: false, version: 9, isPaused: isPaused)
        }
        setPause(harness, -1)
        _ = harness.heartbeat("m", 2)
        #expect(permission(true) == .rejected(.unknownMemberId))
        _ = harness.heartbeat("m", 2, owned: [:])
        #expect(permission(true) == .granted)
        #expect(permission(false) == .rejected(.unknownMemberId))
    }
}
