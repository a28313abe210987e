// Takes the delayed records out of a validated batch. That batch is appended without them, as compaction would leave it, so that all offsets
// and sequence numbers which its producer computes stay right.

import Basics
import Bytes
import Configuration
import Records

/// Any thread may call.
struct DelaySplit: Sendable {
    let batch: RecordBatch
    let configuration: TopicConfiguration
    let now: Timestamp
    /// The time without a jump of the wall clock.
    let guardedNow: Timestamp
    /// In milliseconds.
    let delayMax: Int64
    let memory: ParcelMemory

    struct Parts: Sendable {
        var rest: RecordBatch
        /// One for each day.
        var delayed: [RecordBatch]
        var sentAt: Timestamp
        var share: ParcelShare
    }

    private final class Day {
        var builder = RecordBatchBuilder()

        func finish(like header: BatchHeader) -> RecordBatch {
            var builder = exchange(&builder, with: RecordBatchBuilder(capacity: 0))
            (builder.producerId, builder.producerEpoch) = (header.producerId, header.producerEpoch)
            builder.baseSequence = header.baseSequence
            return builder.finishPlain()
        }
    }

    /// The parts are nil if there is no memory for them now.
    @Sendable func run() -> Result<Parts?, InvalidBatchError> {
        var (days, byteCount, faults) = ([DueDay: Day](), 0, [InvalidBatchError.Fault]())
        var (isTooLarge, hasRoom) = (false, true)
        let share = ParcelShare(memory)
        do throws(RecordError) {
            let selection = try batch.selectRecords { record, sent in
                do throws(InvalidBatchError) {
                    guard let due = try due(of: record, sent: sent) else { return true }
                    let headers = RecordDelay.laterHeaders(of: record, sent: sent)
                    let size = RecordBatchBuilder.sizeMax(key: record.key, value: record.value, headers: headers)
                    byteCount += size
                    isTooLarge = isTooLarge || byteCount > Parcel.bytesMax || size + BatchHeader.size > sizeMax
                    hasRoom = hasRoom && !isTooLarge && share.grow(by: size)
                    guard hasRoom, faults.isEmpty else { return false }
                    let day = days[DueDay(of: due)] ?? Day()
                    days[DueDay(of: due)] = day
                    day.builder.append(timestamp: due, key: record.key, value: record.value, headers: headers)
                } catch {
                    let fault = InvalidBatchError.Fault(index: record.offsetDelta, message: error.message ?? "")
                    if faults.count < RecordBatch.faultsMax { faults.append(fault) }
                }
                return false
            }
            guard faults.isEmpty else {
                return .failure(InvalidBatchError(kind: .invalid, message: faults[0].message, faults: faults))
            }
            guard !isTooLarge else { return .failure(tooLarge) }
            guard hasRoom else { return .success(nil) }
            let delayed = days.sorted { $0.key < $1.key }.map { $0.value.finish(like: batch.header) }
            let rest = selection.isWhole ? batch : try batch.reduced(to: selection)
            return .success(Parts(rest: rest, delayed: delayed, sentAt: batch.header.baseTimestamp, share: share))
        } catch {
            return .failure(InvalidBatchError(kind: .codec, message: "\(error)"))
        }
    }

    private var sizeMax: Int { min(configuration.messageBytesMax, configuration.segmentBytes) }

    private var tooLarge: InvalidBatchError {
        InvalidBatchError(
            kind: .tooLarge,
            message:
                "Delayed records wait without compression: so each must fit into max.message.bytes, \(sizeMax), and those of a batch"
                + " into \(Parcel.bytesMax) bytes.")
    }

    /// Nil for a record that stays in its batch.
    private func due(of record: Record, sent: Timestamp) throws(InvalidBatchError) -> Timestamp? {
        func invalid(_ message: String) -> InvalidBatchError { InvalidBatchError(kind: .invalid, message: message) }
        let asked: Timestamp?
        do {
            asked = try RecordDelay.due(of: record, sent: sent, now: now)
        } catch {
            throw invalid(error.description)
        }
        guard let asked, asked.milliseconds > max(0, guardedNow.milliseconds - DueDay.overdueMax) else { return nil }
        guard !batch.header.isTransactional else {
            throw invalid("A record of a transaction cannot be delayed: send it with a producer that has no transactional id.")
        }
        guard !configuration.isCompacted else {
            throw invalid("A compacted topic takes no delayed records: an old value would replace a newer one. Use another topic.")
        }
        guard asked.milliseconds - now.milliseconds <= delayMax else {
            throw invalid(
                "The record asks to wait until \(TimeExpression.text(asked)), and may wait for"
                    + " \(TimeExpression.text(.milliseconds(delayMax))) (martlet.delay.max.ms of the brokers).")
        }
        return asked
    }
}
