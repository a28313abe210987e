// Writes transaction markers to partitions that this node leads. Markers for `__consumer_offsets` go through the group
// coordinator, which must apply them before the response is sent.

import Basics
import ClusterImage
import Configuration
import CoordinatorKit
import DataPath
import Environment
import Groups
package import KafkaProtocol
import Log
import MetadataService
import Partitions
import Peers
import Records
import ReplicaManagement

/// Collects the results of one request. Owner: a loop.
private final class MarkerResults {
    private var response = WriteTxnMarkersResponse()
    private var remaining = 1
    private let completion: (WriteTxnMarkersResponse) -> Void
    /// Cancels the request's timeout once all results have arrived.
    var onCompletion: () -> Void = {}

    init(_ request: WriteTxnMarkersRequest, completion: @escaping (WriteTxnMarkersResponse) -> Void) {
        self.completion = completion
        response.markers = request.markers.map { .init(refusing: $0, .requestTimedOut) }
        remaining += request.markers.lazy.flatMap(\.topics).reduce(0) { $0 + $1.partitionIndexes.count }
    }

    /// Records a result. `marker`, `topic` and `partition` are positions in the response's arrays.
    func set(_ marker: Int, topic: Int, partition: Int, code: ErrorCode) {
        guard remaining > 0 else { return }
        response.markers[marker].topics[topic].partitions[partition].errorCode = code
        finishOne()
    }

    /// Counts one result. `remaining` includes one extra count, released after all writes have started, so that the
    /// request cannot complete early.
    func finishOne() {
        remaining -= 1
        guard remaining == 0 else { return }
        onCompletion()
        completion(response)
    }

    /// Responds with the results so far. Later results are ignored.
    func timeOut() {
        guard remaining > 0 else { return }
        remaining = 0
        completion(response)
    }
}

package struct MarkerWriter {
    let context: LoopContext
    let groups: CoordinatorDriver<GroupCoordinator>

    private var loop: any EventLoop { context.loop }
    private var node: NodeContext { context.node }

    /// Handles a WriteTxnMarkers request. Partitions whose marker is not committed within `request.timeout.ms` get
    /// REQUEST_TIMED_OUT, although the marker may still be written.
    package func write(_ request: WriteTxnMarkersRequest, completion: @escaping (WriteTxnMarkersResponse) -> Void) {
        let results = MarkerResults(request, completion: completion)
        let timer = loop.schedule(at: loop.now + .milliseconds(node.configuration[BrokerKeys.requestTimeoutMs])) {
            results.timeOut()
        }
        results.onCompletion = { [loop] in loop.cancel(timer) }
        for (markerIndex, marker) in request.markers.enumerated() {
            let ending = EndTransactionMarker(
                producerId: marker.producerId, epoch: marker.producerEpoch, isCommitted: marker.transactionResult,
                coordinatorEpoch: marker.coordinatorEpoch, version: Int16(clamping: marker.transactionVersion))
            for (topicIndex, topic) in marker.topics.enumerated() {
                for (partitionPosition, index) in topic.partitionIndexes.enumerated() {
                    write(ending, to: TopicPartition(topic.name, index)) {
                        results.set(markerIndex, topic: topicIndex, partition: partitionPosition, code: $0)
                    }
                }
            }
        }
        results.finishOne()
    }

    private func write(
        _ ending: EndTransactionMarker, to partition: TopicPartition, completion: @escaping (ErrorCode) -> Void
    ) {
        let replica: Partition
        do throws(PartitionError) {
            replica = try context.replica(partition.partition, of: context.view.topic(partition.topic))
        } catch {
            return completion(error.code)
        }
        guard partition.topic != CoordinatorTopic.groups.name else {
            return write(ending, toOffsets: partition.partition, completion: completion)
        }
        let callback = Confined(completion, to: loop)
        let batch = RecordBatch(ending, at: node.wallClock)
        replica.append(
            AppendRequest(batch, acks: -1, from: .marker(version: ending.version)) { [loop] progress in
                guard case .done(let result) = progress else { return }
                let code: ErrorCode = if case .rejected(let error) = result { error.code } else { .none }
                loop.post { callback.value(code) }
            }, on: loop)
    }

    /// Writes through the group coordinator, the only writer of a `__consumer_offsets` partition.
    private func write(
        _ ending: EndTransactionMarker, toOffsets partition: Int32, completion: @escaping (ErrorCode) -> Void
    ) {
        let time = node.wallClock
        groups.runOnOwner(
            partition,
            work: { owner, finish in
                // Dry-run the append, because a rejected append forces the coordinator to reload its log.
                let decision = try? owner.activeLog(partition).appendDecision(
                    on: RecordBatch(ending, at: time), from: .marker(version: ending.version))
                switch decision {
                case .append:
                    let operation = CoordinatorOperation<GroupCoordinator>({
                        $0.endTransaction(ending, token: $1, moment: $2)
                    }) { outcome in
                        // Transaction coordinators do not expect group coordinator error codes.
                        if case .success = outcome { finish(.none) } else { finish(.notLeaderOrFollower) }
                    }
                    owner.submit(partition: partition, operation: operation)
                case .fencedCoordinator: finish(.transactionCoordinatorFenced)
                case nil: finish(.notLeaderOrFollower)
                default: finish(.invalidProducerEpoch)
                }
            }, completion: completion)
    }
}
