// Tests the controller's topic and configuration logic without a broker.

import Basics
import ClusterImage
import Configuration
import Controller
import KafkaProtocol
import Testing

/// A controller that replays its records immediately.
private struct ControllerFixture {
    var controller: Controller

    init(brokers: Int32 = 1, _ settings: [String: String] = [:]) throws {
        let values = settings.sorted { $0.key < $1.key }.map {
            ConfiguredValue(key: $0.key, value: $0.value, origin: .flag)
        }
        controller = Controller(
            image: ClusterImage(clusterId: "c"), node: try NodeConfiguration(values), seed: 1)
        for id in 1...brokers {
            let broker = BrokerDescription(
                id: NodeId(id), incarnation: .zero, endpoints: [], rack: nil,
                directories: [Uuid(high: 1, low: UInt64(id))])
            commit(controller.register(broker, epoch: controller.image.endOffset))
            commit(controller.unfence(NodeId(id)))
        }
    }

    mutating func commit(_ records: [VersionedRecord]) {
        for record in records { controller.replay(record.record, at: controller.image.endOffset) }
    }

    mutating func create(
        _ name: String, partitions: Int32 = 1, factor: Int16 = 1, _ configs: [String: String?] = [:],
        assignments: [[Int32]] = [], dryRun: Bool = false
    ) -> CreateTopicsResponse.CreatableTopicResult {
        let decision = controller.createTopics(
            CreateTopicsRequest {
                $0.validateOnly = dryRun
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = name
                        $0.numPartitions = partitions
                        $0.replicationFactor = factor
                        $0.configs = configs.sorted { $0.key < $1.key }.map { key, value in
                            CreateTopicsRequest.CreatableTopicConfig {
                                $0.name = key
                                $0.value = value
                            }
                        }
                        $0.assignments = assignments.enumerated().map { index, ids in
                            CreateTopicsRequest.CreatableReplicaAssignment {
                                $0.partitionIndex = Int32(index)
                                $0.brokerIds = ids
                            }
                        }
                    }
                ]
            })
        commit(decision.records)
        return decision.response.topics[0]
    }

    mutating func addPartitions(_ name: String, to count: Int32, _ assignments: [[Int32]]? = nil) -> ErrorCode {
        let decision = controller.createPartitions(
            CreatePartitionsRequest {
                $0.topics = [
                    CreatePartitionsRequest.CreatePartitionsTopic {
                        $0.name = name
                        $0.count = count
                        $0.assignments = assignments?.map { ids in
                            CreatePartitionsRequest.CreatePartitionsAssignment { $0.brokerIds = ids }
                        }
                    }
                ]
            })
        commit(decision.records)
        return decision.response.results[0].errorCode
    }

    mutating func alter(
        _ type: Int8, _ name: String, _ key: String, _ value: String?,
        _ operation: ConfigurationChange.Operation? = .set, replacesAll: Bool = false
    ) -> ResourceResult {
        let decision = controller.alterConfigurations(
            [
                ResourceChange(
                    type: type, name: name,
                    changes: [ConfigurationChange(key: key, operation: operation, value: value)],
                    replacesAll: replacesAll)
            ], validateOnly: false)
        commit(decision.records)
        return decision.response[0]
    }
}

@Suite struct ControllerTests {
    @Test func `a transaction left open by the previous controller is aborted`() throws {
        var fixture = try ControllerFixture()
        #expect(fixture.controller.abortOpenTransaction().isEmpty)
        fixture.commit([VersionedRecord(.beginTransaction(BeginTransactionRecord()), version: 0)])
        fixture.commit(fixture.controller.abortOpenTransaction())
        #expect(fixture.create("t").errorCode == .none)
        #expect(fixture.controller.image.topic(named: "t") != nil)
    }

