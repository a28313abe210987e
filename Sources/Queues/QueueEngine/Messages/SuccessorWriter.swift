// One attempt to store the next occurrences of the recurring jobs in a release. The release is retried until they are
// stored, also by a new leader, so no job ends early.
//
// No job is stored twice either, because every attempt offers the same batches to the same delay logs, which deduplicate
// them. The batches are grouped by `Occurrence.earliestDue`, which depends on no clock, and take their producer ID and
// sequence numbers from the release. A batch moves on to the next day only if a log that has closed does not have it.
//
// After downtime, an occurrence can be due later than its batch's day. Its record then has the header `amqp-forward`, with
// the due time in decimal, and its release only stores it again.
//
// If the controller refuses a day's topic, its batch is diverted to the end of the current day, with the same header. The
// release records that decision before the batch is stored, because the topic may be available by the next attempt.
//
// Owner: the engine's event loop.

import AmqpEncoding
import Basics
import Bytes
import DataPath
import DelayedDelivery
import Records

final class SuccessorWriter {
    enum Outcome: Equatable {
        case stored
        case incomplete
        /// The next attempt can continue once the release has recorded this `SuccessorMark`.
        case diverted(mark: Uuid)
    }

    static let forwardHeader = "amqp-forward"
    private static let recordsPerStep = 100

    private struct Group {
        let day: DueDay
        let sequence: Int32
        var successors: [(occurrence: Occurrence, routingHeader: ByteSlice)] = []
    }

    private let engine: LoopEngine
    private let release: ExchangeRelease
    private let progress: DelayedFanout.Progress
    private let now: Timestamp
    private let completion: (Outcome) -> Void
    private var reader: RecordReader?
    /// In the order of their sequence numbers, in which a delay log must receive them.
    private var groups: [Group] = []

    /// `release` must be validated.
    static func store(
        for release: ExchangeRelease, of exchange: Exchange, progress: DelayedFanout.Progress, engine: LoopEngine,
        completion: @escaping (Outcome) -> Void
    ) {
        guard exchange.isScheduler, !progress.servedDurableQueues.contains(SuccessorMark.all) else {
            return completion(.stored)
        }
        let writer = SuccessorWriter(release, progress: progress, engine: engine, completion: completion)
        engine.delays.steps.add(writer.readRecords)
    }

    private init(
        _ release: ExchangeRelease, progress: DelayedFanout.Progress, engine: LoopEngine,
        completion: @escaping (Outcome) -> Void
    ) {
        self.release = release
        self.progress = progress
        self.engine = engine
        self.completion = completion
        now = engine.delays.time(forExchange: release.exchangeId)
        reader = try? RecordReader(release.batch, maxDecompressedBytes: .max)
    }

    private func readRecords() {
        for _ in 0..<SuccessorWriter.recordsPerStep {
            guard let record = try? reader?.next() else { return storeNextGroup() }
            guard let occurrence = successor(of: record) else { continue }
            let day = DueDay(of: occurrence.earliestDue)
            let index = groups.firstIndex { $0.day == day } ?? groups.count
            if index == groups.count {
                let sequence = BatchHeader.sequence(release.batch.header.baseSequence, advancedBy: record.offsetDelta)
                groups.append(Group(day: day, sequence: sequence))
            }
            groups[index].successors.append((occurrence, record.header(DelayedMessages.headerName) ?? .empty))
        }
        engine.delays.steps.add(readRecords)
    }

    private func successor(of record: Record) -> Occurrence? {
        let message = Message.of(record, in: "")
        guard let time = record.forwardedDueTime else {
            return engine.conventions.occurrence(after: message, now: now)
        }
        return Occurrence(message, due: Timestamp(milliseconds: time), earliestDue: Timestamp(milliseconds: time))
    }

    private func storeNextGroup() {
        groups.removeAll { progress.servedDurableQueues.contains(SuccessorMark.day($0.day)) }
        if let group = groups.first { return store(group, from: interimDay(for: group) ?? group.day) }
        progress.servedDurableQueues.insert(SuccessorMark.all)
        completion(.stored)
    }

    private func interimDay(for group: Group) -> DueDay? {
        SuccessorMark.interimDay(for: group.day, among: release.servedQueues)
    }

    private func store(_ group: Group, from firstDay: DueDay) {
        var day = firstDay
        while engine.delays.isDeleted(day) { day = DueDay(of: day.end) }
        engine.delays.store(successors: batch(of: group, for: day)) { [self, day] reply in
            switch reply {
            case .stored:
                progress.servedDurableQueues.insert(SuccessorMark.day(group.day))
                storeNextGroup()
            case .logClosed: store(group, from: DueDay(of: day.end))
            case .topicRefused where interimDay(for: group) == nil && DueDay(of: now) < group.day:
                completion(.diverted(mark: SuccessorMark.diversion(of: group.day, to: DueDay(of: now))))
            case .topicRefused, .retry: completion(.incomplete)
            }
        }
    }

    private func batch(of group: Group, for day: DueDay) -> DelayedBatch {
        var builder = RecordBatchBuilder(
            capacity: group.successors.reduce(0) { $0 + $1.occurrence.message.memoryBytes })
        builder.producerId = release.batch.header.producerId
        builder.producerEpoch = 0
        builder.baseSequence = group.sequence
        for (occurrence, routingHeader) in group.successors {
            var headers = [RecordHeader(key: DelayedMessages.headerName, value: routingHeader)]
            var due = occurrence.due
            if due >= day.end {
                headers.append(
                    RecordHeader(key: SuccessorWriter.forwardHeader, value: ByteSlice("\(due.milliseconds)".utf8)))
                due = min(occurrence.earliestDue, day.lastMillisecond)
            }
            Message.append([occurrence.message], to: &builder, at: max(due, day.start), adding: headers)
        }
        return DelayedBatch(
            builder.finishUncompressed(), for: DelayTarget(exchange: release.exchangeId),
            metadataOffset: release.metadataOffset, sentAt: now)
    }
}

extension Record {
    /// For a job whose record is due before its next delivery, the time of that delivery in milliseconds.
    var forwardedDueTime: Int64? { header(SuccessorWriter.forwardHeader).flatMap { Int64($0.string) } }
}

extension DueDay {
    /// When the records of diverted jobs are due.
    var lastMillisecond: Timestamp { Timestamp(milliseconds: end.milliseconds - 1) }
}
