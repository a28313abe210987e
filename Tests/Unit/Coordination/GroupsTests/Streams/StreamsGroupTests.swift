// Tests streams group behavior that the recordings do not cover: unusual topologies, limits, failed topic creation,
// pauses, leases and expiry.

import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Testing

@Suite struct StreamsGroupTests {
    private func join(_ coordinator: TestCoordinator, _ subtopologies: [Heartbeat.Subtopology]) throws
        -> StreamsHeartbeatReply
    {
        try coordinator.send(Heartbeat("a", 0, topology: .init { $0.subtopologies = subtopologies }))
    }

    private func explain(_ coordinator: TestCoordinator) throws -> GroupExplanation? {
        try coordinator.perform { $0.explain("g", token: $1, moment: $2) }
    }

    // MARK: Topologies

    @Test func `internal topic partition counts derive from upstream and copartitioned topics`() throws {
        let coordinator = TestCoordinator.streams(["t": 4, "u": 2])
        let reply = try join(
            coordinator,
            [
                .subtopology("3", repartitions: ["second": 0, "fixed": 7], changelogs: ["wide"]),
                .subtopology("2", repartitions: ["first": 0], writes: ["second", "fixed"], changelogs: ["wide"]),
                .subtopology("1", reads: ["u"], repartitions: ["joined": 0], changelogs: ["narrow"], isJoin: true),
                .subtopology("0", reads: ["t", "u"], writes: ["first", "joined"]),
            ])
        let created = reply.topicsToCreate.map { "\($0.name) \($0.numPartitions) \($0.replicationFactor)" }
        #expect(created == ["first 4 -1", "fixed 7 -1", "joined 2 -1", "narrow 2 -1", "second 4 -1", "wide 7 -1"])
        #expect(reply.response.details == ["Internal topics are missing: first, fixed, joined and 3 additional topics"])
        for topic in reply.topicsToCreate { coordinator.createTopic(topic.name, topic.numPartitions) }
        #expect(try coordinator.send(Heartbeat("a", 2)).response.tasks?.count == 4 + 2 + 4 + 7)
    }

