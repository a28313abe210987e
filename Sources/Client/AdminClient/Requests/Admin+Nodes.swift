// Registered brokers, leader elections and unregistering brokers.

package import Basics
package import ClientCore
import KafkaProtocol

extension [NodeInfo] {
    /// The brokers that are not fenced.
    package var alive: [NodeId] { filter { !$0.isFenced }.map(\.broker.id) }
}

/// How the controller elects a leader (KIP-460).
package enum ElectionType: Int8, Sendable {
    /// The first replica becomes the leader if it is in sync.
    case preferred = 0
    /// If no in-sync replica is alive, any live replica becomes the leader. Records may be lost.
    case unclean = 1
}

/// The result for one partition.
package struct PartitionOutcome: Hashable, Sendable {
    package var partition: TopicPartition
    package var error: ClientError?
}

extension Admin {
    /// Returns all registered brokers, including fenced ones, sorted by ID.
    package func describeNodes(completion: @escaping ResultHandler<[NodeInfo]>) {
        let request = DescribeClusterRequest { $0.includeFencedBrokers = true }
        send(request, to: .any, retrying: \.errorCode, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("cluster", message: response.errorMessage)
            return response.brokers.map(NodeInfo.init).sorted { $0.broker.id < $1.broker.id }
        }
    }

    /// Returns the brokers whose log directories are all cordoned and therefore accept no new replicas (KIP-1066).
    /// Omits unresponsive brokers.
    package func cordoned(_ brokers: [NodeId], completion: @escaping ([NodeId]) -> Void) {
        gather(brokers) { broker, done in
            describeConfigs(.broker(broker)) { result in
                done((try? result.get())?["cordoned.log.dirs"] == "*" ? [broker] : [])
            }
        } completion: {
            completion($0.flatMap { $0 })
        }
    }

    /// Elects leaders for `partitions`, or for all partitions if nil. ELECTION_NOT_NEEDED is treated as success.
    package func electLeaders(
        _ kind: ElectionType, partitions: [TopicPartition]?, completion: @escaping ResultHandler<[PartitionOutcome]>
    ) {
        let request = ElectLeadersRequest {
            $0.electionType = kind.rawValue
            $0.timeoutMs = remainingMilliseconds
            $0.topicPartitions = partitions.map { partitions in
                byTopic(partitions).map { topic in
                    ElectLeadersRequest.TopicPartitions {
                        $0.topic = topic.topic
                        $0.partitions = topic.numbers
                    }
                }
            }
        }
        send(request, to: .controller, retrying: \.errorCode, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("elections")
            return response.replicaElectionResults.flatMap(Self.outcomes)
        }
    }

    private static func outcomes(_ topic: ElectLeadersResponse.ReplicaElectionResult) -> [PartitionOutcome] {
        topic.partitionResult.map { item in
            let partition = TopicPartition(topic.topic, item.partitionId)
            let code = item.errorCode == .electionNotNeeded ? .none : item.errorCode
            return PartitionOutcome(
                partition: partition, error: error(code, subject: "\(partition)", message: item.errorMessage))
        }
    }

    /// Unregisters a broker. The broker must be stopped; otherwise it registers again.
    package func unregister(_ broker: NodeId, completion: @escaping ResultHandler<Void>) {
        let request = UnregisterBrokerRequest { $0.brokerId = broker.rawValue }
        send(request, to: .controller, retrying: \.errorCode, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("broker \(broker)", message: response.errorMessage)
        }
    }
}

extension NodeInfo {
    fileprivate init(_ broker: DescribeClusterResponse.DescribeClusterBroker) {
        self.init(
            broker: BrokerInfo(id: NodeId(broker.brokerId), host: broker.host, port: broker.port, rack: broker.rack),
            isFenced: broker.isFenced)
    }
}
