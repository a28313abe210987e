// The plan of one append: the batches with their offsets, their positions in the files, and the changes of state.
//
// `PartitionLog.plan` makes it without I/O, `write` writes its batches, `publish` shows them to readers. `rollBack` undoes it after a
// failed write.

package import Basics
import Records

extension PartitionLog {
    /// The result for one batch of a request.
    package struct Outcome: Hashable, Sendable {
        package var verdict: ProducerStates.Verdict
        /// The offset of the batch's first record, or of the earlier batch that it repeats.
        package var baseOffset: Offset
    }

    /// A batch with its offset assigned, and where it will be written.
    struct Entry: Sendable {
        var batch: RecordBatch
        var admission: LogTail.Admission
    }

    /// The batches that will be written, and what changes with them.
    package struct AppendPlan: Sendable {
        private(set) var entries: [Entry] = []
        /// The size of all batches.
        package private(set) var byteCount = 0
        /// One for each batch of the request, in order. Empty while `entries` has all batches.
        private var outcomes: [Outcome] = []
        package let firstOffset: Offset
        /// The size of the active segment before.
        let firstPosition: Int
        let now: Instant
        private(set) var after: LogTail
        /// The segments that `write` has begun.
        var segments: [Segment] = []
        /// The tail of each segment that ends, and the producers there.
        private(set) var sealed: [(tail: LogTail, producers: ProducerStates)] = []
        /// Transactions that the batch with this index aborts.
        private(set) var aborted: [Int: AbortedTransaction] = [:]
        private(set) var touchesTransactions = false
        private(set) var replacedProducers: [(id: Int64, state: ProducerStates.Producer?)] = []
        /// The base offset of the first batch that does not continue the log: `write` refuses the plan.
        private(set) var misplaced: Offset?

        /// A plan for `count` batches.
        init(for count: Int, behind tail: LogTail, at now: Instant) {
            (firstOffset, firstPosition) = (tail.endOffset, tail.segmentSize)
            self.now = now
            after = tail
            entries.reserveCapacity(count)
        }

        /// Whether a segment ends with this plan.
        package var rolls: Bool { !sealed.isEmpty }
        /// Whether some batches of the request will not be written.
        package var leavesOut: Bool { !outcomes.isEmpty }
        package var endOffset: Offset { after.endOffset }

        /// The result for the batch of the request with this index.
        package func outcome(_ index: Int) -> Outcome {
            leavesOut ? outcomes[index] : Outcome(verdict: .append, baseOffset: entries[index].batch.header.baseOffset)
        }

        mutating func leaveOut(_ left: Outcome) {
            if !leavesOut { outcomes = entries.indices.map(outcome) }
            outcomes.append(left)
        }

        mutating func add(
            _ batch: RecordBatch, _ configuration: LogConfiguration, _ producers: inout ProducerStates
        ) {
            guard after.isContinued(by: batch.header) else {
                misplaced = misplaced ?? batch.header.baseOffset
                return leaveOut(Outcome(verdict: .outOfOrder, baseOffset: .none))
            }
            let tail = after
            let admission = after.advance(batch.header, configuration, at: now)
            if admission.rolls { sealed.append((tail, producers)) }
            if let entry = add(batch, &producers) { aborted[entries.count] = entry }
            entries.append(Entry(batch: batch, admission: admission))
            byteCount += batch.header.byteCount
            if leavesOut { outcomes.append(Outcome(verdict: .append, baseOffset: batch.header.baseOffset)) }
        }

        private mutating func add(_ batch: RecordBatch, _ producers: inout ProducerStates) -> AbortedTransaction? {
            guard batch.header.hasProducerId else { return nil }
            let id = batch.header.producerId
            replacedProducers.append((id, producers.producers[id]))
            touchesTransactions = touchesTransactions || batch.header.isTransactional
            return producers.record(batch)
        }
    }
}
