// Replays recorded conversations between real clients and a real cluster: sends every request of a served API in order
// on one connection, and compares the responses. `NodeReplayTests` replays those between nodes.

import Broker
import KafkaProtocol
import Testing

@Suite struct SessionReplayTests {
    private static let clients: Set<String> = [
        "java", "confluent-kafka", "kafka-python", "aiokafka", "kcat-librdkafka",
    ]

    private static let settings = [
        "cluster.id": "GoldenClusterAAAAAAAAA", "broker.rack": "r1",
        "log.message.timestamp.after.max.ms": "\(Int64.max)", "offsets.topic.num.partitions": "1",
        "group.initial.rebalance.delay.ms": "0", "group.share.assignment.interval.ms": "0",
        "share.coordinator.state.topic.num.partitions": "1",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    ]

    @Test func `recorded conversations of clients get the responses of Kafka`() throws {
        let turns = try Golden.turns()
        let topics = try KnownTopics(turns)
        var summary = ReplaySummary()
        try withBroker(SessionReplayTests.settings) { broker in
            for session in Dictionary(grouping: turns, by: \.session).sorted(by: { $0.key < $1.key })
            where SessionReplayTests.clients.contains(session.value[0].peer) {
                var replay = try Replay(session.value, try Groundwork(broker, topics))
                try replay.run(&summary)
            }
        }
        #expect(summary.conversations == 30)
        summary.report()
        #expect(summary.same >= 169)
    }

    /// Single requests that were written by hand: most versions that no present client uses, and most errors.
    @Test func `single recorded requests get the responses of Kafka`() throws {
        let topics = try KnownTopics(try Golden.turns())
        var summary = ReplaySummary()
        let frames = try Golden.frames().filter {
            SessionReplayTests.clients.union(["crafted-client"]).contains($0.peer)
        }
        let answers = Dictionary(frames.filter { !$0.isRequest }.map { ($0.file, $0) }) { first, _ in first }
        let settings = SessionReplayTests.settings.merging(Peer.controllerSettings) { own, _ in own }.merging([
            "advertised.listeners": "PLAINTEXT://127.0.0.1:9092",
            // The other brokers send no heartbeats during hundreds of exchanges.
            "broker.session.timeout.ms": "3600000",
        ]) { $1 }
        try withBroker(settings) { broker in
            try broker.registerOthers([2, 3, 4])
            for request in frames where request.isRequest {
                guard let answer = answers[request.file.replacing("-req-", with: "-res-")] else { continue }
                let turns = try [request, answer].map { frame in try Golden.Turn(frame) }
                var replay = try Replay(turns, try Groundwork(broker, topics, hasOthers: true))
                try replay.run(&summary)
            }
        }
        summary.report()
        #expect(summary.same >= 740)
    }
}
