// The topics that have the state of coordinators: how they are made, and which partition a group or a transactional id
// belongs to.

package import Configuration
package import KafkaProtocol

package struct CoordinatorTopic: Sendable {
    package let name: String
    private let partitionsKey: Setting<Int>
    private let replicasKey: Setting<Int>
    /// The settings of the topic, given its number of replicas.
    private let settings: @Sendable (NodeConfiguration, Int) -> [(String, String)]

    package static let groups = CoordinatorTopic(
        name: "__consumer_offsets", partitionsKey: BrokerKeys.offsetsTopicNumPartitions,
        replicasKey: BrokerKeys.offsetsTopicReplicationFactor
    ) { node, _ in
        [
            ("cleanup.policy", "compact"), ("compression.type", "producer"),
            ("segment.bytes", String(node[BrokerKeys.offsetsTopicSegmentBytes])),
        ]
    }

    package static let transactions = CoordinatorTopic(
        name: "__transaction_state", partitionsKey: BrokerKeys.transactionStateLogNumPartitions,
        replicasKey: BrokerKeys.transactionStateLogReplicationFactor
    ) { node, replicas in
        [
            ("cleanup.policy", "compact"), ("compression.type", "uncompressed"),
            ("unclean.leader.election.enable", "false"),
            ("min.insync.replicas", minInSync(node, key: BrokerKeys.transactionStateLogMinIsr, replicas: replicas)),
            ("segment.bytes", String(node[BrokerKeys.transactionStateLogSegmentBytes])),
        ]
    }

    package static let shares = CoordinatorTopic(
        name: "__share_group_state", partitionsKey: BrokerKeys.shareCoordinatorStateTopicNumPartitions,
        replicasKey: BrokerKeys.shareCoordinatorStateTopicReplicationFactor
    ) { node, replicas in
        [
            ("cleanup.policy", "delete"), ("retention.ms", "-1"), ("compression.type", "producer"),
            (
                "min.insync.replicas",
                minInSync(node, key: BrokerKeys.shareCoordinatorStateTopicMinIsr, replicas: replicas)
            ),
            ("segment.bytes", String(node[BrokerKeys.shareCoordinatorStateTopicSegmentBytes])),
        ]
    }

    /// The topic in which the records of one day wait. With one replica only a sync keeps a record.
    package static func delayed(_ name: String) -> CoordinatorTopic {
        CoordinatorTopic(
            name: name, partitionsKey: BrokerKeys.delayTopicNumPartitions,
            replicasKey: BrokerKeys.delayTopicReplicationFactor
        ) { node, replicas in
            [
                ("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1"),
                ("segment.bytes", "268435456"),
                ("unclean.leader.election.enable", "false"),
                ("min.insync.replicas", minInSync(node, key: BrokerKeys.delayTopicMinIsr, replicas: replicas)),
            ] + (replicas == 1 ? [("flush.messages", "1")] : [])
        }
    }

    /// Returns `min.insync.replicas` for a topic with this number of replicas. The default of `key` is for three
    /// brokers: with fewer replicas the topic would reject all records.
    private static func minInSync(_ node: NodeConfiguration, key: Setting<Int>, replicas: Int) -> String {
        String(node.origin(of: key.name) == .defaultValue ? min(node[key], replicas) : node[key])
    }

    /// Returns the partition of `key` as Kafka computes it: the absolute value of Java's hash of the UTF-16 text,
    /// modulo `count`. The smallest hash has no absolute value and counts as 0.
    package static func partition(of key: String, count: Int) -> Int32 {
        var hash: Int32 = 0
        for unit in key.utf16 { hash = hash &* 31 &+ Int32(truncatingIfNeeded: unit) }
        return hash == .min ? 0 : Int32(truncatingIfNeeded: Int(hash.magnitude) % max(count, 1))
    }

    /// Returns the request that creates the topic as the configuration asks. With the default replication factor, the
    /// topic gets at most one replica per expected broker: the registered ones or, on a node of both roles, as many as
    /// there are controllers. So the first group of a cluster that is still starting does not create a topic with too
    /// few replicas. A configured replication factor is used as it is.
    package func creation(_ node: NodeConfiguration, brokers: Int) -> CreateTopicsRequest {
        let expected = max(brokers, node.isController ? node.namedControllerCount : 0)
        let isDefault = node.origin(of: replicasKey.name) == .defaultValue
        let replicas = max(1, isDefault ? min(node[replicasKey], expected) : node[replicasKey])
        return CreateTopicsRequest {
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.numPartitions = Int32(clamping: node[partitionsKey])
                    $0.replicationFactor = Int16(clamping: replicas)
                    $0.configs = settings(node, replicas).map { key, value in
                        CreateTopicsRequest.CreatableTopicConfig {
                            $0.name = key
                            $0.value = value
                        }
                    }
                }
            ]
        }
    }
}
