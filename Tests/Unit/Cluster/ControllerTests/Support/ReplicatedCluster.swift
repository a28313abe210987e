// A test controller with several brokers and one topic under test. Records are replayed immediately.

import Basics
import ClusterImage
import Configuration
import Controller
import KafkaProtocol
import Testing

struct ReplicatedCluster {
    var controller: Controller
    private(set) var topic = Uuid.zero
    /// All records that were committed, in order.
    private(set) var records: [VersionedRecord] = []

    /// `racks` holds the racks of brokers 1, 2, 3 and so on, with nil for no rack. All brokers are alive.
    init(
        brokers: Int = 3, racks: [String?]? = nil, elrVersion: Int16 = 1, _ settings: [String: String] = [:]
    ) throws {
        let values = settings.sorted { $0.key < $1.key }.map {
            ConfiguredValue(key: $0.key, value: $0.value, origin: .flag)
        }
        controller = Controller(
            image: ClusterImage(clusterId: "c"), node: try NodeConfiguration(values), seed: 7)
        commit(SupportedFeatures.bootstrapRecords)
        let level = FeatureLevelRecord {
            $0.name = "eligible.leader.replicas.version"
            $0.featureLevel = elrVersion
        }
        commit([VersionedRecord(.featureLevel(level), version: 0)])
        for id in 1...brokers { start(Int32(id), rack: racks?[id - 1]) }
    }

    mutating func commit(_ records: [VersionedRecord]) {
        self.records += records
        for record in records { controller.replay(record.record, at: controller.image.endOffset) }
    }

    /// Registers a new broker incarnation and, by default, unfences it.
    mutating func start(_ id: Int32, rack: String? = nil, hadCleanShutdown: Bool = true, unfenced: Bool = true) {
        let broker = BrokerDescription(
            id: NodeId(id), incarnation: Uuid(high: 9, low: UInt64(controller.image.endOffset.rawValue)), endpoints: [],
            rack: rack, directories: [Uuid(high: 1, low: UInt64(100 + id))])
        commit(controller.register(broker, epoch: controller.image.endOffset, hadCleanShutdown: hadCleanShutdown))
        if unfenced { commit(controller.unfence(NodeId(id))) }
    }

    /// Fences a broker, as when its session expires.
    mutating func fence(_ id: Int32) {
        let broker = NodeId(id)
        let change = BrokerRegistrationChangeRecord {
            $0.brokerId = id
            $0.brokerEpoch = controller.image.brokers[broker]?.epoch ?? -1
            $0.fenced = 1
        }
        commit(
            controller.partitionChangesOnFence(from: broker) + [
                VersionedRecord(.brokerRegistrationChange(change), version: 0)
            ]
        )
    }

    mutating func shutDown(_ id: Int32) {
        let broker = NodeId(id)
        let change = BrokerRegistrationChangeRecord {
            $0.brokerId = id
            $0.brokerEpoch = controller.image.brokers[broker]?.epoch ?? -1
            $0.inControlledShutdown = 1
        }
        commit(
            [VersionedRecord(.brokerRegistrationChange(change), version: 1)]
                + controller.partitionChangesOnShutdown(broker))
    }

    /// Creates a topic with the given replica assignment and makes it the topic under test.
    mutating func create(_ replicas: [[Int32]], _ settings: [String: String] = [:], named name: String = "t") throws {
        let decision = controller.createTopics(
            CreateTopicsRequest {
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = name
                        $0.numPartitions = -1
                        $0.replicationFactor = -1
                        $0.configs = settings.sorted { $0.key < $1.key }.map { key, value in
                            CreateTopicsRequest.CreatableTopicConfig {
                                $0.name = key
                                $0.value = value
                            }
                        }
                        $0.assignments = replicas.enumerated().map { index, ids in
                            CreateTopicsRequest.CreatableReplicaAssignment {
                                $0.partitionIndex = Int32(index)
                                $0.brokerIds = ids
                            }
                        }
                    }
                ]
            })
        #expect(decision.response.topics[0].errorCode == .none)
        commit(decision.records)
        topic = try #require(controller.image.topicIds[name])
    }

    func partition(_ index: Int32 = 0) throws -> PartitionImage {
        try #require(controller.image.topics[topic]?.partitions[index])
    }

    /// Sends an AlterPartition request as the leader.
    mutating func alterIsr(
        _ inSync: [Int32], by broker: Int32? = nil, leaderEpoch: Int32? = nil, partitionEpoch: Int32? = nil,
        brokerEpochs: [Int32: Int64] = [:], isRecovering: Bool = false
    ) throws -> AlterPartitionResponse.PartitionData {
        let current = try partition()
        let leader = broker ?? current.leader.rawValue
        let brokers = controller.image.brokers
        let decision = controller.alterPartition(
            AlterPartitionRequest {
                $0.brokerId = leader
                $0.brokerEpoch = brokers[NodeId(leader)]?.epoch ?? -1
                $0.topics = [
                    AlterPartitionRequest.TopicData {
                        $0.topicId = topic
                        $0.partitions = [
                            AlterPartitionRequest.PartitionData {
                                $0.leaderEpoch = leaderEpoch ?? current.leaderEpoch.rawValue
                                $0.partitionEpoch = partitionEpoch ?? current.partitionEpoch
                                $0.leaderRecoveryState = isRecovering ? 1 : 0
                                $0.newIsrWithEpochs = inSync.map { id in
                                    AlterPartitionRequest.BrokerState {
                                        $0.brokerId = id
                                        $0.brokerEpoch = brokerEpochs[id] ?? brokers[NodeId(id)]?.epoch ?? -1
                                    }
                                }
                            }
                        ]
                    }
                ]
            })
        commit(decision.records)
        return decision.response.topics[0].partitions[0]
    }

    mutating func reassign(_ replicas: [Int32]?, mayChangeFactor: Bool = true, limits: [NodeId: Int] = [:]) -> ErrorCode
    {
        let name = controller.image.topics[topic]?.name ?? "t"
        let decision = controller.alterReassignments(
            AlterPartitionReassignmentsRequest {
                $0.allowReplicationFactorChange = mayChangeFactor
                $0.topics = [
                    AlterPartitionReassignmentsRequest.ReassignableTopic {
                        $0.name = name
                        $0.partitions = [
                            AlterPartitionReassignmentsRequest.ReassignablePartition { $0.replicas = replicas }
                        ]
                    }
                ]
            }, replicaLimits: limits)
        commit(decision.records)
        return decision.response.responses[0].partitions[0].errorCode
    }

    mutating func elect(_ type: Int8) -> ErrorCode {
        let decision = controller.electLeaders(
            ElectLeadersRequest {
                $0.electionType = type
                $0.topicPartitions = [
                    ElectLeadersRequest.TopicPartitions {
                        $0.topic = "t"
                        $0.partitions = [0]
                    }
                ]
            })
        commit(decision.records)
        return decision.response.replicaElectionResults[0].partitionResult[0].errorCode
    }
}

func ids(_ raw: Int32...) -> [NodeId] { raw.map { NodeId($0) } }
