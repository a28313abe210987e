// Tests that requests with very many names take linear time, because they block the other clients on the same event
// loop.

import Basics
import Broker
import KafkaProtocol
import Testing

@Suite struct LargeRequestTests {
    /// Enough names for a quadratic algorithm to exceed the client's timeout.
    private static let names = (0..<100_000).map { "name-\($0)" }

    @Test func `Metadata for many unknown topics completes quickly`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port, seconds: 60)
            let request = MetadataRequest {
                $0.topics = Self.names.map { name in MetadataRequest.MetadataRequestTopic { $0.name = name } }
                $0.allowAutoTopicCreation = true
            }
            let topics = try peer.call(request, version: 9).topics
            #expect(topics.count == Self.names.count && topics.allSatisfy { $0.errorCode == .unknownTopicOrPartition })
        }
    }

    @Test func `a topic repeated in a request is described once`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port, seconds: 60)
            try peer.create("t")
            let request = MetadataRequest {
                $0.topics = Self.names.map { _ in MetadataRequest.MetadataRequestTopic { $0.name = "t" } }
            }
            #expect(try peer.call(request, version: 9).topics.map(\.name) == ["t"])
            let description = DescribeConfigsRequest {
                $0.resources = Self.names.map { _ in
                    DescribeConfigsRequest.DescribeConfigsResource {
                        $0.resourceType = 2
                        $0.resourceName = "t"
                    }
                }
            }
            #expect(try peer.call(description, version: 4).results.map(\.resourceName) == ["t"])
        }
    }

    @Test func `a produce with many duplicate partitions quickly returns one entry for each`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port, seconds: 60)
            let count = Int32(clamping: Self.names.count)
            let request = ProduceRequest {
                $0.acks = -1
                $0.timeoutMs = 5000
                $0.topicData = (0..<2 * count).map { index in
                    ProduceRequest.TopicProduceData {
                        $0.name = "nosuch"
                        $0.partitionData = [ProduceRequest.PartitionProduceData { $0.index = index % count }]
                    }
                }
            }
            let topics = try peer.call(request, version: 9).responses
            #expect(topics.count == Self.names.count)
        }
    }

    @Test func `describing the SCRAM credentials of many users completes quickly`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port, seconds: 60)
            // Requests that do not list partitions are limited to 1 MiB.
            let users = Self.names.prefix(50_000)
            let request = DescribeUserScramCredentialsRequest {
                $0.users = (users + [users[0]]).map { name in
                    DescribeUserScramCredentialsRequest.UserName { $0.name = name }
                }
            }
            let results = try peer.call(request, version: 0).results
            #expect(results.count == users.count && results.count { $0.errorCode == .duplicateResource } == 1)
        }
    }

    @Test func `a commit for many unknown topics quickly returns one entry for each`() throws {
        try withBroker(["offsets.topic.num.partitions": "1"]) { broker in
            let peer = try Peer(port: broker.port, seconds: 60)
            try peer.create("t")
            try peer.findCoordinator("g")
            #expect(try peer.commit("g", "t", 1) == .none)
            // List the unknown topics first, then one known topic the same number of times.
            let known = [String](repeating: "t", count: Self.names.count)
            let request = OffsetCommitRequest {
                $0.groupId = "g"
                $0.topics = (Self.names + known).map { name in
                    OffsetCommitRequest.OffsetCommitRequestTopic {
                        $0.name = name
                        $0.partitions = [OffsetCommitRequest.OffsetCommitRequestPartition { $0.committedOffset = 2 }]
                    }
                }
            }
            let topics = try peer.call(request, version: 8).topics
            #expect(topics.count == Self.names.count + 1 && topics.last?.partitions.count == Self.names.count)
        }
    }
}
