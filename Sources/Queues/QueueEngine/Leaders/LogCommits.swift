// The target queue's part in atomic commits. It admits their transactional batches, and tracks them until they are
// visible, which is when the last stable offset has passed them.
//
// Owner: the queue's event loop.

import Basics
import DataPath
import Environment
import Log
import MetadataService
import Partitions
import Records
import Transactions

final class LogCommits {
    enum Refusal: Error {
        case ended
        case coordinatorUnavailable
    }

    /// The commit of a failed broker can hide later messages for longer.
    private static let maxVisibilityWait = Duration.seconds(5)
    private static let markerCheckInterval = Duration.seconds(2)

    private let replica: Partition
    private let epoch: LeaderEpoch
    private let engine: LoopEngine
    /// The batches that may be invisible, oldest first.
    private var batches: Deque<(commit: CommitId, end: Offset, since: Instant)> = []

    init(_ replica: Partition, epoch: LeaderEpoch, engine: LoopEngine) {
        self.replica = replica
        self.epoch = epoch
        self.engine = engine
        let states = replica.log.producers
        for transaction in states.transactions where CommitId.isCommitProducer(transaction.producerId) {
            guard let producer = states.producers[transaction.producerId] else { continue }
            // A marker has raised the epoch to the next odd one.
            let commit = CommitId(producerId: transaction.producerId, epoch: producer.epoch & ~1)
            batches.append((commit, replica.log.endOffset, engine.loop.now))
            ensureMarker(of: commit)
        }
    }

    /// Ends a commit that an earlier leader left open, if the coordinator does not. After a power loss on all nodes,
    /// unsynced logs may have lost its marker, or the coordinator's record of it.
    private func ensureMarker(of commit: CommitId) {
        engine.after(LogCommits.markerCheckInterval) { [self] in
            guard replica.leaderEpoch == epoch, let producer = replica.log.producers.producers[commit.producerId],
                producer.epoch == commit.epoch, producer.transactionStart != .none
            else { return }
            engine.send(CommitRequest(.query, commit)) { [self] status in
                ensureMarker(of: commit)
                guard status == .committed || status == .aborted else { return }
                let marker = TransactionMarker(
                    isCommit: status == .committed, coordinatorEpoch: producer.coordinatorEpoch)
                let batch = RecordBatch(
                    marker, producerId: commit.producerId, epoch: commit.epoch + 1, at: engine.node.wallClock)
                replica.append(AppendRequest(batch, acks: -1, from: .marker(version: 2)) { _ in }, on: engine.loop)
            }
        }
    }

    /// Such a transaction may stay open for minutes.
    private var isHeldUpByKafkaClient: Bool {
        replica.log.producers.transactions.first.map { !CommitId.isCommitProducer($0.producerId) } ?? false
    }

    /// When the oldest invisible batch was stored.
    var waitingSince: Instant? {
        batches.first { $0.end > replica.lastStableOffset }.flatMap { isHeldUpByKafkaClient ? nil : $0.since }
    }

    /// Asks the coordinator before a commit's first batch. One that arrived after its marker would open a transaction
    /// that never ends.
    func admit(_ header: BatchHeader, completion: @escaping (Result<AppendOrigin, any Error>) -> Void) {
        let admission = replica.log.admitTransaction(
            of: header.producerId, epoch: header.producerEpoch, sequence: header.baseSequence, isTransactionV2: true)
        switch admission {
        case .fenced: completion(.failure(Refusal.ended))
        case .known: completion(.success(.producer()))
        case .needsCoordinator(let permit):
            engine.send(CommitRequest(.query, CommitId(header))) { status in
                guard status != .open else { return completion(.success(.producer(permit: permit))) }
                completion(.failure(status == nil ? Refusal.coordinatorUnavailable : Refusal.ended))
            }
        }
    }

    func add(_ header: BatchHeader, storedAt offset: Offset) {
        while let first = batches.first, first.end <= replica.lastStableOffset { batches.removeFirst() }
        batches.append((CommitId(header), offset + 1, engine.loop.now))
    }

    func awaitVisible(_ commit: CommitId, completion: @escaping () -> Void) {
        guard let end = batches.last(where: { $0.commit == commit })?.end else {
            return completion()
        }
        let deadline = engine.loop.now + LogCommits.maxVisibilityWait
        let timed = TimedCompletion(on: engine.loop, by: deadline, timeoutValue: ()) { _ in completion() }
        awaitStable(end, until: deadline) { timed.finish(()) }
    }

    private func awaitStable(_ end: Offset, until deadline: Instant, completion: @escaping () -> Void) {
        let committed = replica.highWatermark
        guard replica.lastStableOffset < end, !isHeldUpByKafkaClient else { return completion() }
        guard replica.leaderEpoch == epoch, engine.loop.now < deadline else { return }
        let retry = Confined({ self.awaitStable(end, until: deadline, completion: completion) }, to: engine.loop)
        let notify: @Sendable () -> Void = { retry.confinement.post { retry.value() } }
        let watch = replica.watch(above: committed, notify: notify)
        if watch == nil { notify() }
    }
}

extension CommitId {
    fileprivate init(_ header: BatchHeader) { self.init(producerId: header.producerId, epoch: header.producerEpoch) }
}
