// A share consumer connected to one broker. It holds messages briefly, accepts most, and reports to `QueueOracle`.

import Basics
import Broker
import ClusterImage
import KafkaProtocol

final class QueueWorker {
    let name: String
    let group: String
    private unowned let queue: QueueScenario
    private let machine: Machine
    private let peer: Peer
    private var epoch: Int32 = 0
    var isStopped = false

    init(_ name: String, of group: String, at machine: Machine, queue: QueueScenario) {
        self.name = name
        self.group = group
        self.machine = machine
        self.queue = queue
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
            $0.groupId = group
            $0.memberId = name
            $0.shareSessionEpoch = epoch
            $0.maxWaitMs = 500
            $0.minBytes = 1
            $0.maxRecords = 3
            $0.batchSize = 10
            guard epoch == 0 else { return }
            $0.topics = [
                ShareFetchRequest.FetchTopic {
                    $0.topicId = queue.topicId
                    $0.partitions = [ShareFetchRequest.FetchPartition()]
                }
            ]
        }
        epoch += 1
        let requestedAt = queue.simulator.now
        let before = leaderEpoch
        peer.call(request, version: 2) { [self] response in
            guard let response, !response.errorCode.isError else { return begin(after: 500_000_000) }
            let offsets = response.responses.flatMap(\.partitions).flatMap(\.acquiredRecords).flatMap {
                $0.firstOffset...$0.lastOffset
            }
            guard !offsets.isEmpty else { return peer.loop.enter(after: 200_000_000) { self.fetch() } }
            queue.simulator.addTrace("\(name) got \(offsets)")
            queue.oracle.deliver(
                offsets, to: self, askedAt: requestedAt, at: queue.simulator.now,
                in: before == leaderEpoch ? before : nil)
            peer.loop.enter(after: queue.simulator.delay(upTo: 600_000)) { self.acknowledge(offsets) }
        }
    }

    private func acknowledge(_ offsets: [Int64]) {
        let accepted = offsets.filter { _ in queue.simulator.chance(75) }
        let batches = offsets.map { offset in
            ShareAcknowledgeRequest.AcknowledgementBatch {
                $0.firstOffset = offset
                $0.lastOffset = offset
                $0.acknowledgeTypes = [accepted.contains(offset) ? 1 : 2]
            }
        }
        let request = ShareAcknowledgeRequest {
            $0.groupId = group
            $0.memberId = name
            $0.shareSessionEpoch = epoch
            $0.topics = [
                ShareAcknowledgeRequest.AcknowledgeTopic {
                    ($0.topicId, $0.partitions) = (
                        queue.topicId,
                        [ShareAcknowledgeRequest.AcknowledgePartition { $0.acknowledgementBatches = batches }]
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
                queue.oracle.confirm(accepted, in: group, at: queue.simulator.now)
            }
            fetch()
        }
    }
}
