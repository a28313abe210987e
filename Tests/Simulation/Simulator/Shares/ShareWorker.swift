// A consumer in the share group `workers`, connected to one broker. It accepts every record and keeps the results.

import Basics
import KafkaProtocol

final class ShareWorker {
    private let name: String
    private let topicId: Uuid
    private let simulator: Simulator
    private let peer: Peer
    private var epoch: Int32 = 0
    private(set) var deliveries: [(offset: Int64, time: Int64)] = []
    /// When the broker has confirmed that a job is done.
    private(set) var confirmed: [Int64: Int64] = [:]
    /// The errors of fetches.
    private(set) var errors: [ErrorCode] = []

    init(_ name: String, topicId: Uuid, simulator: Simulator, peer: Peer) {
        self.name = name
        self.topicId = topicId
        self.simulator = simulator
        self.peer = peer
    }

    func begin() {
        peer.loop.enter(after: 0) {
            self.peer.connect { isConnected in if isConnected { self.fetch() } else { self.beginAgain() } }
        }
    }

    private func beginAgain() {
        epoch = 0
        peer.loop.enter(after: 500_000_000) { if self.peer.isConnected { self.fetch() } else { self.begin() } }
    }

    private func fetch() {
        let request = ShareFetchRequest {
            $0.groupId = "workers"
            $0.memberId = name
            $0.shareSessionEpoch = epoch
            $0.maxWaitMs = 500
            $0.minBytes = 1
            $0.maxRecords = 10
            $0.batchSize = 10
            guard epoch == 0 else { return }
            $0.topics = [
                ShareFetchRequest.FetchTopic {
                    $0.topicId = topicId
                    $0.partitions = [ShareFetchRequest.FetchPartition()]
                }
            ]
        }
        epoch += 1
        peer.call(request, version: 2) { [self] response in
            guard let response, !response.errorCode.isError else { return beginAgain() }
            let partitions = response.responses.flatMap(\.partitions)
            errors += partitions.map(\.errorCode).filter(\.isError)
            let ranges = partitions.flatMap(\.acquiredRecords).map { $0.firstOffset...$0.lastOffset }
            deliveries += ranges.joined().map { ($0, simulator.now) }
            simulator.addTrace("\(name) got \(ranges) \(partitions.map(\.errorCode))")
            if ranges.isEmpty { peer.loop.enter(after: 100_000_000) { self.fetch() } } else { accept(ranges) }
        }
    }

    private func accept(_ ranges: [ClosedRange<Int64>]) {
        let request = ShareAcknowledgeRequest {
            $0.groupId = "workers"
            $0.memberId = name
            $0.shareSessionEpoch = epoch
            $0.topics = [
                ShareAcknowledgeRequest.AcknowledgeTopic {
                    $0.topicId = topicId
                    $0.partitions = [
                        ShareAcknowledgeRequest.AcknowledgePartition {
                            $0.acknowledgementBatches = ranges.map { range in
                                ShareAcknowledgeRequest.AcknowledgementBatch {
                                    $0.firstOffset = range.lowerBound
                                    $0.lastOffset = range.upperBound
                                    $0.acknowledgeTypes = [1]
                                }
                            }
                        }
                    ]
                }
            ]
        }
        epoch += 1
        peer.call(request, version: 2) { [self] response in
            guard let response, !response.errorCode.isError else { return beginAgain() }
            let code = response.responses.first?.partitions.first?.errorCode
            simulator.addTrace("\(name) is told \(String(describing: code)) of \(ranges)")
            if code == ErrorCode.none { for offset in ranges.joined() { confirmed[offset] = simulator.now } }
            fetch()
        }
    }
}
