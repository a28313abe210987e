// Helpers for simulating other brokers in a cluster: registering them, sending their heartbeats and assigning replicas
// to them.

import Basics
import Bytes
import KafkaProtocol

extension Peer {
    static let cluster = "5L6g3nShT-eMCtK--X86sw"
    /// Settings for a node with a controller listener and a one-minute broker session timeout.
    static let controllerSettings = [
        "cluster.id": cluster, "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names": "CONTROLLER", "broker.session.timeout.ms": "60000",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ]

    /// Registers broker `id` with the controller. Without `martletVersion`, it advertises the features of Kafka 4.4, as
    /// the first Martlet release did.
    func register(
        _ id: Int32, in cluster: String = Peer.cluster, port: UInt16 = 1, martletVersion: Int16? = nil
    ) throws -> BrokerRegistrationResponse {
        let request = BrokerRegistrationRequest {
            $0.brokerId = id
            $0.clusterId = cluster
            $0.incarnationId = Uuid(high: 5, low: UInt64(id))
            $0.logDirs = [Uuid(high: 6, low: UInt64(id))]
            $0.listeners = [
                BrokerRegistrationRequest.Listener {
                    $0.name = "PLAINTEXT"
                    $0.host = "127.0.0.1"
                    $0.port = port
                }
            ]
            var features: [(String, ClosedRange<Int16>)] = [
                ("metadata.version", 7...33), ("eligible.leader.replicas.version", 0...1), ("group.version", 0...1),
                ("share.version", 0...2), ("streams.version", 0...1), ("transaction.version", 0...2),
                ("kraft.version", 0...1),
            ]
            if let martletVersion { features.append(("martlet.version", 0...martletVersion)) }
            $0.features = features.map { name, levels in
                BrokerRegistrationRequest.Feature {
                    $0.name = name
                    $0.minSupportedVersion = levels.lowerBound
                    $0.maxSupportedVersion = levels.upperBound
                }
            }
        }
        return try call(request, version: 4)
    }

    /// Sends a heartbeat for a broker that has caught up to its own registration record.
    func brokerHeartbeat(
        _ id: Int32, epoch: Int64, stopping: Bool = false, isFencing: Bool = false
    ) throws -> BrokerHeartbeatResponse {
        let request = BrokerHeartbeatRequest {
            $0.brokerId = id
            $0.brokerEpoch = epoch
            $0.currentMetadataOffset = epoch
            $0.wantShutDown = stopping
            $0.wantFence = isFencing
        }
        return try call(request, version: 1)
    }

    /// Returns a request to create a topic whose partitions have these replicas.
    static func createTopicsRequest(of topic: String, on brokers: [Int32], partitions: Int32 = 1) -> CreateTopicsRequest
    {
        CreateTopicsRequest {
            $0.timeoutMs = 60_000
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = topic
                    $0.numPartitions = -1
                    $0.replicationFactor = -1
                    $0.assignments = (0..<partitions).map { index in
                        CreateTopicsRequest.CreatableReplicaAssignment {
                            $0.partitionIndex = index
                            $0.brokerIds = brokers
                        }
                    }
                }
            ]
        }
    }

    /// Creates a topic whose partitions have the given replicas, and returns the topic ID.
    func create(_ topic: String, on brokers: [Int32], partitions: Int32 = 1) throws -> Uuid {
        let request = Peer.createTopicsRequest(of: topic, on: brokers, partitions: partitions)
        let result = try call(request, version: 7).topics[0]
        guard result.errorCode == .none else { throw TestFailure("\(topic) was not made: \(result.errorCode)") }
        return result.topicId
    }

    /// Reassigns partition 0 of `topic` to these replicas; the first is the preferred leader.
    func reassign(_ topic: String, to brokers: [Int32]) throws {
        let request = AlterPartitionReassignmentsRequest {
            $0.topics = [
                AlterPartitionReassignmentsRequest.ReassignableTopic {
                    $0.name = topic
                    $0.partitions = [AlterPartitionReassignmentsRequest.ReassignablePartition { $0.replicas = brokers }]
                }
            ]
        }
        let result = try call(request, version: 0).responses.first?.partitions.first
        guard result?.errorCode == ErrorCode.none else { throw TestFailure("cannot reassign \(topic)") }
    }

    /// Elects the preferred leader of partition 0.
    func electPreferredLeader(_ topic: String) throws {
        let request = ElectLeadersRequest {
            $0.topicPartitions = [
                ElectLeadersRequest.TopicPartitions {
                    $0.topic = topic
                    $0.partitions = [0]
                }
            ]
        }
        let result = try call(request, version: 2).replicaElectionResults.first?.partitionResult.first
        guard result?.errorCode == ErrorCode.none else { throw TestFailure("no election for \(topic)") }
    }

    /// Describes the metadata quorum.
    func describeQuorum() throws -> DescribeQuorumResponse.PartitionData {
        let request = DescribeQuorumRequest {
            $0.topics = [
                DescribeQuorumRequest.TopicData {
                    $0.topicName = "__cluster_metadata"
                    $0.partitions = [DescribeQuorumRequest.PartitionData()]
                }
            ]
        }
        return try call(request, version: 2).topics[0].partitions[0]
    }
}

extension TestBroker {
    /// Registers and unfences simulated brokers.
    func registerFakeBrokers(_ ids: [Int32], port: UInt16 = 1, martletVersion: Int16? = nil) throws {
        let controller = try Peer(port: self.port)
        connections.append(controller)
        for id in ids {
            let epoch = try controller.register(id, in: cluster, port: port, martletVersion: martletVersion).brokerEpoch
            _ = try controller.brokerHeartbeat(id, epoch: epoch)
            fakeBrokerEpochs[id] = epoch
        }
    }

    /// Sends a heartbeat for a simulated broker.
    func brokerHeartbeat(_ id: Int32, isFencing: Bool = false) throws {
        let controller = try Peer(port: port)
        connections.append(controller)
        _ = try controller.brokerHeartbeat(id, epoch: fakeBrokerEpochs[id] ?? -1, isFencing: isFencing)
    }
}
