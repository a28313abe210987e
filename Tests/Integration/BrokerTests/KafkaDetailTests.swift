// Tests details of Kafka's responses that clients rely on.

import Authorization
import Basics
import Broker
import Bytes
import KafkaProtocol
import MetadataService
import Testing

@Suite struct KafkaDetailTests {
    @Test func `a Fetch version that predates zstd still reads a zstd topic`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t", ["compression.type": "zstd"])
            #expect(try peer.produce(batch(), to: "t").errorCode == .none)
            let found = try peer.fetch("t", from: 0, version: 9).responses[0].partitions[0]
            #expect(found.errorCode == .none && found.records.count > 0)
        }
    }

    @Test func `a producer may not set the timestamp type LogAppendTime`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t", ["message.timestamp.type": "LogAppendTime"])
            let response = try peer.produce(patched(batch(), Int16(8), at: 21), to: "t")
            #expect(response.errorCode == .invalidTimestamp && response.recordErrors.map(\.batchIndex) == [0, 1, 2])
            #expect(try peer.produce(batch(), to: "t").baseOffset == 0)
        }
    }

    @Test func `ListOffsets returns the leader epoch with the latest offset of an empty log`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            let latest = try peer.offset(of: -1, in: "t")
            #expect(latest.offset == 0 && latest.leaderEpoch == 0)
            #expect(try peer.offset(of: -3, in: "t").leaderEpoch == -1)
        }
    }

    @Test func `a partition without a leader is described without an error`() throws {
        try withBroker(Peer.controllerSettings) { broker in
            let controller = try Peer(port: broker.ports[0])
            let epoch = try controller.register(9).brokerEpoch
            #expect(try !controller.brokerHeartbeat(9, epoch: epoch).isFenced)
            let peer = try Peer(port: broker.ports[1])
            _ = try peer.create("t", on: [9])
            _ = try controller.brokerHeartbeat(9, epoch: epoch, isFencing: true)
            func describePartitions(_ cursor: String?) throws -> DescribeTopicPartitionsResponse {
                let request = DescribeTopicPartitionsRequest {
                    $0.topics = [DescribeTopicPartitionsRequest.TopicRequest { $0.name = "t" }]
                    $0.cursor = cursor.map { name in DescribeTopicPartitionsRequest.Cursor { $0.topicName = name } }
                }
                return try peer.call(request, version: 0)
            }
            // The controller responds when the change is committed; the broker applies it later.
            var partition = try describePartitions(nil).topics[0].partitions[0]
            for _ in 0..<10_000 where partition.leaderId != -1 {
                partition = try describePartitions(nil).topics[0].partitions[0]
            }
            #expect(partition.errorCode == .none && partition.leaderId == -1)
            #expect(try describePartitions("other").topics[0].errorCode == .invalidRequest)
            _ = try controller.brokerHeartbeat(9, epoch: epoch, stopping: true)
        }
    }

    @Test func `a fetch ahead of a follower waits, and a new leader returns OFFSET_NOT_AVAILABLE`()
        throws
    {
        try withBroker(Peer.controllerSettings) { broker in
            let controller = try Peer(port: broker.ports[0])
            let epoch = try controller.register(9).brokerEpoch
            #expect(try !controller.brokerHeartbeat(9, epoch: epoch).isFenced)
            let peer = try Peer(port: broker.ports[1])
            _ = try peer.create("t", on: [1, 9])
            // Broker 9 never fetches, so nothing is committed.
            #expect(try peer.produce(batch(), to: "t", acks: 1).errorCode == .none)
            try peer.reassign("t", to: [9, 1])
            try peer.electPreferredLeader("t")
            let deadline = now() + 10_000
            while try peer.produce(batch(), to: "t", acks: 1).errorCode != .notLeaderOrFollower, now() < deadline {}
            let ahead = try peer.fetch("t", from: 2, maxWait: 50).responses[0].partitions[0]
            #expect(ahead.errorCode == .none && ahead.highWatermark == 0 && ahead.records.count == 0)

            try peer.reassign("t", to: [1, 9])
            try peer.electPreferredLeader("t")
            while try peer.offset(of: -2, in: "t").errorCode != .none, now() < deadline {}
            #expect(try peer.offset(of: -3, in: "t").errorCode == .offsetNotAvailable)
            #expect(try peer.offset(of: -1, in: "t").errorCode == .offsetNotAvailable)
            #expect(try peer.offset(of: now() + 60_000, in: "t").errorCode == .offsetNotAvailable)
            _ = try controller.brokerHeartbeat(9, epoch: epoch, stopping: true)
        }
    }

    @Test func `DeleteTopics errors identify each topic the same way as the request`() {
        let id = Uuid(high: 1, low: 2)
        let request = DeleteTopicsRequest {
            $0.topicNames = ["old"]
            $0.topics = [
                .init {
                    $0.name = nil
                    $0.topicId = id
                }, .init { $0.name = "new" },
            ]
        }
        let results = request.errorResponse(.notController).responses
        #expect(results.map(\.name) == ["old", nil, "new"] && results.map(\.topicId) == [.zero, id, .zero])
        #expect(results.allSatisfy { $0.errorCode == .notController && $0.errorMessage != nil })
    }

    @Test func `a former coordinator's OffsetFetch response makes every client retry`() throws {
        try withBroker(Peer.controllerSettings) { broker in
            let controller = try Peer(port: broker.ports[0])
            let epoch = try controller.register(9).brokerEpoch
            #expect(try !controller.brokerHeartbeat(9, epoch: epoch).isFenced)
            let peer = try Peer(port: broker.ports[1])
            _ = try peer.create("__consumer_offsets", on: [9])
            let topics = [
                OffsetFetchRequest.OffsetFetchRequestTopics {
                    $0.name = "t"
                    $0.partitionIndexes = [0]
                }
            ]
            for (version, partitionError) in [(8, ErrorCode.notCoordinator), (9, .unstableOffsetCommit)] {
                let request = OffsetFetchRequest {
                    $0.groups = [
                        .init {
                            $0.groupId = "g"
                            $0.topics = topics
                        }
                    ]
                }
                let group = try peer.call(request, version: Int16(version)).groups[0]
                #expect(group.errorCode == .notCoordinator)
                #expect(group.topics.flatMap(\.partitions).map(\.errorCode) == [partitionError], "version \(version)")
            }
            _ = try controller.brokerHeartbeat(9, epoch: epoch, stopping: true)
        }
    }
}
