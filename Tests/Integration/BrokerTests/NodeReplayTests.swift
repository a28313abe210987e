// Replays recorded conversations between the nodes of a real cluster with this node: a broker registers, leaders change
// in-sync sets, a controller joins the quorum, and another controller leads for a time.
//
// The conversations depend on each other, so they keep the recorded order.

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
        // The nodes that the test plays send heartbeats irregularly.
        "controller.quorum.fetch.timeout.ms": "600000", "metadata.log.max.record.bytes.between.snapshots": "1",
    ]

    @Test func `recorded conversations of nodes get the responses of Kafka`() throws {
        let turns = try Golden.turns()
        try withDirectory { directory in
            let broker = try TestBroker(directory: directory, Self.settings)
            defer { broker.kill() }
            let replay = try NodeReplay(broker, turns)
            try Self.holdBrokers(replay)
            try Self.holdNewcomer(replay)
            try Self.holdElections(replay)
            replay.summary.report()
            #expect(replay.summary.conversations == 19)
            #expect(replay.summary.same >= 130)
        }
    }

    /// Single requests to a controller that were written by hand: older versions, and most errors. Those to an inactive
    /// controller are sent while another one is active.
    @Test func `single recorded requests to controllers get the responses of Kafka`() throws {
        let turns = try Golden.turns()
        let frames = try Golden.frames().filter {
            $0.isRequest && $0.peer == "crafted-to-controller" && $0.answered == "yes" && $0.version < 99
        }
        var summary = ReplaySummary()
        /// Replays some of the requests on a new node.
        func hold(_ chosen: [Golden.Frame], isLed: Bool) throws {
            try withDirectory { directory in
                let broker = try TestBroker(directory: directory, Self.settings)
                defer { broker.kill() }
                let replay = try NodeReplay(broker, turns, summary)
                try broker.registerOthers([2, 3, 4])
                try Self.prepare(replay, isLed: isLed)
                for frame in chosen { try replay.hold(frame.file) }
                summary = replay.summary
            }
        }
        let electing: Set<ApiKey> = [.vote, .beginQuorumEpoch, .endQuorumEpoch]
        let elections = frames.filter { frame in electing.contains { $0.rawValue == frame.key } }
        let rest = frames.filter { frame in !electing.contains { $0.rawValue == frame.key } }
        // NOT_CONTROLLER and NOT_LEADER_OR_FOLLOWER.
        let isRefused: (Golden.Frame) throws -> Bool = { frame in
            let exchange = try Exchange(single: frame)
            // A leader can have a newer epoch than the controller, which then rejects the epoch as unknown.
            let isNewer = exchange.key == .alterPartition && exchange.errors.contains(0)
            return !isNewer && !exchange.errors.isDisjoint(with: [6, 41])
        }
        try hold(try rest.filter { !(try isRefused($0)) }, isLed: false)
        try hold(try rest.filter(isRefused), isLed: true)
        for frame in elections { try hold([frame], isLed: false) }
        summary.report()
        #expect(summary.same >= 150)
    }

    /// Creates the state that the single requests need.
    private static func prepare(_ replay: NodeReplay, isLed: Bool) throws {
        let client = try Peer(port: replay.broker.clientPort)
        try replay.call("waSSbCnaRge2gd3pgXlICg", try client.create("c1", on: [1, 2, 3]))
        _ = try client.create("cempty", on: [1])
        try replay.awaitSnapshot()
        let two = try replay.follower(2)
        try two.fetchAll()
        replay.firstEpoch = two.epoch - 3
        guard isLed else {
            let own = try client.describeQuorum().currentVoters[0].replicaDirectoryId
            return try replay.call("AAAAAAAAAAGAAAAAAAAAAg", own)
        }
        try replay.add(two)
        try two.fetchAll()
        replay.firstEpoch += 1
        try replay.lead(two, in: two.epoch + 1)
    }

    // MARK: Brokers

    /// Conversations of brokers with their controller and with each other.
    private static func holdBrokers(_ replay: NodeReplay) throws {
        let broker = replay.broker
        let client = try Peer(port: broker.clientPort)
        try replay.hold(13)
        try broker.registerOthers([2, 4])
        try broker.beat(3)
        try replay.hold(12) { exchange in
            // Another broker had forwarded it.
            if exchange == 24 { _ = try client.create("ct-a-2", on: [1, 2, 3], partitions: 2) }
        }
        // The last new replica of a reassignment is in sync, and the present leader is not among the new replicas.
        _ = try client.call(DeleteTopicsRequest { $0.topicNames = ["cempty"] }, version: 4)
        try replay.call("Ohito9QCRymP03e7Qrz1eA", try client.create("cempty", on: [3, 1, 2]))
        try client.reassign("cempty", to: [2, 1, 4])
        replay.partitionEpoch = 1
        try replay.hold(16)
        try replay.hold(8, on: broker.clientPort)
        try replay.call("HF2WQImLQaGi2UOsEy1cIQ", try client.create("j1", on: [1], partitions: 4))
        try replay.hold(10, on: broker.clientPort)
        // The other brokers, which lead some of its partitions, answer nothing.
        _ = try client.call(DeleteTopicsRequest { $0.topicNames = ["__share_group_state", "cshare"] }, version: 4)
        _ = try client.create("__share_group_state", on: [1])
        let shared = try client.create("cshare", on: [1], partitions: 2)
        try replay.call("1TUiAkgjT2SwstVfLL_FYA", shared)
        try client.beginShareState("sg-a-1", shared, epoch: 2)
        for session in [7, 9, 11] { try replay.hold(session, on: broker.clientPort) }
    }

    // MARK: Quorum

    /// Controllers register, and one joins the quorum by a tool and by itself.
    private static func holdNewcomer(_ replay: NodeReplay) throws {
        let broker = replay.broker
        for session in [14, 25, 15, 35] { try replay.hold(session) }
        try replay.follower(4).fetchAll()
        try replay.hold(36)
        // The new controller must find a snapshot.
        try replay.awaitSnapshot()
        try replay.follower(5).hear(of: replay.snapshot.leaderEpoch)
        try replay.hold(28)
        try replay.follower(5).fetchAll()
        try replay.hold(37, voting: [5])
        try replay.hold("81-RemoveRaftVoter-v0-req-01.bin", on: broker.clientPort)
        // The controller sends this on the connection of its fetches, so the response must not wait for its next fetch.
        try replay.hold(27)
        try replay.hold(26)
        try replay.follower(5).fetchAll()
    }

    /// Another controller leads, resigns, follows, and leads again.
    private static func holdElections(_ replay: NodeReplay) throws {
        try replay.hold("81-RemoveRaftVoter-v0-req-01.bin", on: replay.broker.clientPort)
        let controller = try Peer(port: replay.broker.port)
        let two = try replay.follower(2)
        try two.fetchAll()
        try replay.add(two)
        try replay.hold("94-UnregisterController-v0-req-04.bin", on: replay.broker.clientPort)
        try two.fetchAll()
        replay.firstEpoch = two.epoch
        let own = try #require(try controller.describeQuorum().currentVoters.first { $0.replicaId == 1 })
        try replay.call("AAAAAAAAAAGAAAAAAAAAAQ", own.replicaDirectoryId)
        try replay.lead(two, in: replay.firstEpoch + 1)
        try replay.hold(17)
        try replay.hold(24) { exchange in
            // The node stands for election at once when its leader resigns.
            guard exchange == 2 else { return }
            while try controller.describeQuorum().leaderEpoch != replay.firstEpoch + 2 {}
            two.hear(of: replay.firstEpoch + 2)
        }
    }
}
