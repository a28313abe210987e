// Admits batches that have delayed records. Those records are stored in a delay log before the rest of the batch is
// appended here, so the partition must decide beforehand whether it accepts the batch.

package import Basics
package import Environment
import Log
package import Records
import Synchronization

extension Partition {
    /// Finds out what an append of a producer's batch would lead to, and appends nothing. `completion` runs on any
    /// thread. It gets nil if the batch would be appended.
    package func dryRunAppend(
        _ batch: RecordBatch, acks: Int16, on loop: any EventLoop,
        completion: @escaping @Sendable (AppendResult?) -> Void
    ) {
        let now = loop.now
        let header = batch.header
        acquireLane { _ in
            // The result depends on the producer's earlier batches.
            if header.hasProducerId,
                self.state.withLock({ $0.queue.contains { $0.batch.header.producerId == header.producerId } })
            {
                return loop.post {
                    self.passLane(on: loop, appendsFirst: true)
                    self.dryRunAppend(batch, acks: acks, on: loop, completion: completion)
                }
            }
            let result = self.prediction(for: batch, acks: acks, at: now)
            self.releaseLane(on: loop)
            completion(result)
        }
    }

    private func prediction(for batch: RecordBatch, acks: Int16, at now: Instant) -> AppendResult? {
        let (leader, isLimited) = state.withLock { ($0.leader, $0.limitsAppends) }
        guard let leader else { return .rejected(.notLeader) }
        guard acks != -1 || leader.hasEnoughInSync else { return .rejected(.notEnoughReplicas) }
        let verdict = log.verdict(on: batch, from: .producer())
        if verdict == .outOfOrder { return outOfOrderResult(for: batch.header, at: now) }
        guard verdict == .append else { return AppendResult(verdict, at: .none, start: log.startOffset) }
        guard directory.reserveSpace(batch.header.byteCount) else {
            return .rejected(.storage(.file(FileError(.noSpace, operation: "append", path: directory.path))))
        }
        directory.returnSpace(batch.header.byteCount)
        if isLimited, !BacklogGate(self, epoch: leader.epoch, at: now).hasCapacity(for: batch.header) {
            return .rejected(.queueIsFull)
        }
        awaitedRetries.record(batch.header, isRefused: false, at: now)
        return nil
    }

    /// Records that a batch has failed whose delayed records may be stored, by this or an earlier attempt. Until it is
    /// retried, later batches get a retriable error. OUT_OF_ORDER_SEQUENCE_NUMBER would make the producer raise its
    /// epoch and renumber the failed batch, and the delay log could not recognize the duplicate.
    package func awaitRetry(of header: BatchHeader, at now: Instant) {
        if !awaitedRetries.isOvertaken(by: header, at: now) { awaitedRetries.record(header, isRefused: true, at: now) }
    }

    @inline(never)
    func outOfOrderResult(for header: BatchHeader, at now: Instant) -> AppendResult {
        .rejected(awaitedRetries.isOvertaken(by: header, at: now) ? .earlierBatchFailed : .outOfOrderSequence)
    }
}
