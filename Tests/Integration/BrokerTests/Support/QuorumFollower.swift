// A simulated metadata log replica. It fetches from the leader and tracks offsets and epochs, but stores no records.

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
    /// The end offset of the snapshot that the leader offered instead of records, or -1.
    private(set) var snapshotEnd: Int64 = -1
    private(set) var snapshotEpoch: Int32 = -1
    var hasSnapshot: Bool { snapshotEnd >= 0 }

    init(_ key: ReplicaKey, _ peer: Peer) {
        self.key = key
        self.peer = peer
    }

    /// Fetches once and returns whether the replica is caught up.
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
        setFetchPosition(in: &request)
        let before = offset
        let response = try peer.call(request, version: 18)
        apply(response)
        return offset == before && response.responses.first?.partitions.first?.errorCode == ErrorCode.none
    }

    /// Advances to a new leader epoch.
    func learn(of epoch: Int32) { self.epoch = max(self.epoch, epoch) }

    /// Fetches until the replica is caught up.
    func catchUp() throws {
        while try !fetch() {}
    }

    /// Writes the position of this replica into a request.
    func setFetchPosition(in request: inout FetchRequest) {
        guard !request.topics.isEmpty, !request.topics[0].partitions.isEmpty else { return }
        request.topics[0].partitions[0].currentLeaderEpoch = epoch
        request.topics[0].partitions[0].fetchOffset = offset
        request.topics[0].partitions[0].lastFetchedEpoch = lastEpoch
        request.topics[0].partitions[0].highWatermark = highWatermark
        request.topics[0].partitions[0].replicaDirectoryId = key.directory
    }

    func apply(_ response: FetchResponse) {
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
