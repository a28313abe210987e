// Handles a produced batch that contains delayed records: splits them off and commits them to their delay logs, the
// internal partitions that hold them until they are due. `AppendOperation` appends the rest of the batch only
// afterward, so a retry that is reported as a duplicate has lost nothing. The client's later batches wait meanwhile.
//
// Owner: the event loop of the client's connection.

import Basics
import Bytes
import ClusterImage
import Configuration
import Environment
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement
import Synchronization

struct DelayedAppend {
    enum Outcome {
        /// Append the rest of the batch to the partition.
        case append(RecordBatch, hasStoredRecords: Bool)
        case failed(AppendFailure)
    }

    let context: LoopContext
    let caller: any Caller
    let replica: Partition
    let acks: Int16
    let timeoutMs: Int32
    let completion: (Outcome) -> Void

    /// Splits the batch on the thread pool. A nil result means that the memory budget for delayed records is exhausted.
    func start(_ batch: RecordBatch, configuration: TopicConfiguration) {
        let split = DelaySplit(batch, configuration: configuration, context: context)
        caller.runOnPoolInOrder(split.run) { result in
            switch result {
            case .failure(let error): completion(.failed(AppendFailure(error, replica: replica)))
            case .success(nil): requestRetry(of: batch.header)
            case .success(var parts?) where parts.delayed.isEmpty:
                parts.rest.hasDelay = false
                completion(.append(parts.rest, hasStoredRecords: false))
            case .success(let parts?): dryRun(parts)
            }
        }
    }

    /// Dry-runs the append, so that a rejected or duplicate batch schedules no delayed records. A nil result means that
    /// the batch would be accepted.
    ///
    /// Delayed delivery needs support on all nodes. The batch is rejected if a node is known to lack it, and must be
    /// retried while that is unknown.
    private func dryRun(_ parts: DelaySplit.Parts) {
        if let gap = context.node.blockedFeatures[.delaysAndIds] {
            guard gap.isConfirmed else { return requestRetry(of: parts.rest.header) }
            let error = InvalidBatchError(
                kind: .invalid, message: "Delayed delivery is unavailable until \(gap.enablingCondition).")
            return completion(.failed(AppendFailure(error, replica: replica)))
        }
        let resume = Confined(
            { (result: AppendResult?) in
                switch result {
                case nil: storeDelayedRecords(parts)
                case .rejected(let error):
                    if error != .outOfOrderSequence { replica.awaitRetry(of: parts.rest.header, at: context.loop.now) }
                    completion(.failed(.log(error)))
                case .appended, .duplicate: completion(.append(parts.rest, hasStoredRecords: false))
                }
                caller.resumeConnection()
            }, to: context.loop)
        caller.pauseConnection()
        replica.dryRunAppend(parts.rest, acks: acks, on: context.loop) { result in
            resume.confinement.post { resume.value(result) }
        }
    }

    private func storeDelayedRecords(_ parts: DelaySplit.Parts) {
        let target = DelayTarget(replica.topicId, partition: replica.id.partition)
        let timeout = Duration.milliseconds(min(max(timeoutMs, 1000), 30_000))
        if parts.rest.header.recordCount == 0 { replica.hasEmptyBatches.store(true, ordering: .relaxed) }
        caller.pauseConnection()
        caller.startRemoteTime()
        context.storeDelayed(parts.batches(for: target, in: context.view), timeout) { result in
            parts.reservation.resize(to: 0)
            switch result {
            case .stored: completion(.append(parts.rest, hasStoredRecords: true))
            case .failed: requestRetry(of: parts.rest.header)
            case .refused(let reason):
                completion(.failed(AppendFailure(InvalidBatchError(kind: .invalid, message: reason), replica: replica)))
            }
            caller.resumeConnection()
        }
    }

    /// Fails the batch with a retriable error, and keeps the producer's later batches from overtaking the retry. After
    /// an idempotent producer's first batch, the connection deliberately stays paused and must be closed; see
    /// `AppendFailure.notDelayed`.
    private func requestRetry(of header: BatchHeader) {
        replica.awaitRetry(of: header, at: context.loop.now)
        let wasFirst = header.hasProducerId && header.baseSequence == 0
        if wasFirst { caller.pauseConnection() }
        completion(.failed(.notDelayed(wasFirst: wasFirst)))
    }
}