    @Test func `creates a topic with its partitions, settings and leaders`() throws {
        var fixture = try ControllerFixture(brokers: 3)
        let result = fixture.create("t", partitions: 6, factor: 2, ["retention.ms": "5"])
        #expect(result.errorCode == .none && result.numPartitions == 6 && result.replicationFactor == 2)
        #expect(result.configs?.first { $0.name == "retention.ms" }?.configSource == 1)
        let topic = try #require(fixture.controller.image.topic(named: "t"))
        #expect(topic.id == result.topicId && topic.partitions.count == 6)
        for (_, partition) in topic.sortedPartitions {
            #expect(Set(partition.replicas).count == 2 && partition.inSync == partition.replicas)
            #expect(partition.leader == partition.replicas[0])
        }
        let leaders = topic.partitions.values.map(\.leader)
        for id in 1...3 { #expect(leaders.count { $0 == NodeId(Int32(id)) } == 2) }
        #expect(fixture.controller.image.configuration(.topic, name: "t") == ["retention.ms": "5"])
    }

    @Test func `a dry run changes nothing`() throws {
        var fixture = try ControllerFixture()
        let before = fixture.controller.image.endOffset
        #expect(fixture.create("t", dryRun: true).errorCode == .none)
        #expect(fixture.controller.image.endOffset == before)
    }

    @Test(arguments: [
        "", ".", "..", "a/b", "a b", "ä", "a:b", String(repeating: "x", count: 250), "bad\u{0}name",
    ])
    func `rejects invalid topic names`(name: String) throws {
        var fixture = try ControllerFixture()
        #expect(fixture.create(name).errorCode == .invalidTopicException)
    }

    @Test func `accepts the longest name and all legal characters`() throws {
        var fixture = try ControllerFixture()
        #expect(fixture.create(String(repeating: "x", count: 249)).errorCode == .none)
        #expect(fixture.create("aZ09._-").errorCode == .none)
    }

    @Test func `rejects a name that differs from another only in dots and underscores`() throws {
        var fixture = try ControllerFixture()
        #expect(fixture.create("a.b_c").errorCode == .none)
        let result = fixture.create("a_b.c")
        #expect(result.errorCode == .invalidTopicException)
        #expect(result.errorMessage == "Topic 'a_b.c' collides with existing topic: a.b_c")
        #expect(fixture.create("a-b-c").errorCode == .none)
        #expect(fixture.create("a.b_c").errorCode == .topicAlreadyExists)
    }

    @Test func `the metadata log's topic name is reserved`() throws {
        var fixture = try ControllerFixture()
        #expect(fixture.create("__cluster_metadata").errorCode == .invalidRequest)
        #expect(fixture.create("__cluster_metadat").errorCode == .none)
    }

    @Test func `rejects invalid partition counts, replication factors and assignments`() throws {
        var fixture = try ControllerFixture(brokers: 2)
        #expect(fixture.create("t", partitions: 0).errorCode == .invalidPartitions)
        #expect(fixture.create("t", partitions: -3).errorCode == .invalidPartitions)
        #expect(fixture.create("t", factor: 0).errorCode == .invalidReplicationFactor)
        #expect(fixture.create("t", factor: 3).errorCode == .invalidReplicationFactor)
        func manual(_ assignments: [[Int32]]) -> ErrorCode {
            fixture.create("t", partitions: -1, factor: -1, assignments: assignments).errorCode
        }
        #expect(manual([[1, 2], [1]]) == .invalidReplicaAssignment)
        #expect(manual([[1, 1]]) == .invalidReplicaAssignment)
        #expect(manual([[9]]) == .invalidReplicaAssignment)
        #expect(manual([[]]) == .invalidReplicaAssignment)
        #expect(fixture.create("t", partitions: 2, factor: -1, assignments: [[1], [2]]).errorCode == .invalidRequest)
        #expect(manual([[2], [1]]) == .none)
        #expect(fixture.controller.image.topic(named: "t")?.partitions[0]?.leader == NodeId(2))
    }

    @Test func `a request for more than ten thousand partitions is rejected entirely`() throws {
        var cluster = try ReplicatedCluster()
        func create(_ counts: [String: Int32]) -> ControllerResult<CreateTopicsResponse> {
            cluster.controller.createTopics(
                CreateTopicsRequest {
                    $0.topics = counts.sorted { $0.key < $1.key }.map { name, count in
                        CreateTopicsRequest.CreatableTopic {
                            $0.name = name
                            $0.numPartitions = count
                            $0.replicationFactor = 1
                        }
                    }
                })
        }
        let rejected = create(["a": 9999, "b": 1, "c": 1])
        #expect(
            rejected.records.isEmpty
                && rejected.response.topics.map(\.errorCode) == Array(repeating: .policyViolation, count: 3))
        #expect(rejected.response.topics.last?.errorMessage == "Excessively large number of partitions per request.")
        let accepted = create(["a": 9999, "b": 1])
        #expect(accepted.response.topics.map(\.errorCode) == [.none, .none])
        cluster.commit(accepted.records)
        func addPartitions(_ counts: [String: Int32]) -> [ErrorCode] {
            let decision = cluster.controller.createPartitions(
                CreatePartitionsRequest {
                    $0.topics = counts.sorted { $0.key < $1.key }.map { name, count in
                        CreatePartitionsRequest.CreatePartitionsTopic {
                            $0.name = name
                            $0.count = count
                            $0.assignments = nil
                        }
                    }
                })
            return decision.response.results.map(\.errorCode)
        }
        #expect(addPartitions(["a": 19_999, "b": 2]) == [.policyViolation, .policyViolation])
        #expect(addPartitions(["a": 19_998, "b": 2, "nosuch": .max]) == [.none, .none, .unknownTopicOrPartition])
    }

