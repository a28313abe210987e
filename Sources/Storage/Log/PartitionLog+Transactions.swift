// Producers and transactions of a log, as its readers and `DescribeProducers` see them (KIP-98).
//
// The state of the producers is ahead of the published log end offset while an append is written. Readers are not
// affected: new transactions begin above that offset, and an ended one counts as unstable until its marker is
// committed.

package import Basics
import Environment
package import Records
import Synchronization

extension PartitionLog {
    package var producers: ProducerStates { writer.withLock { $0.producers } }

    /// The first offset of the first transaction that is not known to have ended; nil if there is none. Readers of
    /// committed records stop before it.
    package var firstUnstableOffset: Offset? {
        let offset = firstUnstable.load(ordering: .acquiring)
        return offset == .max ? nil : Offset(offset)
    }

    func publishUnstable() { writer.withLock { storeFirstUnstable(of: $0.producers) } }

    /// Only while `writer` is held.
    func storeFirstUnstable(of producers: ProducerStates) {
        firstUnstable.store(producers.firstUnstableOffset?.rawValue ?? .max, ordering: .releasing)
    }

    /// Lets readers pass the transactions whose markers lie below `committed`, the high watermark.
    package func dropCommittedTransactions(below committed: Offset) {
        guard firstUnstable.load(ordering: .acquiring) != .max else { return }
        writer.withLock { writer in
            writer.producers.dropCommitted(below: committed)
            storeFirstUnstable(of: writer.producers)
        }
    }

    /// Forgets producers that wrote nothing for `limit`.
    package func expireProducers(at now: Timestamp, after limit: Duration) {
        writer.withLock { writer in
            writer.producers.expire(at: now, after: limit)
            writer.permits.expire(at: now, after: limit)
        }
    }

    /// Returns what a batch of a transaction needs before it is appended. `isNewProtocol`: the leader adds the
    /// partition to the transaction. `sequence` is nil for a batch of a coordinator.
    package func admitTransaction(
        of producerId: Int64, epoch: Int16, sequence: Int32?, isNewProtocol: Bool
    ) -> TransactionAdmission {
        writer.withLock { writer in
            if let known = writer.producers.producers[producerId] {
                if known.epoch > epoch { return .fenced }
                // A batch of a former transaction that comes again begins none. It must not count as the first of the
                // next one.
                if known.epoch == epoch, let sequence, known.hasPassed(sequence) { return .known }
            }
            guard !writer.producers.hasOpenTransaction(of: producerId, epoch: epoch) else { return .known }
            return .needsCoordinator(
                permit: writer.permits.ask(
                    producerId, epoch: epoch, sequence: sequence ?? 0, isNewProtocol: isNewProtocol))
        }
    }

    /// Returns the decision that `plan` would make for `batch` now. Batches that are planned before it may change that.
    package func verdict(on batch: RecordBatch, from origin: AppendOrigin) -> ProducerStates.Verdict {
        writer.withLock { $0.verdict(on: batch, from: origin) }
    }

    /// The aborted transactions that may have records in what was read.
    package func abortedTransactions(in read: LogRead, mayWait: Bool) throws(StorageError) -> [AbortedTransaction] {
        guard read.count > 0 else { return [] }
        let hasAny = try withSegments(mayWait: mayWait) { view throws(StorageError) -> Bool in
            if view.isInBucket(read.offset) { return true }
            for segment in view.segments[PartitionLog.segmentIndex(holding: read.offset, in: view)...] {
                if try !segment.abortedTransactions(mayWait: mayWait).isEmpty { return true }
            }
            return false
        }
        guard hasAny else { return [] }
        return try abortedTransactions(in: read.offset..<read.deliveredEnd(mayWait: mayWait), mayWait: mayWait)
    }

    /// The aborted transactions that may have records in `offsets`. An entry is in the segment of its abort marker. So
    /// the search goes on after the range, until an entry says that no earlier transaction was open.
    package func abortedTransactions(
        in offsets: Range<Offset>, mayWait: Bool = true
    ) throws(StorageError) -> [AbortedTransaction] {
        try withSegments(mayWait: mayWait) { view throws(StorageError) in
            guard view.isInBucket(offsets.lowerBound) else {
                return try PartitionLog.abortedTransactions(in: offsets, of: view, mayWait: mayWait)
            }
            let (found, next) = try abortedInBucket(offsets, view: view)
            guard next < offsets.upperBound else { return found }
            let local = try PartitionLog.abortedTransactions(in: next..<offsets.upperBound, of: view, mayWait: mayWait)
            return found + local.filter { !found.contains($0) }
        }
    }

    static func abortedTransactions(
        in offsets: Range<Offset>, of view: Published, mayWait: Bool
    ) throws(StorageError) -> [AbortedTransaction] {
        var found: [AbortedTransaction] = []
        for segment in view.segments[PartitionLog.segmentIndex(holding: offsets.lowerBound, in: view)...] {
            for entry in try segment.abortedTransactions(mayWait: mayWait) {
                if entry.lastOffset >= offsets.lowerBound, entry.firstOffset < offsets.upperBound {
                    found.append(entry)
                }
                if entry.lastStableOffset >= offsets.upperBound { return found }
            }
        }
        return found
    }
}

extension PartitionLog.WriterState {
    /// Decides whether a batch is appended.
    func verdict(on batch: RecordBatch, from origin: AppendOrigin) -> ProducerStates.Verdict {
        let verdict = producers.verdict(on: batch, from: origin)
        let header = batch.header
        guard verdict == .append || verdict == .outOfOrder, header.isTransactional, !header.isControl,
            !producers.hasOpenTransaction(of: header.producerId, epoch: header.producerEpoch),
            let rejection = permits.rejection(
                of: header, origin: origin, isUnknown: producers.producers[header.producerId] == nil)
        else { return verdict }
        return rejection
    }
}
