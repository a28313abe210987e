// A replica of the metadata log that the test plays: it fetches from its log end offset and keeps the offsets of what
// it gets.

import Basics
import Bytes
import KafkaProtocol
import Raft
import Records

final class QuorumFollower {
    let key: ReplicaKey
    private let peer: Peer
    private(set) var offset: Int64 = 0
    private(set) var lastEpoch: Int32 = 0
    private(set) var highWatermark: Int64 = -1
    /// The leader epoch in the last response.
    private(set) var epoch: Int32 = 0
    /// The snapshot that the leader named instead of records.
    private(set) var snapshotEnd: Int64 = -1
    private(set) var snapshotEpoch: Int32 = -1
    var hasTakenSnapshot: Bool { snapshotEnd >= 0 }

    init(_ key: ReplicaKey, _ peer: Peer) {
        self.key = key
        self.peer = peer
    }

    /// Fetches once on the follower's connection; returns whether it has all records of the leader.
    @discardableResult
    func fetch() throws -> Bool {
        var request = FetchRequest {
            $0.replicaState.replicaId = key.id.rawValue
            $0.maxBytes = 1 << 20
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topicId = .metadataTopic
                    $0.partitions = [FetchRequest.FetchPartition()]
                }
            ]
        }
        stand(in: &request)
        let before = offset
        let response = try peer.call(request, version: 18)
        take(response)
        return offset == before && response.responses.first?.partitions.first?.errorCode == ErrorCode.none
    }

    /// A new leader has another epoch.
    func hear(of epoch: Int32) { self.epoch = max(self.epoch, epoch) }

    /// Fetches until it has all records of the leader.
    func fetchAll() throws {
        while try !fetch() {}
    }

    /// Writes the position of this replica into a request.
    func stand(in request: inout FetchRequest) {
        guard !request.topics.isEmpty, !request.topics[0].partitions.isEmpty else { return }
        request.topics[0].partitions[0].currentLeaderEpoch = epoch
        request.topics[0].partitions[0].fetchOffset = offset
        request.topics[0].partitions[0].lastFetchedEpoch = lastEpoch
        request.topics[0].partitions[0].highWatermark = highWatermark
        request.topics[0].partitions[0].replicaDirectoryId = key.directory
    }

    func take(_ response: FetchResponse) {
        guard let partition = response.responses.first?.partitions.first else { return }
        epoch = max(epoch, partition.currentLeader.leaderEpoch)
        guard partition.errorCode == .none else { return }
        highWatermark = max(highWatermark, partition.highWatermark)
        if partition.snapshotId.endOffset >= 0 {
            snapshotEnd = partition.snapshotId.endOffset
            snapshotEpoch = partition.snapshotId.epoch
            offset = partition.snapshotId.endOffset
            lastEpoch = partition.snapshotId.epoch
        }
        for batch in RecordBatchSequence(partition.records.slice ?? .empty) {
            offset = batch.header.nextOffset.rawValue
            lastEpoch = batch.header.leaderEpoch.rawValue
        }
    }
}
