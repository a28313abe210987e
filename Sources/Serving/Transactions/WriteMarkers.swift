// WriteTxnMarkers: the end of transactions, for the partitions that this node leads. Offsets of groups have their coordinator, which must
// know of the end before the response leaves.

import Basics
import ClusterImage
import Configuration
import Coordination
import Environment
import Groups
import Log
import Metadata
import Records
import Replicas
import Replication
import WireProtocol

enum WriteMarkersHandler {
    static func handle(_ request: WriteTxnMarkersRequest, _ call: Call) {
        call.waitsForOthers()
        call.shard.writeMarkers(request) { call.answer($0) }
    }
}

/// Collects the results of one request. Owner: a loop.
private final class MarkerResults {
    private var response = WriteTxnMarkersResponse()
    private var remaining = 1
    private let completion: (WriteTxnMarkersResponse) -> Void
    /// Runs when all results are there. It cancels the timer of the request.
    var onCompletion: () -> Void = {}

    init(_ request: WriteTxnMarkersRequest, _ completion: @escaping (WriteTxnMarkersResponse) -> Void) {
        self.completion = completion
        for marker in request.markers {
            response.markers.append(
                WriteTxnMarkersResponse.WritableTxnMarkerResult {
                    $0.producerId = marker.producerId
                    $0.topics = marker.topics.map { topic in
                        WriteTxnMarkersResponse.WritableTxnMarkerTopicResult {
                            $0.name = topic.name
                            $0.partitions = topic.partitionIndexes.map { index in
                                WriteTxnMarkersResponse.WritableTxnMarkerPartitionResult {
                                    $0.partitionIndex = index
                                    $0.errorCode = .requestTimedOut
                                }
                            }
                        }
                    }
                })
            remaining += marker.topics.reduce(0) { $0 + $1.partitionIndexes.count }
        }
    }

    func set(_ marker: Int, _ topic: Int, _ partition: Int, _ code: ErrorCode) {
        guard remaining > 0 else { return }
        response.markers[marker].topics[topic].partitions[partition].errorCode = code
        finishOne()
    }

    /// Counts a result. One more call follows when all writes have begun, so that the request cannot finish before that.
    func finishOne() {
        remaining -= 1
        guard remaining == 0 else { return }
        onCompletion()
        completion(response)
    }

    /// Responds with what is there. What comes later is ignored.
    func timeOut() {
        guard remaining > 0 else { return }
        remaining = 0
        completion(response)
    }
}

extension Shard {
    /// Writes markers to partitions that this node leads. Partitions that take too long have REQUEST_TIMED_OUT in the response.
    func writeMarkers(_ request: WriteTxnMarkersRequest, _ completion: @escaping (WriteTxnMarkersResponse) -> Void) {
        let results = MarkerResults(request, completion)
        let timer = loop.schedule(at: loop.now + .milliseconds(Int64(node.configuration.int("request.timeout.ms")))) {
            results.timeOut()
        }
        results.onCompletion = { [loop] in loop.cancel(timer) }
        for (first, marker) in request.markers.enumerated() {
            let ending = TransactionEnding(
                producerId: marker.producerId, epoch: marker.producerEpoch, isCommitted: marker.transactionResult,
                coordinatorEpoch: marker.coordinatorEpoch, version: Int16(clamping: marker.transactionVersion))
            for (second, topic) in marker.topics.enumerated() {
                for (third, index) in topic.partitionIndexes.enumerated() {
                    write(ending, to: TopicPartition(topic.name, index)) { results.set(first, second, third, $0) }
                }
            }
        }
        results.finishOne()
    }

    private func write(_ ending: TransactionEnding, to partition: TopicPartition, _ completion: @escaping (ErrorCode) -> Void) {
        guard let topic = view.topic(partition.topic), topic.image.partitions[partition.partition] != nil else {
            return completion(.unknownTopicOrPartition)
        }
        guard let replica = topic.replicas[partition.partition] else {
            return completion(topic.missingReplicaError(of: partition.partition, at: node.nodeId))
        }
        guard partition.topic != CoordinatorTopic.groups.name else {
            return write(ending, toOffsets: partition.partition, completion)
        }
        let back = Confined(completion, to: loop)
        let batch = RecordBatch(ending, at: node.wallClock)
        replica.append(
            AppendRequest(batch, acks: -1, from: .marker(version: ending.version)) { [loop] progress in
                guard case .done(let result) = progress else { return }
                let code: ErrorCode = if case .rejected(let error) = result { error.code } else { .none }
                loop.post { back.value(code) }
            }, on: loop)
    }

    /// The coordinator of the groups in a partition of offsets is the only one who writes there.
    private func write(_ ending: TransactionEnding, toOffsets partition: Int32, _ completion: @escaping (ErrorCode) -> Void) {
        let owner = owner(of: partition)
        let back = Confined(completion, to: loop)
        let time = node.wallClock
        owner.confinement.post {
            // A coordinator has to read its log again after a rejected append, so the log is asked before.
            let verdict = try? owner.value.groups.activeLog(partition).verdict(
                on: RecordBatch(ending, at: time), from: .marker(version: ending.version))
            switch verdict {
            case .append:
                let ticket = GroupDriver.Ticket()
                owner.value.groups.request(partition, ticket) { core, token, moment in
                    core.endTransaction(ending, token, moment)
                } completion: { outcome in
                    // Coordinators of transactions expect no error of groups.
                    let code: ErrorCode = if case .success = outcome { .none } else { .notLeaderOrFollower }
                    back.confinement.post { back.value(code) }
                }
            case .fencedCoordinator: back.confinement.post { back.value(.transactionCoordinatorFenced) }
            case nil: back.confinement.post { back.value(.notLeaderOrFollower) }
            default: back.confinement.post { back.value(.invalidProducerEpoch) }
            }
        }
    }
}
