// A worker of a queue at one broker. It holds its messages for a while, accepts most, and tells `QueueOracle` what it sees.

import Basics
import Broker
import ClusterImage
import WireProtocol

final class QueueWorker {
    let name: String
    let group: String
    private unowned let queue: QueueWorld
    private let machine: Machine
    private let peer: Peer
    private var epoch: Int32 = 0
    var isStopped = false

    init(_ name: String, of group: String, at machine: Machine, _ queue: QueueWorld) {
        (self.name, self.group, self.machine, self.queue) = (name, group, machine, queue)
        peer = queue.cluster.peer(name, to: machine)
        begin(after: 0)
    }

    /// The leader epoch of the queue, as the broker has it.
    private var leaderEpoch: LeaderEpoch? { machine.broker?.image.topics[queue.topicId]?.partitions[0]?.leaderEpoch }

    private func begin(after delay: Int64) {
        epoch = 0
        queue.oracle.release(by: name)
        peer.loop.enter(after: delay) { [self] in
            guard !isStopped else { return peer.close() }
            guard !peer.isConnected else { return fetch() }
            peer.connect { if $0 { self.fetch() } else { self.begin(after: 500_000_000) } }
        }
    }

    private func fetch() {
        guard !isStopped else { return begin(after: 0) }
        let request = ShareFetchRequest {
            ($0.groupId, $0.memberId, $0.shareSessionEpoch) = (group, name, epoch)
            ($0.maxWaitMs, $0.minBytes, $0.maxRecords, $0.batchSize) = (500, 1, 3, 10)
            guard epoch == 0 else { return }
            $0.topics = [
                ShareFetchRequest.FetchTopic { ($0.topicId, $0.partitions) = (queue.topicId, [ShareFetchRequest.FetchPartition()]) }
            ]
        }
        epoch += 1
        let (asked, before) = (queue.world.now, leaderEpoch)
        peer.call(request, version: 2) { [self] response in
            guard let response, !response.errorCode.isError else { return begin(after: 500_000_000) }
            let offsets = response.responses.flatMap(\.partitions).flatMap(\.acquiredRecords).flatMap {
                $0.firstOffset...$0.lastOffset
            }
            guard !offsets.isEmpty else { return peer.loop.enter(after: 200_000_000) { self.fetch() } }
            queue.world.addTrace("\(name) got \(offsets)")
            queue.oracle.deliver(offsets, to: self, askedAt: asked, at: queue.world.now, in: before == leaderEpoch ? before : nil)
            peer.loop.enter(after: queue.world.delay(upTo: 600_000)) { self.acknowledge(offsets) }
        }
    }

    private func acknowledge(_ offsets: [Int64]) {
        let accepted = offsets.filter { _ in queue.world.chance(75) }
        let batches = offsets.map { offset in
            ShareAcknowledgeRequest.AcknowledgementBatch {
                ($0.firstOffset, $0.lastOffset, $0.acknowledgeTypes) = (offset, offset, [accepted.contains(offset) ? 1 : 2])
            }
        }
        let request = ShareAcknowledgeRequest {
            ($0.groupId, $0.memberId, $0.shareSessionEpoch) = (group, name, epoch)
            $0.topics = [
                ShareAcknowledgeRequest.AcknowledgeTopic {
                    ($0.topicId, $0.partitions) = (
                        queue.topicId, [ShareAcknowledgeRequest.AcknowledgePartition { $0.acknowledgementBatches = batches }]
                    )
                }
            ]
        }
        epoch += 1
        queue.oracle.release(by: name)
        queue.oracle.accept(accepted, in: group)
        peer.call(request, version: 2) { [self] response in
            guard let response, !response.errorCode.isError else { return begin(after: 500_000_000) }
            if response.responses.first?.partitions.first?.errorCode == ErrorCode.none {
                queue.oracle.confirm(accepted, in: group, at: queue.world.now)
            }
            fetch()
        }
    }
}
