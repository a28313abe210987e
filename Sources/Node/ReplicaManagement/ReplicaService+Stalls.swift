// Hands over the leaderships of a stalled log directory, and takes its replicas back into service when it responds.
//
// The controller cannot bring an offline directory back without a new registration, so the broker instead assigns each
// affected replica to a directory ID that it has not registered (KIP-858). Any controller treats such a replica as
// offline: it elects another leader, and does not elect this replica until it is assigned to its real directory again.
// Unlike the reserved ID for lost logs, this keeps the replica in the ELR, which is correct because it has lost
// nothing.
//
// Followers need no action: their leaders remove them from the ISR once they lag.

import Basics
package import ClusterImage
package import Log
import MetadataService
import Partitions
import Synchronization

extension ReplicaService {
    /// Whether the metadata version records the directory of each replica, which `handOverStalledLeaders` requires.
    package var supportsDirectoryAssignments: Bool { image.recordVersions.partition >= 1 }

    /// Whether another broker can lead any of this broker's partitions.
    package func hasReplaceableReplicas(in image: ClusterImage) -> Bool {
        image.topics.values.contains { topic in
            topic.partitions.values.contains { $0.replicas.contains(node.nodeId) && hasSuccessor($0, in: image) }
        }
    }

    private func hasSuccessor(_ partition: PartitionImage, in image: ClusterImage) -> Bool {
        (partition.inSync + partition.eligibleLeaders).contains { id in
            guard id != node.nodeId, let broker = image.brokers[id] else { return false }
            return !broker.isFenced && !broker.isShuttingDown && broker.isOnline(partition.directory(of: id))
        }
    }

    /// Gives up each leadership in a stalled directory that another replica can take over. Runs on the controller loop.
    package func handOverStalledLeaders(in image: ClusterImage) {
        let assignments = local.allReplicas(where: \.directory.isStalled).compactMap {
            id, replica, _ -> LocalReplicas.DirectoryAssignment? in
            guard let partition = image.topics[replica.topicId]?.partitions[id.partition],
                partition.leader == node.nodeId, hasSuccessor(partition, in: image)
            else { return nil }
            let actual = local.directoryId(of: replica)
            return LocalReplicas.DirectoryAssignment(
                topicId: replica.topicId, partition: id.partition, directory: Uuid(high: ~actual.high, low: actual.low))
        }
        guard !assignments.isEmpty else { return }
        Coverage.mark("disk: hand over the leaderships of a stalled directory")
        local.state.withLock { $0.pendingAssignments += assignments }
        sendDirectoryAssignments()
    }

    /// Lets the replicas in `directory` follow their leaders again, and reports their real directory.
    package func resumeReplicas(in directory: DirectoryHealth) {
        let topics = local.allReplicas { $0.directory === directory }.map(\.partition.topicId)
        local.state.withLock { $0.topicsToRetry.formUnion(topics) }
        reapplyImage()
    }
}
