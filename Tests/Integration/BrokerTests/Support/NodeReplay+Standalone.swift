// Adapts standalone recorded controller requests to the test cluster. In the recording, node 2 was the active
// controller in epoch 3 and node 1 was a standby. In the test, the two IDs are swapped.

import Basics
import KafkaProtocol
import Raft

extension NodeReplay {
    /// Rewrites a standalone request for the test cluster.
    func rewriteStandalone(_ exchange: RecordedExchange, _ frame: [UInt8]) throws -> [UInt8] {
        let version = exchange.requestFrame.version
        let errors = exchange.errors
        switch exchange.key {
        case .vote where !errors.contains(104) && !errors.contains(42):
            return try rewriter.edit(frame, VoteRequest.self, version) {
                $0.voterId = 1
                $0.topics[0].partitions[0].replicaId = 2
                $0.topics[0].partitions[0].replicaEpoch += firstEpoch
            }
        case .beginQuorumEpoch where errors.contains(74):
            return try rewriter.edit(frame, BeginQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
            }
        case .endQuorumEpoch where errors.contains(74):
            return try rewriter.edit(frame, EndQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
            }
        case .alterPartition where !errors.contains(77):
            return try rewriter.edit(frame, AlterPartitionRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
                // INVALID_UPDATE_VERSION requires a stale partition epoch.
                $0.topics[0].partitions[0].partitionEpoch = errors.contains(95) ? -1 : 0
            }
        case .assignReplicasToDirs where errors.contains(0):
            return try rewriter.edit(frame, AssignReplicasToDirsRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
            }
        case .fetchSnapshot where errors == [0]:
            return try rewriter.edit(frame, FetchSnapshotRequest.self, version) {
                $0.topics[0].partitions[0].currentLeaderEpoch += firstEpoch
                $0.topics[0].partitions[0].snapshotId.endOffset = snapshot.end
                $0.topics[0].partitions[0].snapshotId.epoch = snapshot.epoch
            }
        case .addRaftVoter where errors.contains(126):
            return try rewriter.edit(frame, AddRaftVoterRequest.self, version) { $0.voterId = 1 }
        case .updateRaftVoter:
            return try rewriter.edit(frame, UpdateRaftVoterRequest.self, version) {
                $0.currentLeaderEpoch += firstEpoch
            }
        default: return frame
        }
    }

    /// Waits until the leader offers a snapshot, and stores its position in `snapshot`.
    func awaitSnapshot() throws {
        let reader = QuorumFollower(
            ReplicaKey(id: NodeId(9), directory: Uuid(high: 9, low: 9)), try Peer(port: broker.port))
        while !reader.hasSnapshot { try reader.fetch() }
        snapshot = (reader.snapshotEnd, reader.snapshotEpoch, reader.epoch)
    }
}
