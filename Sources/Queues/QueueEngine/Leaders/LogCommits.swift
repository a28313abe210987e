// The target queue's part in atomic commits. It admits their transactional batches, and tracks them until they are
// visible, which is when the last stable offset has passed them.
//
// Owner: the queue's event loop.

import Basics
import DataPath
import Environment
import Log
import Partitions
import Records
import Transactions

final class LogCommits {
    enum Refusal: Error {
        case ended
        case coordinatorUnavailable
    }

    /// An unrelated transaction can hide a commit's messages for much longer.
    private static let maxVisibilityWait = Duration.seconds(5)

    private let replica: Partition
    private let engine: LoopEngine
    /// The batches that may be invisible, oldest first. The entry without a commit stands for those of earlier leaders.
    private var batches: Deque<(commit: CommitId?, end: Offset, since: Instant)> = []

    init(_ replica: Partition, engine: LoopEngine) {
        self.replica = replica
        self.engine = engine
        let end = replica.log.endOffset
        if replica.lastStableOffset < end { batches.append((nil, end, engine.loop.now)) }
    }

    /// The high watermark, if an open transaction hides messages below it.
    var invisibleEnd: Offset? {
        let end = replica.highWatermark
        return replica.lastStableOffset < end ? end : nil
    }

    /// When the oldest invisible batch was stored.
    var waitingSince: Instant? {
        invisibleEnd == nil ? nil : batches.first { $0.end > replica.lastStableOffset }?.since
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
        guard let end = batches.last(where: { $0.commit == commit || $0.commit == nil })?.end else {
            return completion()
        }
        let deadline = engine.loop.now + LogCommits.maxVisibilityWait
        let timed = TimedCompletion(on: engine.loop, by: deadline, timeoutValue: ()) { _ in completion() }
        awaitStable(end, until: deadline) { timed.finish(()) }
    }

    private func awaitStable(_ end: Offset, until deadline: Instant, completion: @escaping () -> Void) {
        let committed = replica.highWatermark
        guard replica.lastStableOffset < end else { return completion() }
        guard replica.leader != nil, engine.loop.now < deadline else { return }
        let retry = Confined({ self.awaitStable(end, until: deadline, completion: completion) }, to: engine.loop)
        let notify: @Sendable () -> Void = { retry.confinement.post { retry.value() } }
        let watch = replica.watch(above: committed, notify: notify)
        if watch == nil { notify() }
    }
}

extension CommitId {
    fileprivate init(_ header: BatchHeader) { self.init(producerId: header.producerId, epoch: header.producerEpoch) }
}
