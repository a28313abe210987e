// Writes the end of transactions to the partitions that this node leads. Offsets of groups have their coordinator, which must
// know of the end before the response leaves.

import Basics
import ClusterImage
import Configuration
import Coordination
import Environment
import Groups
import Log
import Metadata
import Operations
import Peers
import Records
import Replicas
import Replication
package import WireProtocol

/// Collects the results of one request. Owner: a loop.
private final class MarkerResults {
    private var response = WriteTxnMarkersResponse()
    private var remaining = 1
    private let completion: (WriteTxnMarkersResponse) -> Void
    /// Runs when all results are there. It cancels the timer of the request.
    var onCompletion: () -> Void = {}

    init(_ request: WriteTxnMarkersRequest, _ completion: @escaping (WriteTxnMarkersResponse) -> Void) {
        self.completion = completion
        response.markers = request.markers.map { .init(refusing: $0, .requestTimedOut) }
        remaining += request.markers.lazy.flatMap(\.topics).reduce(0) { $0 + $1.partitionIndexes.count }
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

package struct MarkerWriter {
    let context: LoopContext
    let groups: CoordinatorDriver<GroupCoordinator>

    private var loop: any EventLoop { context.loop }
    private var node: NodeContext { context.node }

    /// Writes markers to partitions that this node leads. Partitions that take too long have REQUEST_TIMED_OUT in the response.
    package func write(_ request: WriteTxnMarkersRequest, _ completion: @escaping (WriteTxnMarkersResponse) -> Void) {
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
        let replica: Partition
        do throws(PartitionError) {
            replica = try context.replica(partition.partition, of: context.view.topic(partition.topic))
        } catch {
            return completion(error.code)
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
        let time = node.wallClock
        groups.visit(
            partition,
            { owner, finish in
                // A coordinator has to read its log again after a rejected append, so the log is asked before.
                let verdict = try? owner.activeLog(partition).verdict(
                    on: RecordBatch(ending, at: time), from: .marker(version: ending.version))
                switch verdict {
                case .append:
                    let question = Question<GroupCoordinator>({ $0.endTransaction(ending, $1, $2) }) { outcome in
                        // Coordinators of transactions expect no error of groups.
                        if case .success = outcome { finish(.none) } else { finish(.notLeaderOrFollower) }
                    }
                    owner.ask(partition: partition, question)
                case .fencedCoordinator: finish(.transactionCoordinatorFenced)
                case nil: finish(.notLeaderOrFollower)
                default: finish(.invalidProducerEpoch)
                }
            }, then: completion)
    }
}
