// Replays single recorded requests to a controller. They depend on the state of their cluster: there, node 2 was the
// active controller in epoch 3, and node 1 was another one. Here the ids are swapped.

import Basics
import KafkaProtocol
import Raft

extension NodeReplay {
    /// Returns a request that was recorded without a conversation, changed for this cluster.
    func single(_ exchange: Exchange, _ frame: [UInt8]) throws -> [UInt8] {
        let version = exchange.turn.version
        let errors = exchange.errors
        switch exchange.key {
        case .vote where !errors.contains(104) && !errors.contains(42):
            return try rewriting.edit(frame, VoteRequest.self, version) {
                $0.voterId = 1
                $0.topics[0].partitions[0].replicaId = 2
                $0.topics[0].partitions[0].replicaEpoch += firstEpoch
            }
        case .beginQuorumEpoch where errors.contains(74):
            return try rewriting.edit(frame, BeginQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
            }
        case .endQuorumEpoch where errors.contains(74):
            return try rewriting.edit(frame, EndQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
            }
        case .alterPartition where !errors.contains(77):
            return try rewriting.edit(frame, AlterPartitionRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
                // For INVALID_UPDATE_VERSION the partition must have changed meanwhile.
                $0.topics[0].partitions[0].partitionEpoch = errors.contains(95) ? -1 : 0
            }
        case .assignReplicasToDirs where errors.contains(0):
            return try rewriting.edit(frame, AssignReplicasToDirsRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
            }
        case .fetchSnapshot where errors == [0]:
            return try rewriting.edit(frame, FetchSnapshotRequest.self, version) {
                $0.topics[0].partitions[0].currentLeaderEpoch += firstEpoch
                $0.topics[0].partitions[0].snapshotId.endOffset = snapshot.end
                $0.topics[0].partitions[0].snapshotId.epoch = snapshot.epoch
            }
        case .addRaftVoter where errors.contains(126):
            return try rewriting.edit(frame, AddRaftVoterRequest.self, version) { $0.voterId = 1 }
        case .updateRaftVoter:
            return try rewriting.edit(frame, UpdateRaftVoterRequest.self, version) {
                $0.currentLeaderEpoch += firstEpoch
            }
        default: return frame
        }
    }

    /// Waits for a snapshot; returns its end offset and the epoch of its last record.
    func awaitSnapshot() throws {
        let reader = QuorumFollower(
            ReplicaKey(id: NodeId(9), directory: Uuid(high: 9, low: 9)), try Peer(port: broker.port))
        while !reader.hasTakenSnapshot { try reader.fetch() }
        snapshot = (reader.snapshotEnd, reader.snapshotEpoch, reader.epoch)
    }
}
