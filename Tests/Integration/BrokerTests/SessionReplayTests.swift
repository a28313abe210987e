// Replays sessions recorded between real clients and a Kafka cluster. Each session's supported requests are sent in
// order on one connection, and the responses are compared with Kafka's. `NodeReplayTests` covers inter-node sessions.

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

    @Test func `recorded client sessions get the same responses as from Kafka`() throws {
        let sessionFrames = try Golden.sessionFrames()
        let topics = try RecordedTopics(sessionFrames)
        var summary = ReplaySummary()
        try withBroker(SessionReplayTests.settings) { broker in
            for session in Dictionary(grouping: sessionFrames, by: \.session).sorted(by: { $0.key < $1.key })
            where SessionReplayTests.clients.contains(session.value[0].peer) {
                var replay = try Replay(session.value, try ReplayFixture(broker, topics))
                try replay.run(&summary)
            }
        }
        #expect(summary.sessions == 30)
        summary.report()
        #expect(summary.matching >= 169)
    }

    /// Replays standalone requests, including crafted ones that cover most errors and most API versions that current
    /// clients no longer use.
    @Test func `standalone recorded requests get the same responses as from Kafka`() throws {
        let topics = try RecordedTopics(try Golden.sessionFrames())
        var summary = ReplaySummary()
        let frames = try Golden.frames().filter {
            SessionReplayTests.clients.union(["crafted-client"]).contains($0.peer)
        }
        let responses = Dictionary(frames.filter { !$0.isRequest }.map { ($0.file, $0) }) { first, _ in first }
        let settings = SessionReplayTests.settings.merging(Peer.controllerSettings) { own, _ in own }.merging([
            "advertised.listeners": "PLAINTEXT://127.0.0.1:9092",
            // The simulated brokers send no heartbeats for hundreds of exchanges.
            "broker.session.timeout.ms": "3600000",
        ]) { $1 }
        try withBroker(settings) { broker in
            try broker.registerFakeBrokers([2, 3, 4])
            for request in frames where request.isRequest {
                guard let response = responses[request.file.replacing("-req-", with: "-res-")] else { continue }
                let sessionFrames = try [request, response].map { frame in try Golden.SessionFrame(frame) }
                var replay = try Replay(sessionFrames, try ReplayFixture(broker, topics, hasOtherBrokers: true))
                try replay.run(&summary)
            }
        }
        summary.report()
        #expect(summary.matching >= 740)
    }
}
