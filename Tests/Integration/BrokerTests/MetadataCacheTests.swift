// Tests that Metadata responses, which are assembled from cached topic encodings, stay exact and current.

import Acl
import Basics
import Bytes
import KafkaProtocol
import Testing

private func request(_ names: [String]?, withOperations: Bool = false) -> MetadataRequest {
    MetadataRequest {
        $0.topics = names?.map { name in MetadataRequest.MetadataRequestTopic { $0.name = name } }
        $0.includeTopicAuthorizedOperations = withOperations
    }
}

@Suite struct MetadataCacheTests {
    @Test func `every version has the encoding that the schema defines`() throws {
        try withBroker(["auto.create.topics.enable": "false"]) { broker in
            let peer = try Peer(port: broker.port)
            // The large topic is spliced into the frame, and the small one is copied.
            try peer.create("large", partitions: 50)
            try peer.create("a")
            let all = try peer.call(request(nil), version: MetadataRequest.versions.upperBound)
            #expect(all.topics.map(\.name) == ["a", "large"])
            #expect(all.topics.last?.partitions.map(\.partitionIndex) == Array(0..<50))
            let missing = MetadataResponse.MetadataResponseTopic {
                $0.name = "missing"
                $0.errorCode = .unknownTopicOrPartition
            }
            let cases: [(names: [String]?, topics: [MetadataResponse.MetadataResponseTopic])] = [
                (nil, all.topics), (["a"], [all.topics[0]]),
                (["large", "missing", "a", "large"], [all.topics[1], missing, all.topics[0]]),
            ]
            for version in MetadataRequest.versions {
                for (names, topics) in cases {
                    var expected = all
                    expected.topics = topics
                    let frame = try peer.exchange(request(names), version: version)
                    let headerBytes = version >= MetadataResponse.flexibleFrom ? 5 : 4
                    #expect(frame.dropFirst(headerBytes) == expected.encoded(version: version), "version \(version)")
                }
            }
        }
    }

    @Test func `a listing follows created, deleted and grown topics`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            func listing() throws -> [String] {
                try peer.call(request(nil), version: 12).topics.map { "\($0.name ?? "") \($0.partitions.count)" }
            }
            try peer.create("b")
            try peer.create("d")
            #expect(try listing() == ["b 1", "d 1"])
            let deletion = DeleteTopicsRequest {
                $0.topicNames = ["d"]
                $0.timeoutMs = 60_000
            }
            _ = try peer.call(deletion, version: 4)
            try peer.create("a")
            #expect(try listing() == ["a 1", "b 1"])
            let growth = CreatePartitionsRequest {
                $0.topics = [
                    CreatePartitionsRequest.CreatePartitionsTopic {
                        $0.name = "b"
                        $0.count = 3
                        $0.assignments = nil
                    }
                ]
                $0.timeoutMs = 60_000
            }
            #expect(try peer.call(growth, version: 2).results[0].errorCode == .none)
            #expect(try listing() == ["a 1", "b 3"])
        }
    }

    @Test func `a replica is offline exactly while its broker is fenced`() throws {
        try withBroker(Peer.controllerSettings) { broker in
            try broker.registerFakeBrokers([9])
            let peer = try Peer(port: broker.clientPort)
            _ = try peer.create("t", on: [1, 9])
            var barrierCount = 0
            func offlineReplicas(afterFencing isFencing: Bool) throws -> [[Int32]] {
                try broker.brokerHeartbeat(9, isFencing: isFencing)
                // The response waits until this broker has applied all earlier metadata.
                barrierCount += 1
                _ = try peer.create("u\(barrierCount)", on: [1])
                return try [request(nil), request(["t"])].map {
                    try peer.call($0, version: 12).topics[0].partitions[0].offlineReplicas
                }
            }
            #expect(try offlineReplicas(afterFencing: false) == [[], []])
            #expect(try offlineReplicas(afterFencing: true) == [[9], [9]])
            // Unfencing a follower changes no partition.
            #expect(try offlineReplicas(afterFencing: false) == [[], []])
            // Otherwise the graceful shutdown would wait for the simulated broker.
            try broker.brokerHeartbeat(9, isFencing: true)
        }
    }

    @Test func `clients with different permissions share the cache but not their results`() throws {
        try withBroker(SecuredBroker.settings) { broker in
            let admin = try Peer(port: broker.clientPort, as: "admin")
            let anna = try Peer(port: broker.clientPort, as: "anna")
            for name in ["other", "own.a", "own.secret"] { try admin.create(name) }
            try admin.allow([
                AclBinding(
                    .allow, principal: SecuredBroker.anna, operation: .read, type: .topic, name: "own.",
                    pattern: .prefixed),
                AclBinding(.deny, principal: SecuredBroker.anna, operation: .all, type: .topic, name: "own.secret"),
            ])
            let readAndDescribe: Int32 = 1 << 3 | 1 << 8
            for version in MetadataRequest.versions {
                #expect(try admin.call(request(nil), version: version).topics.count == 3)
                #expect(try anna.call(request(nil), version: version).topics.map(\.name) == ["own.a"])
                let denied = try anna.call(request(["other"]), version: version).topics
                #expect(denied.map(\.errorCode) == [.topicAuthorizationFailed])
                guard version >= 8 else { continue }
                let described = try anna.call(request(nil, withOperations: true), version: version).topics
                #expect(described.map(\.topicAuthorizedOperations) == [readAndDescribe])
                let plain = try admin.call(request(["own.a"]), version: version).topics
                #expect(plain.map(\.topicAuthorizedOperations) == [.min])
            }
        }
    }
}
