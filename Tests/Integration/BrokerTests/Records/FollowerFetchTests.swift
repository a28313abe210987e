// Tests how a leader responds to follower fetches, and that it stops leading when another process takes over its broker
// ID.

import Basics
import Bytes
import KafkaProtocol
import Testing

@Suite struct FollowerFetchTests {
    /// A follower fetch from broker 9 that waits for up to one minute.
    private static func fetch(
        _ topic: Uuid, from offset: Int64, behind lastEpoch: Int32 = -1, knowing highWatermark: Int64, _ epoch: Int64,
        session: (id: Int32, epoch: Int32) = (0, -1)
    ) -> FetchRequest {
        FetchRequest {
            $0.replicaState.replicaId = 9
            $0.replicaState.replicaEpoch = epoch
            $0.maxWaitMs = 60_000
            $0.minBytes = 1
            $0.maxBytes = 1 << 20
            ($0.sessionId, $0.sessionEpoch) = session
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topicId = topic
                    $0.partitions = [
                        FetchRequest.FetchPartition {
                            $0.fetchOffset = offset
                            $0.lastFetchedEpoch = lastEpoch
                            $0.partitionMaxBytes = 1 << 20
                            $0.highWatermark = highWatermark
                        }
                    ]
                }
            ]
        }
    }

    /// Runs `body` with a leader that has three records, the topic ID, and the broker epoch of the simulated follower
    /// (broker 9).
    private func withFollower(_ body: (TestBroker, Uuid, Int64) throws -> Void) throws {
        try withBroker(Peer.controllerSettings) { broker in
            let controller = try Peer(port: broker.ports[0])
            let epoch = try controller.register(9).brokerEpoch
            #expect(try !controller.brokerHeartbeat(9, epoch: epoch).isFenced)
            let peer = try Peer(port: broker.ports[1])
            let topic = try peer.create("t", on: [1, 9])
            #expect(try peer.produce(try batch(), to: "t", acks: 1).errorCode == .none)
            try body(broker, topic, epoch)
            // Stop broker 9. Otherwise shutdown would wait for it to learn the new leaders.
            _ = try controller.brokerHeartbeat(9, epoch: epoch, stopping: true)
        }
    }

    @Test func `a follower fetch returns early for a new high watermark and waits otherwise`() throws {
        try withFollower { broker, topic, epoch in
            let peer = try Peer(port: broker.ports[1])
            func nextResponse() throws -> FetchResponse.PartitionData {
                try peer.receiveResponse(to: FetchRequest.self, version: 18).responses[0].partitions[0]
            }
            peer.send(Self.fetch(topic, from: 0, knowing: 0, epoch), version: 18)
            #expect(try nextResponse().records.count > 0)
            // The fetch offset shows that the follower has all records, which commits them.
            peer.send(Self.fetch(topic, from: 3, knowing: 0, epoch), version: 18)
            let update = try nextResponse()
            #expect(update.highWatermark == 3 && update.records.count == 0)
            // If this fetch did not wait, it would return before the records are produced.
            peer.send(Self.fetch(topic, from: 3, knowing: 3, epoch), version: 18)
            let producer = try Peer(port: broker.ports[1])
            #expect(try producer.produce(try batch(), to: "t", acks: 1).errorCode == .none)
            #expect(try nextResponse().records.count > 0)
        }
    }

    @Test func `the high watermark is resent to a follower after a diverging epoch response`() throws {
        try withFollower { broker, topic, epoch in
            let peer = try Peer(port: broker.ports[1])
            peer.send(Self.fetch(topic, from: 3, knowing: 0, epoch), version: 18)
            #expect(
                try peer.receiveResponse(to: FetchRequest.self, version: 18).responses[0].partitions[0].highWatermark
                    == 3)
            // The leader never had epoch 7, so the follower must find where its log diverges.
            peer.send(Self.fetch(topic, from: 3, behind: 7, knowing: 0, epoch, session: (0, 0)), version: 18)
            let first = try peer.receiveResponse(to: FetchRequest.self, version: 18)
            #expect(first.responses[0].partitions[0].divergingEpoch.epoch >= 0)
            #expect(first.responses[0].partitions[0].highWatermark == 3)
            peer.send(
                Self.fetch(topic, from: 3, behind: 0, knowing: 0, epoch, session: (first.sessionId, 1)), version: 18)
            #expect(
                try peer.receiveResponse(to: FetchRequest.self, version: 18).responses.first?.partitions.first?
                    .highWatermark
                    == 3)
        }
    }

    @Test func `a replaced broker process stops leading, even if metadata lists it as leader`() throws {
        try withDirectory { directory in
            let port = try Peer.freePort()
            let common = Peer.controllerSettings.merging(["controller.quorum.voters": "1@127.0.0.1:\(port)"]) { $1 }
            let controller = try TestBroker(
                directory: directory + "/c",
                common.merging(["process.roles": "controller", "listeners": "CONTROLLER://127.0.0.1:\(port)"]) { $1 })
            let node = try TestBroker(
                directory: directory + "/b",
                common.merging(["process.roles": "broker", "node.id": "2", "listeners": "PLAINTEXT://127.0.0.1:0"]) {
                    $1
                })
            defer {
                node.kill()
                controller.kill()
            }
            let peer = try Peer(port: node.port)
            _ = try peer.create("t", on: [2])
            // The broker learns of the new topic slightly after the controller creates it.
            let setupDeadline = now() + 30_000
            while try peer.produce(try batch(), to: "t").errorCode != .none, now() < setupDeadline {}
            // Request shutdown on the broker's behalf, so that the controller lets another process register with its
            // ID.
            let other = try Peer(port: controller.port)
            var isReplaced = false
            while !isReplaced, now() < setupDeadline {
                _ = try other.brokerHeartbeat(2, epoch: node.epoch, stopping: true)
                let registered = try other.register(2)
                guard registered.errorCode == .none else { continue }
                isReplaced = try other.brokerHeartbeat(2, epoch: registered.brokerEpoch).errorCode == .none
            }
            // The metadata still lists node 2 as the leader.
            var code = ErrorCode.none
            let deadline = now() + 30_000
            while code == .none, now() < deadline { code = try peer.produce(try batch(), to: "t").errorCode }
            #expect(code == .notLeaderOrFollower)
        }
    }
}
