// Tests the admin APIs for configs, record deletion, producer IDs and quotas, including across restarts.

import Basics
import Broker
import Bytes
import KafkaProtocol
import Testing

private func describeConfigs(
    _ peer: Peer, _ type: Int8, _ name: String, _ keys: [String]?
) throws -> DescribeConfigsResponse.DescribeConfigsResult {
    let request = DescribeConfigsRequest {
        $0.resources = [
            DescribeConfigsRequest.DescribeConfigsResource {
                $0.resourceType = type
                $0.resourceName = name
                $0.configurationKeys = keys
            }
        ]
        $0.includeSynonyms = true
        $0.includeDocumentation = true
    }
    return try peer.call(request, version: 4).results[0]
}

private func deleteRecords(_ peer: Peer, _ topic: String, _ offset: Int64) throws
    -> DeleteRecordsResponse.DeleteRecordsPartitionResult
{
    let request = DeleteRecordsRequest {
        $0.topics = [
            DeleteRecordsRequest.DeleteRecordsTopic {
                $0.name = topic
                $0.partitions = [DeleteRecordsRequest.DeleteRecordsPartition { $0.offset = offset }]
            }
        ]
    }
    return try peer.call(request, version: 2).topics[0].partitions[0]
}

private func producerId(_ peer: Peer) throws -> Int64 {
    let response = try peer.call(InitProducerIdRequest { $0.transactionalId = nil }, version: 4)
    #expect(response.errorCode == .none && response.producerEpoch == 0)
    return response.producerId
}

@Suite struct AdministrationTests {
    @Test func `DescribeConfigs reports the source of each topic setting`() throws {
        try withBroker(["log.retention.hours": "5"]) { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t", ["max.message.bytes": "1000"])
            let result = try describeConfigs(peer, 2, "t", nil)
            #expect(result.errorCode == .none && result.configs.count == 37)
            let byName = Dictionary(uniqueKeysWithValues: result.configs.map { ($0.name, $0) })
            let size = try #require(byName["max.message.bytes"])
            #expect(size.value == "1000" && size.configSource == 1 && size.configType == 3)
            #expect(size.synonyms.map(\.name) == ["max.message.bytes", "message.max.bytes"])
            #expect(size.documentation?.isEmpty == false)
            let retention = try #require(byName["retention.ms"])
            #expect(retention.value == "18000000" && retention.configSource == 4)
            #expect(try describeConfigs(peer, 2, "t", ["retention.ms", "no.such"]).configs.count == 1)
            #expect(try describeConfigs(peer, 2, "t", []).configs.count == 37)
            #expect(try describeConfigs(peer, 2, "nosuch", nil).errorCode == .unknownTopicOrPartition)
            #expect(try describeConfigs(peer, 4, "2", nil).errorCode == .invalidRequest)
            #expect(try describeConfigs(peer, 4, "", nil).configs.map(\.name) == ["min.insync.replicas"])
            #expect(try describeConfigs(peer, 4, "1", ["node.id"]).configs[0].readOnly)
            #expect(try describeConfigs(peer, 32, "g", nil).configs.count == 27)
            #expect(try describeConfigs(peer, 16, "m", ["interval.ms"]).configs[0].value == "300000")
        }
    }