    @Test func `a fully cordoned broker keeps its replicas and gets no new ones`() throws {
        var cluster = try ReplicatedCluster()
        try cluster.create([[3, 1]])
        let all = try #require(cluster.controller.image.brokers[NodeId(3)]?.directories)
        cluster.commit(cluster.controller.handleDirectoriesCordoned(all, of: NodeId(3)))
        let reason = "The manual partition assignment includes broker 3, but all its log directories are cordoned."
        let created = cluster.controller.createTopics(
            CreateTopicsRequest {
                let assignment = CreateTopicsRequest.CreatableReplicaAssignment { $0.brokerIds = [3] }
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = "u"
                        $0.numPartitions = -1
                        $0.replicationFactor = -1
                        $0.assignments = [assignment]
                    }
                ]
            })
        #expect(
            created.response.topics[0].errorCode == .invalidReplicaAssignment
                && created.response.topics[0].errorMessage == reason)
        func move(_ topic: String, to replicas: [Int32]) -> String? {
            let decision = cluster.controller.alterReassignments(
                AlterPartitionReassignmentsRequest {
                    let partition = AlterPartitionReassignmentsRequest.ReassignablePartition {
                        $0.partitionIndex = 0
                        $0.replicas = replicas
                    }
                    $0.topics = [
                        .init {
                            $0.name = topic
                            $0.partitions = [partition]
                        }
                    ]
                })
            return decision.response.responses[0].partitions[0].errorMessage
        }
        #expect(move("t", to: [3, 2]) == nil)
        try cluster.create([[1, 2]], named: "u")
        #expect(move("u", to: [3, 2]) == reason)
    }

    @Test func `a topic listed twice in one request gets a single error`() throws {
        var fixture = try ControllerFixture()
        let topic = CreateTopicsRequest.CreatableTopic {
            $0.name = "t"
            $0.numPartitions = 1
            $0.replicationFactor = 1
        }
        let decision = fixture.controller.createTopics(CreateTopicsRequest { $0.topics = [topic, topic] })
        #expect(decision.response.topics.map(\.errorCode) == [.invalidRequest])
        #expect(decision.records.isEmpty)
    }

    @Test func `the partition count can increase but not decrease`() throws {
        var fixture = try ControllerFixture(brokers: 2)
        _ = fixture.create("t", partitions: 2, factor: 2)
        #expect(fixture.addPartitions("t", to: 2) == .invalidPartitions)
        let same = fixture.controller.createPartitions(
            CreatePartitionsRequest {
                $0.topics = [
                    .init {
                        $0.name = "t"
                        $0.count = 2
                    }
                ]
            })
        #expect(same.response.results[0].errorMessage == "Topic already has 2 partition(s).")
        #expect(fixture.addPartitions("t", to: 1) == .invalidPartitions)
        #expect(fixture.addPartitions("nosuch", to: 4) == .unknownTopicOrPartition)
        #expect(fixture.addPartitions("t", to: 4, [[1, 2]]) == .invalidReplicaAssignment)
        #expect(fixture.addPartitions("t", to: 3, [[1, 99]]) == .invalidReplicaAssignment)
        #expect(fixture.addPartitions("t", to: 4) == .none)
        let topic = try #require(fixture.controller.image.topic(named: "t"))
        #expect(topic.sortedPartitions.map(\.index) == [0, 1, 2, 3])
        #expect(topic.partitions.values.allSatisfy { $0.replicas.count == 2 })
    }

    @Test func `topics that locate data by partition count cannot grow`() throws {
        var fixture = try ControllerFixture()
        _ = fixture.create("__consumer_offsets", partitions: 2)
        #expect(fixture.addPartitions("__consumer_offsets", to: 4) == .invalidRequest)
    }

    @Test func `deletes topics by name or id, along with their settings`() throws {
        var fixture = try ControllerFixture()
        let first = fixture.create("a", ["retention.ms": "5"])
        _ = fixture.create("b")
        let decision = fixture.controller.deleteTopics(
            DeleteTopicsRequest {
                $0.topics = [
                    DeleteTopicsRequest.DeleteTopicState {
                        $0.name = nil
                        $0.topicId = first.topicId
                    },
                    DeleteTopicsRequest.DeleteTopicState { $0.name = "nosuch" },
                    DeleteTopicsRequest.DeleteTopicState {
                        $0.name = nil
                        $0.topicId = Uuid(high: 7, low: 7)
                    },
                ]
            })
        fixture.commit(decision.records)
        #expect(decision.response.responses.map(\.errorCode) == [.none, .unknownTopicOrPartition, .unknownTopicId])
        #expect(decision.response.responses[0].name == "a")
        #expect(fixture.controller.image.topicIds.keys.sorted() == ["b"])
        #expect(fixture.controller.image.configuration(.topic, name: "a").isEmpty)
        #expect(fixture.create("a").topicId != first.topicId)
    }

    @Test func `duplicate or ambiguous topic deletions are rejected`() throws {
        var fixture = try ControllerFixture()
        let ids = Dictionary(uniqueKeysWithValues: ["a", "b", "c", "d", "e"].map { ($0, fixture.create($0).topicId) })
        func entry(_ name: String?, _ id: String? = nil) -> DeleteTopicsRequest.DeleteTopicState {
            DeleteTopicsRequest.DeleteTopicState {
                $0.name = name
                $0.topicId = id.flatMap { ids[$0] } ?? .zero
            }
        }
        let entries = [
            entry("a", "b"), entry("a"), entry(nil), entry("b"), entry("b"), entry(nil, "c"), entry(nil, "c"),
            entry(nil, "d"), entry("d"),
        ]
        let decision = fixture.controller.deleteTopics(DeleteTopicsRequest { $0.topics = entries })
        let codes = decision.response.responses.map(\.errorCode)
        #expect(codes == [.invalidRequest, .none] + Array(repeating: .invalidRequest, count: 4))
        fixture.commit(decision.records)
        #expect(fixture.controller.image.topicIds.keys.sorted() == ["b", "c", "d", "e"])
        // A duplicated name is ignored, so the ID is the only reference to the topic.
        let again = fixture.controller.deleteTopics(
            DeleteTopicsRequest { $0.topics = [entry("e"), entry("e"), entry(nil, "e")] })
        #expect(again.response.responses.map(\.errorCode) == [.invalidRequest, .none] && again.records.count == 1)
    }

    @Test func `deletion is rejected when delete.topic.enable is false`() throws {
        var fixture = try ControllerFixture(["delete.topic.enable": "false"])
        _ = fixture.create("a")
        let decision = fixture.controller.deleteTopics(DeleteTopicsRequest { $0.topicNames = ["a"] })
        #expect(decision.response.responses[0].errorCode == .topicDeletionDisabled && decision.records.isEmpty)
    }

    @Test func `allocates each producer id block only once`() throws {
        var fixture = try ControllerFixture()
        var blockStarts: [Int64] = []
        for _ in 0..<3 {
            let decision = fixture.controller.allocateProducerIds(for: NodeId(1), epoch: 1)
            blockStarts.append(decision.response)
            fixture.commit(decision.records)
        }
        #expect(blockStarts == [0, 1000, 2000] && fixture.controller.canAllocateProducerIds)
        let last = ProducerIdsRecord { $0.nextProducerId = .max - 999 }
        fixture.commit([VersionedRecord(.producerIds(last), version: 0)])
        #expect(!fixture.controller.canAllocateProducerIds)
    }

    // MARK: Configurations

    @Test func `rejects invalid settings with Kafka's error messages`() throws {
        var fixture = try ControllerFixture()
        _ = fixture.create("t")
        let unknown = fixture.alter(2, "t", "retention.mss", "1")
        #expect(unknown.code == .invalidConfig)
        #expect(unknown.message == "Unknown topic config name: retention.mss, did you mean retention.ms?")
        #expect(fixture.alter(2, "nosuch", "a", "b").message == "Unknown topic config name: a")
        #expect(fixture.alter(2, "nosuch", "retention.ms", "1").code == .unknownTopicOrPartition)
        let nonNumeric = fixture.alter(2, "t", "retention.ms", "x")
        #expect(nonNumeric.message == "Invalid value x for configuration retention.ms: Not a number of type LONG")
        #expect(fixture.alter(2, "t", "retention.ms", nil).message == "Null value not supported for : retention.ms")
        #expect(fixture.alter(2, "t", "retention.ms", "-2").code == .invalidConfig)
        #expect(fixture.alter(2, "t", "remote.storage.enable", "true").code == .invalidConfig)
        #expect(fixture.alter(2, "t", "retention.ms", "1", nil).code == .unknownServerError)
        #expect(fixture.alter(2, "t", "retention.ms", "1", .append).code == .invalidConfig)
        #expect(fixture.alter(7, "t", "retention.ms", "1").code == .invalidRequest)
        #expect(fixture.controller.image.configuration(.topic, name: "t").isEmpty)
    }

    @Test func `rejects invalid combinations of valid values`() throws {
        var fixture = try ControllerFixture()
        let invalid = fixture.create("t", ["min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"])
        #expect(invalid.errorCode == .invalidConfig)
        #expect(
            invalid.errorMessage
                == "conflict topic config setting min.compaction.lag.ms (2) > max.compaction.lag.ms (1)")
        #expect(fixture.create("t", ["min.compaction.lag.ms": "2", "max.compaction.lag.ms": "2"]).errorCode == .none)
        #expect(fixture.alter(2, "t", "max.compaction.lag.ms", "1").code == .invalidConfig)
        #expect(fixture.alter(2, "t", "min.compaction.lag.ms", nil, .delete).code == .none)
        #expect(fixture.alter(2, "t", "max.compaction.lag.ms", "1").code == .none)
        for policy in ["compact,compact", "compcat"] {
            #expect(fixture.alter(2, "t", "cleanup.policy", policy).code == .invalidConfig)
        }
    }

    @Test func `only dynamic broker settings can be altered`() throws {
        var fixture = try ControllerFixture()
        #expect(fixture.alter(4, "", "log.cleaner.threads", "2").code == .none)
        #expect(fixture.alter(4, "1", "max.connections", "20").code == .none)
        #expect(fixture.alter(4, "1", "node.id", "2").code == .invalidRequest)
        #expect(fixture.alter(4, "1", "listeners", "PLAINTEXT://:1").code == .invalidRequest)
        let other = fixture.alter(4, "2", "max.connections", "20")
        #expect(other.code == .invalidRequest)
        #expect(other.message == "Unexpected broker id, expected 1, but received 2")
        #expect(fixture.controller.image.configuration(.broker, name: "1") == ["max.connections": "20"])
    }

    @Test func `per-broker settings cannot be set cluster-wide`() throws {
        var fixture = try ControllerFixture()
        let rejected = fixture.alter(4, "", "cordoned.log.dirs", "*")
        #expect(rejected.code == .invalidRequest)
        #expect(
            rejected.message
                == "Cannot update these configs at default cluster level, broker id must be specified: [cordoned.log.dirs]"
        )
        for key in ["max.connections", "max.connection.creation.rate", "num.network.threads"] {
            #expect(fixture.alter(4, "", key, "20").code == .none, "\(key)")
        }
        #expect(fixture.controller.image.configuration(.broker, name: "")["cordoned.log.dirs"] == nil)
    }

    @Test func `supports append, subtract and delete operations`() throws {
        var fixture = try ControllerFixture()
        _ = fixture.create("t")
        #expect(fixture.alter(2, "t", "cleanup.policy", "compact", .append).code == .none)
        #expect(fixture.controller.image.configuration(.topic, name: "t")["cleanup.policy"] == "delete,compact")
        // Existing items keep their position.
        #expect(fixture.alter(2, "t", "cleanup.policy", "delete", .append).code == .none)
        #expect(fixture.controller.image.configuration(.topic, name: "t")["cleanup.policy"] == "delete,compact")
        #expect(fixture.alter(2, "t", "cleanup.policy", "delete", .subtract).code == .none)
        #expect(fixture.controller.image.configuration(.topic, name: "t")["cleanup.policy"] == "compact")
        #expect(fixture.alter(2, "t", "cleanup.policy", nil, .delete).code == .none)
        #expect(fixture.controller.image.configuration(.topic, name: "t").isEmpty)
    }

    @Test func `legacy AlterConfigs removes omitted settings`() throws {
        var fixture = try ControllerFixture()
        _ = fixture.create("t", ["retention.ms": "5", "segment.ms": "6"])
        #expect(fixture.alter(2, "t", "retention.ms", "7", replacesAll: true).code == .none)
        #expect(fixture.controller.image.configuration(.topic, name: "t") == ["retention.ms": "7"])
    }

    @Test func `duplicate resources and settings are rejected`() throws {
        var fixture = try ControllerFixture()
        _ = fixture.create("t")
        let change = ConfigurationChange(key: "retention.ms", operation: .set, value: "5")
        let once = ResourceChange(type: 2, name: "t", changes: [change], replacesAll: false)
        let twice = ResourceChange(type: 2, name: "t", changes: [change, change], replacesAll: false)
        let resources = fixture.controller.alterConfigurations([once, once], validateOnly: false)
        #expect(resources.response.map(\.code) == [.invalidRequest, .invalidRequest] && resources.records.isEmpty)
        let keys = fixture.controller.alterConfigurations([twice], validateOnly: false)
        #expect(keys.response.map(\.code) == [.invalidRequest])
    }

    @Test func `a setting that Apache Kafka drops is rejected while a Kafka controller is a voter`() throws {
        var fixture = try ControllerFixture()
        let kafka = RegisterControllerRecord { $0.controllerId = 7 }
        fixture.commit([VersionedRecord(.registerController(kafka), version: 0)])
        #expect(fixture.create("before", [:]).errorCode == .none)
        #expect(fixture.alter(2, "before", "durability", "fsync").code == .none)
        func blockedFeatures(voters: Set<NodeId>) -> BlockedFeatures {
            BlockedFeatures(fixture.controller.image, voters: voters, local: NodeId(1), software: [NodeId(7): .kafka])
        }
        fixture.controller.blockedFeatures = blockedFeatures(voters: [NodeId(1), NodeId(7)])
        let reason =
            "cannot be set until node 7 of Apache Kafka votes no more: some nodes would not persist or enforce it."
        let created = fixture.create("t", ["durability": "fsync"])
        #expect(created.errorCode == .invalidConfig && created.errorMessage == "durability \(reason)")
        for (type, name, key, value) in [
            (Int8(2), "before", "durability", "page-cache"), (32, "g", "martlet.paused.until.ms", "-1"),
            (32, "g", "share.release.backoff.mode", "fixed"),
        ] {
            let result = fixture.alter(type, name, key, value)
            #expect(result.code == .invalidConfig && result.message == "\(key) \(reason)")
        }
        // Other settings work, and existing values can be deleted.
        #expect(fixture.alter(2, "before", "retention.ms", "1000").code == .none)
        #expect(fixture.alter(2, "before", "durability", nil, .delete).code == .none)
        fixture.controller.blockedFeatures = blockedFeatures(voters: [NodeId(1)])
        #expect(fixture.alter(32, "g", "martlet.paused.until.ms", "-1").code == .none)
    }
}
