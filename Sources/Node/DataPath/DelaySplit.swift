// Extracts from a validated batch the records whose headers request delayed delivery. `DelayedAppend` runs this on the
// thread pool and stores them in delay logs, which are internal partitions grouped by due day (UTC). The rest of the
// batch keeps offset gaps, as after compaction, so the producer's offsets and sequence numbers stay valid.

import Basics
import Bytes
package import Configuration
import Environment
import MetadataService
package import Records
package import ReplicaManagement

/// Thread-safe.
package struct DelaySplit: Sendable {
    private let batch: RecordBatch
    private let configuration: TopicConfiguration
    private let now: Timestamp
    /// The current time, ignoring wall-clock jumps.
    private let guardedNow: Timestamp
    /// In milliseconds.
    private let maxDelay: Int64
    private let memory: MemoryBudget

    package struct Parts: Sendable {
        var rest: RecordBatch
        /// One uncompressed batch per due day. The record timestamps are the due times.
        package let delayed: [RecordBatch]
        let sentAt: Timestamp
        package let reservation: MemoryGrant

        /// `view` must contain the target.
        package func batches(for target: DelayTarget, in view: ClusterView) -> [DelayedBatch] {
            delayed.map { DelayedBatch($0, for: target, metadataOffset: view.endOffset, sentAt: sentAt) }
        }
    }

    package init(_ batch: RecordBatch, configuration: TopicConfiguration, context: LoopContext) {
        self.batch = batch
        self.configuration = configuration
        now = context.node.wallClock
        guardedNow = context.replicas.local.maintenance.time()
        maxDelay = Int64(context.node.configuration[BrokerKeys.delayMaxMs])
        memory = context.node.memory
    }

    private final class DayBatchBuilder {
        var builder: RecordBatchBuilder

        init(capacity: Int) { builder = RecordBatchBuilder(capacity: capacity) }

        func finish(like header: BatchHeader) -> RecordBatch {
            var builder = exchange(&builder, with: RecordBatchBuilder(capacity: 0))
            builder.producerId = header.producerId
            builder.producerEpoch = header.producerEpoch
            builder.baseSequence = header.baseSequence
            return builder.finishUncompressed()
        }
    }

    /// Splits the batch. One invalid delay fails the whole batch. Succeeds with nil if the memory budget for delayed
    /// records is currently exhausted. The `selectRecords` closure returns true for the records that stay in the batch.
    @Sendable package func run() -> Result<Parts?, InvalidBatchError> {
        var days: [DueDay: DayBatchBuilder] = [:]
        var byteCount = 0
        var faults: [InvalidBatchError.Fault] = []
        var isTooLarge = false
        var hasCapacity = true
        let reservation = MemoryGrant(memory, use: .delayedWrites)
        do throws(RecordError) {
            let selection = try batch.selectRecords { record, sent in
                do throws(InvalidBatchError) {
                    guard let due = try dueTime(of: record, sent: sent) else { return true }
                    let headers = RecordDelay.deliveryHeaders(of: record, sent: sent)
                    let size = RecordBatchBuilder.maxSize(key: record.key, value: record.value, headers: headers)
                    byteCount += size
                    isTooLarge = isTooLarge || byteCount > maxTotalBytes || size + BatchHeader.size > maxSize
                    hasCapacity = hasCapacity && !isTooLarge && grow(reservation, by: size)
                    guard hasCapacity, faults.isEmpty else { return false }
                    let day = days[DueDay(of: due)] ?? DayBatchBuilder(capacity: size)
                    days[DueDay(of: due)] = day
                    day.builder.append(timestamp: due, key: record.key, value: record.value, headers: headers)
                } catch {
                    let fault = InvalidBatchError.Fault(index: record.offsetDelta, message: error.message ?? "")
                    if faults.count < RecordBatch.maxReportedInvalidRecords { faults.append(fault) }
                }
                return false
            }
            guard faults.isEmpty else {
                return .failure(InvalidBatchError(kind: .invalid, message: faults[0].message, faults: faults))
            }
            guard !isTooLarge else { return .failure(tooLargeError) }
            guard hasCapacity else { return .success(nil) }
            let delayed = days.sorted { $0.key < $1.key }.map { $0.value.finish(like: batch.header) }
            let rest = selection.keepsAll ? batch : try batch.filtered(to: selection)
            return .success(
                Parts(rest: rest, delayed: delayed, sentAt: batch.header.baseTimestamp, reservation: reservation))
        } catch {
            return .failure(InvalidBatchError(kind: .codec, message: "\(error)"))
        }
    }

    /// A batch that is alone may exceed the budget, so that any valid batch can be stored.
    private func grow(_ reservation: MemoryGrant, by bytes: Int) -> Bool {
        if reservation.tryGrow(by: bytes) { return true }
        let isAlone = memory.usedBytes(of: .delayedWrites) == reservation.byteCount
        // Give way immediately, so that two large batches do not both fail.
        reservation.resize(to: isAlone ? reservation.byteCount + bytes : 0)
        return isAlone
    }

    /// Lower on a small node, where a highly compressed batch could otherwise exhaust the memory.
    private var maxTotalBytes: Int {
        min(DelayedBatch.maxBytes, max(DelayedBatch.maxBytes / 4, maxSize, memory.limit / 4))
    }

    private var maxSize: Int { min(configuration.maxMessageBytes, configuration.segmentBytes) }

    private var tooLargeError: InvalidBatchError {
        InvalidBatchError(
            kind: .tooLarge,
            message:
                """
                Delayed records are stored uncompressed. Each must fit within max.message.bytes (\(maxSize)), and \
                the delayed records in a batch must not exceed \(maxTotalBytes) bytes in total.
                """)
    }

    /// Returns the record's due time, or nil if it requests no delay or is overdue by at least `DueDay.maxOverdueMs`.
    /// Throws if the delay is malformed or not allowed.
    private func dueTime(of record: Record, sent: Timestamp) throws(InvalidBatchError) -> Timestamp? {
        func invalid(_ message: String) -> InvalidBatchError { InvalidBatchError(kind: .invalid, message: message) }
        let requested: Timestamp?
        do {
            requested = try RecordDelay.dueTime(of: record, sent: sent, now: now)
        } catch {
            throw invalid(error.description)
        }
        guard let requested, requested.milliseconds > max(0, guardedNow.milliseconds - DueDay.maxOverdueMs) else {
            return nil
        }
        guard !batch.header.isTransactional else {
            throw invalid(
                "Transactional records cannot be delayed. Use a producer without a transactional ID.")
        }
        guard !configuration.isCompacted else {
            throw invalid(
                """
                Compacted topics do not accept delayed records, because an old value could replace a newer one. \
                Use another topic.
                """
            )
        }
        guard requested.milliseconds - now.milliseconds <= maxDelay else {
            throw invalid(
                """
                The requested delivery time, \(TimeExpression.text(requested)), exceeds the maximum delay of \
                \(TimeExpression.text(.milliseconds(maxDelay))) (broker setting martlet.delay.max.ms).
                """)
        }
        return requested
    }
}
