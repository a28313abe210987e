// The transactions in a log that is being compacted (KIP-98): which batches belong to an aborted one, and which markers
// still have records of their transaction before them.

import Basics
package import Records

/// Tracks the transactions of a log. The caller passes each batch once, in order.
package struct AbortedBatchFilter: Sendable {
    /// Aborted transactions that have not begun yet. The next one is last.
    private var coming: [AbortedTransaction]
    private var aborted: [Int64: Aborted] = [:]
    /// Producers with batches of a committed transaction whose marker is still to come.
    private var committed: Set<Int64> = []
    /// Aborted transactions whose marker is kept, in the order of the markers.
    private var ended: [AbortedTransaction] = []

    private struct Aborted: Sendable {
        var transaction: AbortedTransaction
        var hasBatches = false
    }

    package init(_ transactions: [AbortedTransaction]) {
        coming = transactions.sorted { ($0.firstOffset, $0.lastOffset) > ($1.firstOffset, $1.lastOffset) }
    }

    /// Returns whether `batch` has records of an aborted transaction, or a marker whose transaction has no records
    /// before it.
    package mutating func discards(_ batch: RecordBatch) -> Bool {
        while let next = coming.last, next.firstOffset <= batch.header.lastOffset {
            coming.removeLast()
            if aborted[next.producerId] == nil { aborted[next.producerId] = Aborted(transaction: next) }
        }
        return batch.header.isControl ? discardsMarker(batch) : discardsData(batch.header)
    }

    private mutating func discardsData(_ header: BatchHeader) -> Bool {
        guard header.isTransactional else { return false }
        guard aborted[header.producerId] == nil else {
            aborted[header.producerId]?.hasBatches = true
            return true
        }
        committed.insert(header.producerId)
        return false
    }

    private mutating func discardsMarker(_ batch: RecordBatch) -> Bool {
        let producer = batch.header.producerId
        // Compaction has removed the marker, and kept the batch for the producer's epoch.
        guard batch.header.recordCount > 0 else { return true }
        guard let marker = TransactionMarker(batch) else { return false }
        guard !marker.isCommit else { return committed.remove(producer) == nil }
        guard let known = aborted.removeValue(forKey: producer), known.hasBatches else { return true }
        ended.append(known.transaction)
        return false
    }

    /// Returns the aborted transactions since the last call, for the .txnindex file.
    package mutating func removeEnded() -> [AbortedTransaction] {
        defer { ended = [] }
        return ended
    }
}
