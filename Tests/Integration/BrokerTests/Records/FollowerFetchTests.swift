// Responses of a leader to a follower, and the end of a leader that another process has replaced.

import Basics
import Bytes
import KafkaProtocol
import Testing

@Suite struct FollowerFetchTests {
    /// A fetch of broker 9, with a maximum wait of one minute.
    private static func fetch(
        _ topic: Uuid, from offset: Int64, behind lastEpoch: Int32 = -1, knowing mark: Int64, _ epoch: Int64,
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
                            $0.highWatermark = mark
                        }
                    ]
                }
            ]
        }
    }

    /// Runs `body` with a leader of three records, the id of their topic, and the epoch of the follower, broker 9,
    /// which the test plays.
    private func withFollower(_ body: (TestBroker, Uuid, Int64) throws -> Void) throws {
        try withBroker(Peer.controllerSettings) { broker in
            let controller = try Peer(port: broker.ports[0])
            let epoch = try controller.register(9).brokerEpoch
            #expect(try !controller.beat(9, epoch: epoch).isFenced)
            let peer = try Peer(port: broker.ports[1])
            let topic = try peer.create("t", on: [1, 9])
            #expect(try peer.produce(try batch(), to: "t", acks: 1).errorCode == .none)
            try body(broker, topic, epoch)
            // If broker 9 served, the shutdown would wait until it knows the new leaders.
            _ = try controller.beat(9, epoch: epoch, stopping: true)
        }
    }

    @Test func `a follower gets a new high watermark soon, and waits when it knows it`() throws {
        try withFollower { broker, topic, epoch in
            let peer = try Peer(port: broker.ports[1])
            func answer() throws -> FetchResponse.PartitionData {
                try peer.answer(to: FetchRequest.self, version: 18).responses[0].partitions[0]
            }
            peer.send(Self.fetch(topic, from: 0, knowing: 0, epoch), version: 18)
            #expect(try answer().records.count > 0)
            // Its offset says that it has all records, which commits them.
            peer.send(Self.fetch(topic, from: 3, knowing: 0, epoch), version: 18)
            let news = try answer()
            #expect(news.highWatermark == 3 && news.records.count == 0)
            // A fetch without a wait gets its response before there are records.
            peer.send(Self.fetch(topic, from: 3, knowing: 3, epoch), version: 18)
            let producer = try Peer(port: broker.ports[1])
            #expect(try producer.produce(try batch(), to: "t", acks: 1).errorCode == .none)
            #expect(try answer().records.count > 0)
        }
    }

    @Test func `a follower gets a high watermark again that came while its log diverged`() throws {
        try withFollower { broker, topic, epoch in
            let peer = try Peer(port: broker.ports[1])
            peer.send(Self.fetch(topic, from: 3, knowing: 0, epoch), version: 18)
            #expect(try peer.answer(to: FetchRequest.self, version: 18).responses[0].partitions[0].highWatermark == 3)
            // No leader of this epoch was here, so that the follower has to look where its log agrees.
            peer.send(Self.fetch(topic, from: 3, behind: 7, knowing: 0, epoch, session: (0, 0)), version: 18)
            let first = try peer.answer(to: FetchRequest.self, version: 18)
            #expect(first.responses[0].partitions[0].divergingEpoch.epoch >= 0)
            #expect(first.responses[0].partitions[0].highWatermark == 3)
            peer.send(
                Self.fetch(topic, from: 3, behind: 0, knowing: 0, epoch, session: (first.sessionId, 1)), version: 18)
            #expect(
                try peer.answer(to: FetchRequest.self, version: 18).responses.first?.partitions.first?.highWatermark
                    == 3)
        }
    }

    @Test func `a process that another one has replaced leads no partition, whatever the metadata say`() throws {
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
            // The node applies the new topic a little later than the controller.
            let patience = now() + 30_000
            while try peer.produce(try batch(), to: "t").errorCode != .none, now() < patience {}
            // The process asks for its shutdown, so that the controller lets another process register.
            let other = try Peer(port: controller.port)
            var isTaken = false
            while !isTaken, now() < patience {
                _ = try other.beat(2, epoch: node.epoch, stopping: true)
                let registered = try other.register(2)
                guard registered.errorCode == .none else { continue }
                isTaken = try other.beat(2, epoch: registered.brokerEpoch).errorCode == .none
            }
            // The metadata always name node 2 as the leader.
            var code = ErrorCode.none
            let deadline = now() + 30_000
            while code == .none, now() < deadline { code = try peer.produce(try batch(), to: "t").errorCode }
            #expect(code == .notLeaderOrFollower)
        }
    }
}