    @Test func `topic and broker config changes take effect immediately`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            #expect(try peer.produce(batch(count: 100), to: "t").errorCode == .none)
            #expect(try peer.configure(2, "t", "max.message.bytes", "600") == .none)
            #expect(try peer.produce(batch(count: 100), to: "t").errorCode == .messageTooLarge)
            #expect(try peer.configure(2, "t", "max.message.bytes", nil) == .none)
            #expect(try peer.produce(batch(count: 100), to: "t").errorCode == .none)
            #expect(try peer.configure(4, "", "message.max.bytes", "500") == .none)
            #expect(try peer.produce(batch(count: 100), to: "t").errorCode == .messageTooLarge)
            #expect(try peer.configure(4, "1", "message.max.bytes", "100000") == .none)
            #expect(try peer.produce(batch(count: 100), to: "t").errorCode == .none)
            #expect(try peer.configure(4, "1", "max.connections", "1") == .none)
            let refused = try Peer(port: broker.port)
            guard case .closed = refused.receive() else { throw TestFailure("one connection too many") }
        }
    }

    @Test func `a connection is closed only by deleting its config entry`() throws {
        try withBroker { broker in
            let connections: Int8 = 125
            let client = try Peer(port: broker.port)
            let entry = try #require(try describeConfigs(client, connections, "", nil).configs.first?.name)
            let other = try Peer(port: broker.port)
            #expect(try other.configure(connections, "", entry, "x") == .invalidRequest)
            #expect(
                try other.configure(connections, "", entry.replacing("connection", with: "tcp/ip/net"), nil)
                    == .invalidRequest)
            #expect(try other.configure(connections, "2", entry, nil) == .invalidRequest)
            #expect(try describeConfigs(client, connections, "", nil).configs.count == 2)
            #expect(try other.configure(connections, "", entry, nil) == .none)
            guard case .closed = client.receive() else { throw TestFailure("the connection is still open") }
        }
    }

    @Test func `a client metrics subscription with an invalid match pattern is rejected`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            #expect(try peer.configure(16, "m", "match", "client_id=shop-.*") == .none)
            let request = AlterConfigsRequest {
                $0.resources = [
                    AlterConfigsRequest.AlterConfigsResource {
                        $0.resourceType = 16
                        $0.resourceName = "m"
                        $0.configs = [
                            AlterConfigsRequest.AlterableConfig {
                                $0.name = "match"
                                $0.value = "client_software_name=a,client_id=(b"
                            }
                        ]
                    }
                ]
            }
            let refused = try peer.call(request, version: 2).responses[0]
            #expect(refused.errorCode == .invalidConfig && refused.resourceType == 16 && refused.resourceName == "m")
            #expect(refused.errorMessage?.contains("'(b' is not a valid regular expression") ?? false, "\(refused)")
            #expect(try peer.configure(16, "m", "match", "client_id=[") == .invalidConfig)
            #expect(try describeConfigs(peer, 16, "m", ["match"]).configs[0].value == "client_id=shop-.*")
            #expect(try peer.configure(16, "m", "match", nil) == .none)
        }
    }

    @Test func `deleted records stay deleted after a crash`() throws {
        try withDirectory { directory in
            let first = try TestBroker(directory: directory)
            let peer = try Peer(port: first.port)
            try peer.create("t")
            for _ in 0..<4 { _ = try peer.produce(batch(count: 5), to: "t") }
            #expect(try deleteRecords(peer, "t", 21).errorCode == .offsetOutOfRange)
            #expect(try deleteRecords(peer, "nosuch", 1).errorCode == .unknownTopicOrPartition)
            let deletion = try deleteRecords(peer, "t", 7)
            #expect(deletion.errorCode == .none && deletion.lowWatermark == 7)
            #expect(try peer.fetch("t", from: 6).responses[0].partitions[0].errorCode == .offsetOutOfRange)
            #expect(try peer.records("t", from: 7).count == 3 + 10)
            first.kill()
            let afterCrash = try TestBroker.copy(directory)
            let second = try TestBroker(directory: afterCrash)
            let reconnected = try Peer(port: second.port)
            #expect(try reconnected.offset(of: -2, in: "t").offset == 7)
            #expect(try reconnected.offset(of: -1, in: "t").offset == 20)
            #expect(try deleteRecords(reconnected, "t", -1).lowWatermark == 20)
            try second.stop()
            let third = try TestBroker(directory: try TestBroker.copy(afterCrash))
            #expect(try Peer(port: third.port).offset(of: -2, in: "t").offset == 20)
            try third.stop()
        }
    }

    @Test func `DeleteRecords is rejected for compacted topics`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("c", ["cleanup.policy": "compact"])
            try peer.create("both", ["cleanup.policy": "compact,delete"])
            #expect(try deleteRecords(peer, "c", 0).errorCode == .policyViolation)
            #expect(try deleteRecords(peer, "both", 0).errorCode == .none)
        }
    }

    @Test func `producer IDs stay unique across crashes`() throws {
        try withDirectory { directory in
            var seen: Set<Int64> = []
            var directory = directory
            for _ in 0..<3 {
                let broker = try TestBroker(directory: directory)
                for _ in 0..<4 {
                    let peer = try Peer(port: broker.port)
                    for _ in 0..<3 { #expect(seen.insert(try producerId(peer)).inserted) }
                }
                broker.kill()
                directory = try TestBroker.copy(directory)
            }
            #expect(seen.count == 36)
        }
    }

    @Test func `InitProducerId with a transactional ID returns NOT_COORDINATOR`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            func code(_ id: String?, producer: Int64 = -1) throws -> ErrorCode {
                let request = InitProducerIdRequest {
                    $0.transactionalId = id
                    $0.producerId = producer
                }
                return try peer.call(request, version: 5).errorCode
            }
            #expect(try code("") == .invalidRequest)
            #expect(try code("tx") == .notCoordinator)
            #expect(try code(nil, producer: 5) == .invalidRequest)
        }
    }

    @Test func `DescribeTopicPartitions paginates its results`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("a", partitions: 3)
            try peer.create("b", partitions: 2)
            var seen: [String] = []
            var cursor: DescribeTopicPartitionsRequest.Cursor?
            var pages = 0
            repeat {
                let request = DescribeTopicPartitionsRequest {
                    $0.responsePartitionLimit = 2
                    $0.cursor = cursor
                }
                let response = try peer.call(request, version: 0)
                for topic in response.topics {
                    seen += topic.partitions.map { "\(topic.name ?? "")\($0.partitionIndex)" }
                }
                cursor = response.nextCursor.map { next in
                    DescribeTopicPartitionsRequest.Cursor {
                        $0.topicName = next.topicName
                        $0.partitionIndex = next.partitionIndex
                    }
                }
                pages += 1
            } while cursor != nil
            #expect(seen == ["a0", "a1", "a2", "b0", "b1"] && pages == 3)
        }
    }

    @Test func `OffsetForLeaderEpoch returns the end offset of an epoch`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            _ = try peer.produce(batch(count: 5), to: "t")
            func end(_ epoch: Int32, current: Int32 = -1) throws -> OffsetForLeaderEpochResponse.EpochEndOffset {
                let request = OffsetForLeaderEpochRequest {
                    $0.replicaId = -1
                    $0.topics = [
                        OffsetForLeaderEpochRequest.OffsetForLeaderTopic {
                            $0.topic = "t"
                            $0.partitions = [
                                OffsetForLeaderEpochRequest.OffsetForLeaderPartition {
                                    $0.currentLeaderEpoch = current
                                    $0.leaderEpoch = epoch
                                }
                            ]
                        }
                    ]
                }
                return try peer.call(request, version: 4).topics[0].partitions[0]
            }
            #expect(try end(0).endOffset == 5)
            #expect(try end(9).endOffset == -1 && end(9).errorCode == .none)
            #expect(try end(0, current: 3).errorCode == .unknownLeaderEpoch)
        }
    }

    /// The replay tests compare only error codes and whether lists are empty, so quota values are checked here.
    @Test func `DescribeClientQuotas matches Kafka's recorded responses`() throws {
        let topics = try RecordedTopics([])
        var count = 0
        try withBroker { broker in
            let fixture = try ReplayFixture(broker, topics)
            for frame in try Golden.frames() where frame.isRequest && frame.key == ApiKey.describeClientQuotas.rawValue
            {
                let exchange = try RecordedExchange(single: frame)
                let recorded = try exchange.response(DescribeClientQuotasResponse.self)
                guard let entries = recorded.entries else { continue }
                try fixture.makeQuotas(entries)
                let actual = try fixture.peer.call(
                    try exchange.request(DescribeClientQuotasRequest.self), version: exchange.requestFrame.version)
                #expect(actual.errorCode == .none && actual.errorMessage == recorded.errorMessage)
                #expect(Self.formattedEntries(actual) == Self.formattedEntries(recorded), "\(frame.file)")
                count += entries.count
            }
        }
        #expect(count > 10)
    }

    private static func formattedEntries(_ response: DescribeClientQuotasResponse) -> Set<String> {
        Set(
            (response.entries ?? []).map { entry in
                let names = entry.entity.map { "\($0.entityType)=\($0.entityName ?? "")" }.sorted()
                return "\(names): \(entry.values.map { "\($0.key)=\($0.value)" }.sorted())"
            })
    }
}
