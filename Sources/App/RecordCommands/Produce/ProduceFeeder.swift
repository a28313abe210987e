// Passes blocks of records from the main thread to the producer on the event loop, and counts the results.
//
// Memory is bounded: at most `maxBlocks` blocks are queued, and the loop forwards one only when the producer has buffer
// capacity. A signal stops reading but not sending, so records already read are stored and the summary shows where to
// resume.

import Basics
import Bytes
import ClientCore
import CommandKit
import Environment
import Reactor
import Records
import Synchronization

/// The results of a run.
struct ProduceSummary: Sendable {
    /// The number of records that were read.
    var read = 0
    /// The tag of the last line or file that was read.
    var lastTag = 0
    var failed = 0
    /// The error and the tag of the first record that was not stored.
    var error: ClientError?
    var firstFailed: Int?

    var stored: Int { read - failed }
}

/// Passes blocks of records to a producer and waits for the results.
final class ProduceFeeder: Sendable {
    private struct State {
        var blocks = 0
        /// A signal has arrived: no more records are accepted.
        var isStopped = false
        var isFinishing = false
        var summary = ProduceSummary()
        /// The number of records up to the last commit, and the tag of the last one. Nil without transactions.
        var committed: (read: Int, tag: Int)?
        /// Records after which a transaction is committed; nil for one transaction.
        var commitEvery: Int?
    }

    private static let maxBlocks = 4
    private let session: Session
    private let topic: String
    private let point = ConditionLock()
    private let state = Mutex(State())
    private let report: RecordFormat?
    private let target: Confined<Producer>

    init(_ session: Session, topic: String, settings: ProducerSettings, report: RecordFormat?) {
        self.session = session
        self.topic = topic
        self.report = report
        target = session.make { Producer($0, settings: settings) }
        session.loop.post { [self] in target.value.onFailure = { self.record($0) } }
    }

    var hasFailed: Bool { state.withLock { $0.summary.error != nil } }

    // MARK: Main thread

    /// Submits the input's records up to `tag`, blocking while the queue is full. Never returns after a signal; the
    /// signal handler exits the process.
    func feed(_ records: [ProducerRecord], through tag: Int) {
        var rest = records[...]
        while let transactionCapacity, transactionCapacity > 0, rest.count > transactionCapacity {
            let part = rest.prefix(transactionCapacity)
            feedPart(Array(part), through: part.last?.tag ?? tag)
            rest = rest.dropFirst(transactionCapacity)
        }
        feedPart(Array(rest), through: tag)
    }

    /// The number of records that the open transaction may still get. Nil if it has no limit.
    private var transactionCapacity: Int? {
        state.withLock { state in
            state.committed.flatMap { committed in state.commitEvery.map { $0 - (state.summary.read - committed.read) }
            }
        }
    }

    /// Passes on records that belong to one transaction.
    private func feedPart(_ records: [ProducerRecord], through tag: Int) {
        point.locked {
            while state.withLock({ $0.isStopped || ($0.blocks >= Self.maxBlocks && $0.summary.error == nil) }) {
                point.wait()
            }
            state.withLock {
                $0.blocks += records.isEmpty ? 0 : 1
                $0.summary.read += records.count
                $0.summary.lastTag = tag
            }
        }
        if !records.isEmpty { session.loop.post { [self] in send(records) } }
        let isDue = state.withLock { state in
            state.committed.map { state.summary.read - $0.read >= state.commitEvery ?? .max } ?? false
        }
        if isDue { endTransaction(isCommitted: true) }
    }

    /// Waits until the signals that arrived before this call are handled.
    func awaitPendingSignals() {
        // Two round trips: the first may run before the event loop polls for signals.
        for _ in 0..<2 { session.loop.wait { done in done(()) } }
    }

    /// Waits until each record has its result. `isInputComplete` is false if the input was not read to its end: then
    /// the open transaction is aborted.
    func finish(isInputComplete: Bool = true) -> ProduceSummary {
        point.locked {
            while state.withLock({ $0.isStopped }) { point.wait() }
            state.withLock { $0.isFinishing = true }
        }
        awaitResults()
        if state.withLock({ $0.committed != nil }) { endTransaction(isCommitted: isInputComplete) }
        return state.withLock { $0.summary }
    }

    private func awaitResults() { session.loop.wait { [self] done in flush { done(()) } } }

    // MARK: Loop

