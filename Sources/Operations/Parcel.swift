// Delayed records on their way to a waiting log, and how they leave the batch in which they came. That batch is appended without them, as
// compaction would leave it, so that all offsets and sequence numbers which its producer computes stay right.

package import Basics
import Bytes
import Configuration
package import Records
import Synchronization

/// Where delayed records go when they are due.
package struct DelayTarget: Hashable, Comparable, Sendable {
    package let id: Uuid
    /// Of the topic `id`; negative if that is the id of an exchange of AMQP.
    package let partition: Int32

    package init(_ id: Uuid, partition: Int32) { (self.id, self.partition) = (id, partition) }
    package init(exchange id: Uuid) { self.init(id, partition: -1) }

    package var isExchange: Bool { partition < 0 }

    package static func < (left: DelayTarget, right: DelayTarget) -> Bool {
        (left.id, left.partition) < (right.id, right.partition)
    }
}

/// A day of UTC. The records that are due on it have one topic.
package struct DueDay: Hashable, Comparable, Sendable {
    private static let length: Int64 = 86_400_000
    /// A record that is due for so many milliseconds when it comes does not wait. One that is due for less may be in a waiting log already,
    /// from an earlier attempt of its producer.
    package static let overdueMax: Int64 = 3_600_000

    package let start: Timestamp

    package init(of time: Timestamp) { start = Timestamp(milliseconds: max(0, time.milliseconds) / DueDay.length * DueDay.length) }

    package var end: Timestamp { Timestamp(milliseconds: start.milliseconds + DueDay.length) }
    /// Such as 2026-11-21.
    package var text: String { String(TimeExpression.text(start).prefix(10)) }
    package var topic: String { TopicName.delayedPrefix + text }

    package static func < (left: DueDay, right: DueDay) -> Bool { left.start < right.start }
}

/// Records of one sender for one target, which are due on the same day.
package struct Parcel: Sendable {
    /// Without compression.
    package static let bytesMax = 64 << 20

    package let target: DelayTarget
    /// The metadata have the target below this offset.
    package let knownAt: Offset
    /// The clock of the sender.
    package let sentAt: Timestamp
    /// Their timestamps say when they are due. The producer id, epoch and sequence of the batch name the parcel: a waiting log takes it once.
    package let records: RecordBatch

    package init(_ records: RecordBatch, for target: DelayTarget, knownAt: Offset, sentAt: Timestamp) {
        (self.records, self.target, self.knownAt, self.sentAt) = (records, target, knownAt, sentAt)
    }

    package var day: DueDay { DueDay(of: records.header.baseTimestamp) }
}

/// Bounds the delayed records that one loop has in memory until their waiting logs have them: they are without compression.
final class ParcelMemory: Sendable {
    private static let bytesMax = 2 * Parcel.bytesMax

    private let used = Atomic(0)

    /// The bytes count until `release`, also if there is no room.
    func take(_ count: Int) -> Bool { used.add(count, ordering: .relaxed).newValue <= ParcelMemory.bytesMax }
    func release(_ count: Int) { used.subtract(count, ordering: .relaxed) }
}

/// The share that the parcels of one batch have of it, for as long as somebody has them.
final class ParcelShare: Sendable {
    private let memory: ParcelMemory
    private let taken = Atomic(0)

    init(_ memory: ParcelMemory) { self.memory = memory }
    deinit { memory.release(taken.load(ordering: .relaxed)) }

    func grow(by count: Int) -> Bool {
        taken.add(count, ordering: .relaxed)
        return memory.take(count)
    }
}

/// Takes the delayed records out of a validated batch. Any thread may call.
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
