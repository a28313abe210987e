// Replays inter-node sessions recorded from a Kafka cluster against Martlet: a broker registers, leaders change ISRs, a
// controller joins the quorum, and another controller leads for a while.
//
// The sessions depend on each other, so their order matters.

import Basics
import Broker
import KafkaProtocol
import Raft
import Testing

@Suite struct NodeReplayTests {
    private static let settings = [
        "cluster.id": "GoldenClusterAAAAAAAAA", "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names": "CONTROLLER", "broker.rack": "r1",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "broker.session.timeout.ms": "600000",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        // The simulated nodes send heartbeats irregularly.
        "controller.quorum.fetch.timeout.ms": "600000", "metadata.log.max.record.bytes.between.snapshots": "1",
    ]

    @Test func `recorded inter-node sessions get the same responses as from Kafka`() throws {
        let recorded = try Golden.sessionFrames()
        try withDirectory { directory in
            let broker = try TestBroker(directory: directory, Self.settings)
            defer { broker.kill() }
            let replay = try NodeReplay(broker, recorded)
            try Self.replayBrokerSessions(replay)
            try Self.replayNewVoter(replay)
            try Self.replayElections(replay)
            replay.summary.report()
            #expect(replay.summary.sessions == 19)
            #expect(replay.summary.matching >= 130)
        }
    }

    /// Replays crafted controller requests that cover older versions and most errors. Requests recorded against an
    /// inactive controller are sent while a simulated controller is the leader.
    @Test func `standalone recorded controller requests get the same responses as from Kafka`() throws {
        let recorded = try Golden.sessionFrames()
        let frames = try Golden.frames().filter {
            $0.isRequest && $0.peer == "crafted-to-controller" && $0.answered == "yes" && $0.version < 99
        }
        var summary = ReplaySummary()
        /// Replays the chosen requests on a fresh node.
        func replayFrames(_ chosen: [Golden.Frame], isLed isFollower: Bool) throws {
            try withDirectory { directory in
                let broker = try TestBroker(directory: directory, Self.settings)
                defer { broker.kill() }
                let replay = try NodeReplay(broker, recorded, summary)
                try broker.registerFakeBrokers([2, 3, 4])
                try Self.prepare(replay, isFollower: isFollower)
                for frame in chosen { try replay.replay(frame.file) }
                summary = replay.summary
            }
        }
        let electionApis: Set<ApiKey> = [.vote, .beginQuorumEpoch, .endQuorumEpoch]
        let elections = frames.filter { frame in electionApis.contains { $0.rawValue == frame.key } }
        let rest = frames.filter { frame in !electionApis.contains { $0.rawValue == frame.key } }
        // NOT_CONTROLLER and NOT_LEADER_OR_FOLLOWER.
        let isRefused: (Golden.Frame) throws -> Bool = { frame in
            let exchange = try RecordedExchange(single: frame)
            // A partition leader's epoch can be newer than the controller's, which even an active controller rejects.
            let isNewer = exchange.key == .alterPartition && exchange.errors.contains(0)
            return !isNewer && !exchange.errors.isDisjoint(with: [6, 41])
        }
        try replayFrames(try rest.filter { !(try isRefused($0)) }, isLed: false)
        try replayFrames(try rest.filter(isRefused), isLed: true)
        for frame in elections { try replayFrames([frame], isLed: false) }
        summary.report()
        #expect(summary.matching >= 150)
    }

    /// Creates the state that the standalone requests need.
    private static func prepare(_ replay: NodeReplay, isFollower: Bool) throws {
        let client = try Peer(port: replay.broker.clientPort)
        try replay.mapId("waSSbCnaRge2gd3pgXlICg", try client.create("c1", on: [1, 2, 3]))
        _ = try client.create("cempty", on: [1])
        try replay.awaitSnapshot()
        let two = try replay.follower(2)
        try two.catchUp()
        replay.firstEpoch = two.epoch - 3
        guard isFollower else {
            let local = try client.describeQuorum().currentVoters[0].replicaDirectoryId
            return try replay.mapId("AAAAAAAAAAGAAAAAAAAAAg", local)
        }
        try replay.addVoter(two)
        try two.catchUp()
        replay.firstEpoch += 1
        try replay.announceLeader(two, in: two.epoch + 1)
    }