    @Test func `copartitioned repartition topics use the fixed count, or else the largest`() throws {
        let writers: [Heartbeat.Subtopology] = [
            .subtopology("0", reads: ["t"], writes: ["x"]), .subtopology("1", reads: ["u"], writes: ["y"]),
        ]
        func outcome(_ x: Int32, _ y: Int32) throws -> StreamsHeartbeatReply {
            try join(
                .streams(["t": 4, "u": 2]), writers + [.subtopology("2", repartitions: ["x": x, "y": y], isJoin: true)])
        }
        #expect(try outcome(0, 0).topicsToCreate.map(\.numPartitions) == [4, 4])
        #expect(try outcome(0, 3).topicsToCreate.map(\.numPartitions) == [3, 3])
        #expect(
            try outcome(5, 3).response.details == [
                "Following topics do not have the same number of partitions: [{x=5, y=3}]"
            ])
    }

    @Test func `an invalid topology is not stored`() throws {
        var outOfRange = Heartbeat.Subtopology.subtopology("0", reads: ["t"], isJoin: true)
        outOfRange.copartitionGroups[0].sourceTopics = [-1, 1]
        let topologies: [[Heartbeat.Subtopology]] = [
            [outOfRange], [.subtopology("0", changelogs: ["c"])],
            [.subtopology("0", reads: ["t"], repartitions: ["r": -2], writes: ["r"])],
            [.subtopology("0", reads: ["absent"], repartitions: ["r": 0])],
            (0...1000).map { .subtopology("\($0)", reads: ["t"]) },
        ]
        for subtopologies in topologies {
            let coordinator = TestCoordinator.streams(["t": 1])
            #expect(try join(coordinator, subtopologies).response.errorCode == .streamsInvalidTopology)
            #expect(coordinator.log.isEmpty)
        }
    }

    @Test func `task count, group size and member record size are limited`() throws {
        let huge = try join(
            .streams(["t": 1]),
            [.subtopology("0", reads: ["t"], writes: ["r"]), .subtopology("1", repartitions: ["r": .max])])
        #expect(huge.topicsToCreate.isEmpty && huge.response.details.first?.contains("the limit is 50000") == true)

        let coordinator = TestCoordinator.streams(["t": 1]) {
            $0.streams.maxSize = 1
            $0.maxRecordBytes = 2000
        }
        var large = Heartbeat("a", 0)
        large.processId = String(repeating: "p", count: 1000)
        #expect(try coordinator.send(large).response.errorMessage?.hasPrefix("The member is too large") == true)
        #expect(try coordinator.send(Heartbeat("a", 0)).response.errorCode == .none)
        #expect(try coordinator.send(Heartbeat("b", 0)).response.errorCode == .groupMaxSizeReached)
        #expect(try coordinator.send(Heartbeat("a", 0)).response.errorCode == .none)
    }

    @Test func `long ids, too many tasks and a negative topology epoch are rejected`() throws {
        let coordinator = TestCoordinator.streams(["t": 1])
        let long = try join(coordinator, [.subtopology(String(repeating: "s", count: 256), reads: ["t"])])
        #expect(long.response.errorMessage?.contains("the limit is 255 bytes") == true)
        #expect(try coordinator.send(Heartbeat("a", 0)).response.errorCode == .none)
        #expect(
            try coordinator.send(Heartbeat("b", 0, topology: .init { $0.epoch = -1 })).response.errorCode
                == .invalidRequest)
        var many = Heartbeat("a", 1, owned: [:])
        many.activeTasks = [
            .init {
                $0.subtopologyId = "0"
                $0.partitions = Array(0...50_000)
            }
        ]
        #expect(try coordinator.send(many).response.errorMessage?.contains("at most 50000 tasks") == true)
    }

    @Test func `adding source partitions revokes all tasks until the internal topics match`() throws {
        let coordinator = TestCoordinator.streams(["t": 1, "r": 1, "c": 1])
        let tasks = try coordinator.send(Heartbeat("a", 0, topology: .wordCount)).response.tasks
        func grow(_ name: String) {
            coordinator.changeImage { ConsumerHarness.addPartition($0.topicIds[name] ?? .zero, 1, to: &$0) }
        }
        grow("t")
        let stopped = try coordinator.send(Heartbeat("a", 2, owned: tasks)).response
        #expect(stopped.tasks == [:])
        #expect(stopped.details == ["Existing topic c has different number of partitions: expected 2, found 1"])
        #expect(try explain(coordinator)?.problem?.reason == stopped.details.first)
        #expect(coordinator.core.sample.streams.first?.problem?.reason == "topics whose partitions do not fit")
        for name in ["r", "c"] { grow(name) }
        #expect(try coordinator.send(Heartbeat("a", 2, owned: [:])).response.tasks?.text == "0_0 0_1 1_0 1_1")
        #expect(try explain(coordinator)?.problem == nil && coordinator.core.sample.streams.first?.problem == nil)
    }

    @Test func `a failed topic creation is reported and retried after two heartbeat intervals`() throws {
        let coordinator = TestCoordinator.streams(["t": 6000])
        // Only one of these topics fits in a single request to the controller.
        #expect(try coordinator.send(Heartbeat("a", 0, topology: .wordCount)).topicsToCreate.map(\.name) == ["c"])
        let _: Void = try coordinator.perform { core, token, _ in
            core.endTopicCreation(of: "g", failures: [("c", "no room")], token: token)
        }
        coordinator.advance(.seconds(9))
        let waiting = try coordinator.send(Heartbeat("a", 2))
        #expect(waiting.topicsToCreate.isEmpty && waiting.lease == nil)
        #expect(waiting.response.details == ["Internal topics are missing: c, r; Creation failed: c (no room)."])
        coordinator.advance(.seconds(1))
        #expect(try coordinator.send(Heartbeat("a", 2)).topicsToCreate.map(\.name) == ["c"])
        coordinator.createTopic("c", 6000)
        #expect(try coordinator.send(Heartbeat("a", 2)).topicsToCreate.map(\.name) == ["r"])
    }

    // MARK: Members

    @Test func `a static member can rejoin after its first response is lost`() throws {
        let coordinator = TestCoordinator.streams(["t": 1])
        for _ in 0..<2 { #expect(try coordinator.send(Heartbeat("a", 0, instance: "i")).response.tasks?.text == "0_0") }
        #expect(coordinator.leave(("", "j"), ("", "i")) == [.unknownMemberId, .none])
        #expect(try coordinator.describeStreams().groupState == "Empty")
    }

    @Test func `a lease keeps a member alive and ends on any change`() throws {
        let coordinator = TestCoordinator.streams(["t": 2])
        try coordinator.send(Heartbeat("a", 0))
        var lease = try #require(try coordinator.send(Heartbeat("a", 2)).lease)
        for _ in 0..<30 {
            coordinator.advance(.seconds(5))
            #expect(lease.recordHeartbeat(at: coordinator.now))
        }
        coordinator.changeImage { ConsumerHarness.addPartition($0.topicIds["t"] ?? .zero, 2, to: &$0) }
        #expect(!lease.recordHeartbeat(at: coordinator.now))
        let tasks = try coordinator.send(Heartbeat("a", 2)).response.tasks
        #expect(tasks?.count == 3)
        try coordinator.send(Heartbeat("a", 3, owned: tasks))
        lease = try #require(try coordinator.send(Heartbeat("a", 3)).lease)
        var fatal = Heartbeat("a", 3)
        fatal.shutdownApplication = true
        #expect(try coordinator.send(fatal).lease == nil && !lease.recordHeartbeat(at: coordinator.now))
    }

    @Test func `a shutdown request ends when the static members have left`() throws {
        let coordinator = TestCoordinator.streams(["t": 1])
        try coordinator.send(Heartbeat("a", 0, instance: "one"))
        var fatal = Heartbeat("a", 2, instance: "one")
        fatal.shutdownApplication = true
        #expect(try coordinator.send(fatal).response.status?.count == 1)
        try coordinator.send(Heartbeat("a", -2, instance: "one"))
        let restarted = try coordinator.send(Heartbeat("b", 0, instance: "one")).response
        #expect(restarted.errorCode == .none && restarted.status == [])
    }

    @Test func `group settings apply, and changing the standby count triggers a rebalance`() throws {
        let coordinator = TestCoordinator.streams(["t": 1, "r": 1, "c": 1])
        coordinator.configure("g", "streams.heartbeat.interval.ms", "7000")
        coordinator.configure("g", "streams.session.timeout.ms", "50000")
        try coordinator.send(Heartbeat("a", 0, topology: .wordCount))
        #expect(try coordinator.send(Heartbeat("b", 0, topology: .wordCount)).response.heartbeatIntervalMs == 7000)
        coordinator.configure("g", "streams.num.standby.replicas", "2")
        coordinator.advance(.seconds(49))
        #expect(try coordinator.send(Heartbeat("b", 3)).response.memberEpoch == 4)
        #expect(try coordinator.describeStreams().members.flatMap(\.targetAssignment.standbyTasks).count == 1)
    }

    // MARK: Offsets and other group types

    @Test func `a paused group has no tasks and accepts admin offset commits`() throws {
        let coordinator = TestCoordinator.streams(["t": 1])
        try coordinator.send(Heartbeat("a", 0))
        coordinator.configure("g", GroupSettings.pauseKey, "\(coordinator.wallClock.milliseconds + 20_000)")
        #expect(try coordinator.send(Heartbeat("a", 2)).response.tasks == [:])
        #expect(try coordinator.commit(5) == .unknownMemberId && explain(coordinator)?.members.first?.isAwaited == true)
        try coordinator.send(Heartbeat("a", 2, owned: [:]))
        #expect(coordinator.commit(5) == .none)
        let lease = try #require(try coordinator.send(Heartbeat("a", 3)).lease)
        coordinator.advance(.seconds(21))
        #expect(!lease.recordHeartbeat(at: coordinator.now))
        #expect(try coordinator.reloaded().send(Heartbeat("a", 3)).response.tasks?.text == "0_0")
    }

    @Test func `source offsets are kept while members remain, then expire with the empty group`()
        throws
    {
        let coordinator = TestCoordinator.streams(["t": 1, "u": 1]) {
            $0.offsetsRetention = .seconds(10)
            $0.offsetsRetentionCheckInterval = .seconds(10)
        }
        try coordinator.send(Heartbeat("a", 0))
        for topic in ["t", "u"] { #expect(coordinator.commit(5, topic: topic, member: "a", generation: 2) == .none) }
        coordinator.advance(.seconds(30))
        #expect(coordinator.fetch("t") == "5" && coordinator.fetch("u") == "-1")
        coordinator.advance(.seconds(30))
        #expect(try coordinator.fetch("t") == "-1" && coordinator.describeStreams().errorCode == .groupIdNotFound)
        #expect(try coordinator.reloaded().describeStreams().errorCode == .groupIdNotFound)
    }

    @Test func `only empty groups convert between classic and streams, keeping their offsets`() throws {
        let coordinator = TestCoordinator.streams(["t": 1])
        #expect(coordinator.commit(5) == .none)
        #expect(try coordinator.send(Heartbeat("a", 0)).response.errorCode == .none)
        try coordinator.send(Heartbeat("a", -1))
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = "g"
            $0.memberId = "m"
            $0.rebalanceTimeoutMs = 1000
            $0.subscribedTopicNames = ["t"]
            $0.topicPartitions = []
        }
        let client = coordinator.client(1)
        #expect(
            try coordinator.perform { $0.consumerGroupHeartbeat(request, client: client, token: $1, moment: $2) }
                .errorCode
                == .groupIdNotFound)
        _ = coordinator.makeStableGroup()
        #expect(coordinator.fetch() == "5" && coordinator.reloaded().state == "Stable")
        #expect(try coordinator.send(Heartbeat("a", 0)).response.errorCode == .groupIdNotFound)
    }

    @Test func `describe returns only committed state`() throws {
        let coordinator = TestCoordinator.streams(["t": 1])
        try coordinator.send(Heartbeat("a", 0))
        coordinator.commitsImmediately = false
        try coordinator.send(Heartbeat("b", 0))
        #expect(try coordinator.describeStreams().members.map(\.memberId) == ["a"])
    }
}
