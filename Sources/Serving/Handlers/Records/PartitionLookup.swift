// Finds the replica of a partition on this node for the requests about logs. If there is none, the response has an error for the
// partition, as Kafka's, and often the leader.

package import Basics
import ClusterImage
import Metadata
package import Replicas
package import Replication
package import WireProtocol

/// Why this node does not handle one partition of a request.
package struct PartitionError: Error {
    package var code: ErrorCode

    package init(code: ErrorCode) { self.code = code }
}

extension Shard {
    /// Returns this node's replica of a partition. `topic` is nil if the topic is unknown.
    package func replica(_ partition: Int32, of topic: TopicView?) throws(PartitionError) -> Partition {
        guard let topic, topic.image.partitions[partition] != nil else { throw PartitionError(code: .unknownTopicOrPartition) }
        guard let replica = topic.replicas[partition] else {
            throw PartitionError(code: topic.missingReplicaError(of: partition, at: node.nodeId))
        }
        return replica
    }
}

extension Call {
    /// Returns the endpoint of a leader, on the listener that the client uses; nil if the cluster has no such broker (KIP-951).
    package func endpoint<Endpoint: CurrentLeaderEndpoint>(ofLeader id: NodeId) -> Endpoint? {
        guard let leader = shard.view.image.brokers[id], let endpoint = shard.server.endpoint(of: leader, for: context) else {
            return nil
        }
        return Endpoint {
            $0.nodeId = id.rawValue
            $0.host = endpoint.host
            $0.port = Int32(clamping: endpoint.port)
            $0.rack = leader.rack
        }
    }
}

extension Partition {
    /// Returns the state of the leader, if this node leads the partition and the client knows it in this epoch. A client that
    /// knows no epoch sends -1.
    func leader(knownIn epoch: Int32) throws(PartitionError) -> PartitionLeader {
        guard let leader else { throw PartitionError(code: .notLeaderOrFollower) }
        if let code = leader.epoch.error(forClientIn: epoch) { throw PartitionError(code: code) }
        return leader
    }
}

extension LeaderEpoch {
    /// Returns the error for a client that knows `epoch` as the present one; nil if it is right, or -1.
    func error(forClientIn epoch: Int32) -> ErrorCode? {
        guard epoch >= 0, epoch != rawValue else { return nil }
        return epoch < rawValue ? .fencedLeaderEpoch : .unknownLeaderEpoch
    }
}