    // MARK: Brokers

    /// Replays broker-to-controller and broker-to-broker sessions.
    private static func replayBrokerSessions(_ replay: NodeReplay) throws {
        let broker = replay.broker
        let client = try Peer(port: broker.clientPort)
        try replay.replay(13)
        try broker.registerFakeBrokers([2, 4])
        try broker.brokerHeartbeat(3)
        try replay.replay(12) { exchange in
            // In the recording, another broker had forwarded this topic's creation.
            if exchange == 24 { _ = try client.create("ct-a-2", on: [1, 2, 3], partitions: 2) }
        }
        // The last new replica of a reassignment joins the ISR, and the current leader is not a target replica.
        _ = try client.call(DeleteTopicsRequest { $0.topicNames = ["cempty"] }, version: 4)
        try replay.mapId("Ohito9QCRymP03e7Qrz1eA", try client.create("cempty", on: [3, 1, 2]))
        try client.reassign("cempty", to: [2, 1, 4])
        replay.partitionEpoch = 1
        try replay.replay(16)
        try replay.replay(8, on: broker.clientPort)
        try replay.mapId("HF2WQImLQaGi2UOsEy1cIQ", try client.create("j1", on: [1], partitions: 4))
        try replay.replay(10, on: broker.clientPort)
        // Recreate the topics on this broker, because the simulated brokers that lead some partitions never respond.
        _ = try client.call(DeleteTopicsRequest { $0.topicNames = ["__share_group_state", "cshare"] }, version: 4)
        _ = try client.create("__share_group_state", on: [1])
        let shared = try client.create("cshare", on: [1], partitions: 2)
        try replay.mapId("1TUiAkgjT2SwstVfLL_FYA", shared)
        try client.initializeShareState("sg-a-1", shared, epoch: 2)
        for session in [7, 9, 11] { try replay.replay(session, on: broker.clientPort) }
    }

    // MARK: Quorum

    /// Replays controller registrations, and a voter being added both by an admin tool and by auto-join.
    private static func replayNewVoter(_ replay: NodeReplay) throws {
        let broker = replay.broker
        for session in [14, 25, 15, 35] { try replay.replay(session) }
        try replay.follower(4).catchUp()
        try replay.replay(36)
        // The new controller must find a snapshot.
        try replay.awaitSnapshot()
        try replay.follower(5).learn(of: replay.snapshot.leaderEpoch)
        try replay.replay(28)
        try replay.follower(5).catchUp()
        try replay.replay(37, voting: [5])
        try replay.replay("81-RemoveRaftVoter-v0-req-01.bin", on: broker.clientPort)
        // The controller sends this on its fetch connection, so the response must not wait for its next fetch.
        try replay.replay(27)
        try replay.replay(26)
        try replay.follower(5).catchUp()
    }

    /// Another controller leads, resigns, follows, and leads again.
    private static func replayElections(_ replay: NodeReplay) throws {
        try replay.replay("81-RemoveRaftVoter-v0-req-01.bin", on: replay.broker.clientPort)
        let controller = try Peer(port: replay.broker.port)
        let two = try replay.follower(2)
        try two.catchUp()
        try replay.addVoter(two)
        try replay.replay("94-UnregisterController-v0-req-04.bin", on: replay.broker.clientPort)
        try two.catchUp()
        replay.firstEpoch = two.epoch
        let local = try #require(try controller.describeQuorum().currentVoters.first { $0.replicaId == 1 })
        try replay.mapId("AAAAAAAAAAGAAAAAAAAAAQ", local.replicaDirectoryId)
        try replay.announceLeader(two, in: replay.firstEpoch + 1)
        try replay.replay(17)
        try replay.replay(24) { exchange in
            // The node starts an election as soon as its leader resigns.
            guard exchange == 2 else { return }
            while try controller.describeQuorum().leaderEpoch != replay.firstEpoch + 2 {}
            two.learn(of: replay.firstEpoch + 2)
        }
    }
}