    /// Accepts no more records, and calls `completion` when each accepted one has its result. Returns false if the
    /// feeder already stops or finishes.
    func stop(_ completion: @escaping @Sendable (ProduceSummary) -> Void) -> Bool {
        let isFirst = state.withLock { state in
            guard !state.isStopped, !state.isFinishing else { return false }
            state.isStopped = true
            return true
        }
        guard isFirst else { return false }
        flush { [self] in
            guard state.withLock({ $0.committed != nil }) else { return completion(state.withLock { $0.summary }) }
            target.value.abortTransaction(deadline: session.loop.now + session.timeout) { _ in
                self.recordAbort(nil)
                completion(self.state.withLock { $0.summary })
            }
        }
        return true
    }

    /// Passes a block to the producer once it has buffer capacity.
    private func send(_ records: [ProducerRecord]) {
        let producer = target.value
        guard !producer.isFull else { return producer.whenCapacityAvailable { self.send(records) } }
        if let report {
            for record in records {
                producer.send(record, to: topic) { [self] result in
                    switch result {
                    case .success(let delivery): try? StandardStream.output.write(report.text(of: delivery))
                    case .failure(let error):
                        let partition = TopicPartition(topic, record.partition ?? -1)
                        self.record(FailedRecords(partition: partition, error: error, count: 1, firstTag: record.tag))
                    }
                }
            }
        } else {
            producer.send(records, to: topic)
        }
        point.locked {
            state.withLock { $0.blocks -= 1 }
            point.wakeAll()
        }
    }

    private func record(_ failure: FailedRecords) {
        point.locked {
            state.withLock { state in
                state.summary.failed += failure.count
                if state.summary.error == nil || failure.firstTag ?? .max < state.summary.firstFailed ?? .max {
                    state.summary.error = failure.error
                    state.summary.firstFailed = failure.firstTag
                }
            }
            point.wakeAll()
        }
    }

    private func flush(_ completion: @escaping @Sendable () -> Void) {
        guard state.withLock({ $0.blocks == 0 }) else {
            return target.value.whenCapacityAvailable { self.session.loop.post { self.flush(completion) } }
        }
        target.value.flush(completion)
    }
}

// MARK: Transactions

extension ProduceFeeder {
    /// Fences earlier producers with the transactional id, and waits until their open transaction is aborted.
    func beginTransactions(commitEvery: Int?) throws {
        let target = target
        try session.admin { target.value.beginTransactions(deadline: $0.deadline, completion: $1) }
        state.withLock {
            $0.committed = (0, 0)
            $0.commitEvery = commitEvery
        }
    }

    /// Commits the open transaction. Aborts it if `isCommitted` is false, if a record has failed, or if the commit
    /// fails. Main thread.
    private func endTransaction(isCommitted: Bool) {
        let target = target
        awaitResults()
        let commits = isCommitted && state.withLock { $0.summary.error == nil }
        var failure: ClientError?
        if commits {
            let result = session.result { target.value.commitTransaction(deadline: $0.deadline, completion: $1) }
            guard case .failure(let error) = result else {
                return state.withLock { $0.committed = ($0.summary.read, $0.summary.lastTag) }
            }
            failure = error
        }
        _ = session.result { target.value.abortTransaction(deadline: $0.deadline, completion: $1) }
        recordAbort(failure)
    }

    /// Counts all records since the last commit as failed.
    private func recordAbort(_ error: ClientError?) {
        state.withLock { state in
            guard let committed = state.committed, state.summary.read > committed.read else { return }
            state.summary.failed = state.summary.read - committed.read
            state.summary.firstFailed = committed.tag + 1
            state.summary.error = state.summary.error ?? error
        }
    }
}

extension RecordFormat {
    /// Formats the position of a stored record. Parts that a `Delivery` does not have are left out.
    fileprivate func text(of delivery: Delivery) -> ByteSlice {
        var text: [UInt8] = []
        for part in parts {
            switch part {
            case .literal(let bytes): text += bytes.array
            case .topic: text += delivery.topic.utf8
            case .partition: text += "\(delivery.partition)".utf8
            case .offset: text += "\(delivery.offset)".utf8
            case .timestamp: text += "\(delivery.timestamp)".utf8
            case .date: text += TimeExpression.text(delivery.timestamp).utf8
            default: break
            }
        }
        return ByteSlice(text)
    }
}
