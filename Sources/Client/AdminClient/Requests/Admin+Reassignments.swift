// Reassigns partitions to other brokers (KIP-455) and log directories (KIP-113).

package import Basics
package import ClientCore
import KafkaProtocol

/// A replica and its target log directory on the same broker.
package struct DirectoryMove: Hashable, Sendable {
    package var partition: TopicPartition
    package var broker: NodeId
    package var directory: String

    package init(partition: TopicPartition, broker: NodeId, directory: String) {
        self.partition = partition
        self.broker = broker
        self.directory = directory
    }
}

extension Admin {
    /// Starts moving a replica to another log directory on its broker (KIP-113). REPLICA_NOT_AVAILABLE means that the
    /// broker has no replica yet and will create it in that directory.
    package func moveReplica(_ move: DirectoryMove, completion: @escaping ResultHandler<Void>) {
        let request = AlterReplicaLogDirsRequest {
            $0.dirs = [
                AlterReplicaLogDirsRequest.AlterReplicaLogDir {
                    $0.path = move.directory
                    $0.topics = [
                        AlterReplicaLogDirsRequest.AlterReplicaLogDirTopic {
                            $0.name = move.partition.topic
                            $0.partitions = [move.partition.partition]
                        }
                    ]
                }
            ]
        }
        send(request, to: .node(move.broker), completion: completion) { response throws(ClientError) in
            let code = response.results.first?.partitions.first?.errorCode ?? .unknownServerError
            try code.check("\(move.partition) on broker \(move.broker)")
        }
    }

    /// Starts reassignments. Each replica list has the preferred leader first; a nil list cancels that partition's
    /// reassignment.
    package func reassign(
        _ targets: [(partition: TopicPartition, replicas: [NodeId]?)], allowsReplicationFactorChange: Bool = true,
        completion: @escaping ResultHandler<[PartitionOutcome]>
    ) {
        guard !targets.isEmpty else { return completion(.success([])) }
        let replicas = Dictionary(targets.map { ($0.partition, $0.replicas) }) { _, last in last }
        let request = AlterPartitionReassignmentsRequest {
            $0.timeoutMs = remainingMilliseconds
            $0.allowReplicationFactorChange = allowsReplicationFactorChange
            $0.topics = byTopic(targets.map(\.partition)).map { topic in
                AlterPartitionReassignmentsRequest.ReassignableTopic {
                    $0.name = topic.topic
                    $0.partitions = topic.numbers.map { number in
                        AlterPartitionReassignmentsRequest.ReassignablePartition {
                            $0.partitionIndex = number
                            $0.replicas = replicas[TopicPartition(topic.topic, number)]?.map { $0.map(\.rawValue) }
                        }
                    }
                }
            }
        }
        send(request, to: .controller, retrying: \.errorCode, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("reassignments", message: response.errorMessage)
            return response.responses.flatMap(Self.outcomes)
        }
    }

    private static func outcomes(_ topic: AlterPartitionReassignmentsResponse.ReassignableTopicResponse)
        -> [PartitionOutcome]
    {
        topic.partitions.map { item in
            let partition = TopicPartition(topic.name, item.partitionIndex)
            return PartitionOutcome(
                partition: partition, error: error(item.errorCode, subject: "\(partition)", message: item.errorMessage))
        }
    }

    /// Returns the ongoing reassignments, by partition.
    package func listReassignments(completion: @escaping ResultHandler<[OngoingReassignment]>) {
        let request = ListPartitionReassignmentsRequest {
            $0.timeoutMs = remainingMilliseconds
            $0.topics = nil
        }
        send(request, to: .controller, retrying: \.errorCode, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("reassignments", message: response.errorMessage)
            return response.topics.flatMap(Self.moves).sorted { $0.partition < $1.partition }
        }
    }

    private static func moves(_ topic: ListPartitionReassignmentsResponse.OngoingTopicReassignment)
        -> [OngoingReassignment]
    {
        topic.partitions.map { move in
            OngoingReassignment(
                partition: TopicPartition(topic.name, move.partitionIndex), replicas: move.replicas.map(NodeId.init),
                adding: move.addingReplicas.map(NodeId.init), removing: move.removingReplicas.map(NodeId.init))
        }
    }
}
