// Lets a queue end at the high watermark instead of the last stable offset, so that one client's open transaction hides
// no other client's messages.
//
// Invariants:
// - Every record below `end` is either withheld in the window, or its transaction has ended.
// - `end` passes a commit marker in the same step that makes the commit's records available. A message that is
//   published after the commit therefore cannot overtake them.
//
// Nothing is stored. Each leader finds the open transactions in the log's producer state.
//
// Owner: the group's loop.

import Basics
import DataPath
import Environment
import Log
import Partitions

final class WithheldTransactions {
    private struct Entry {
        let transaction: ProducerStates.Transaction
        let tag: Int32
        let since: Instant
        /// One range for each batch, ascending.
        var offsets: [ClosedRange<Int64>] = []
    }

    private enum Step { case idle, onPool, failed }

    /// Bounds the window's runs. Beyond it, the queue does not grow until a transaction ends.
    private static let maxBatches = 100_000
    private static let retryDelay = Duration.seconds(2)

    /// Owns this object. Pending callbacks capture it strongly.
    private unowned let partition: SharePartitionLeader
    /// The log end offset when this broker became the leader. An earlier leader may have confirmed every record below
    /// it, although the high watermark does not show that until the followers have fetched.
    private let epochStart: Offset
    /// The end of the queue. It changes only in `advance`, so that a dispatch sees one consistent length.
    private(set) var end = Offset.zero
    /// The high watermark that the last step has started from.
    private var scannedWatermark = Offset.none
    /// By the transaction's first offset.
    private var entries: [Offset: Entry] = [:]
    private var tags: Set<Int32> = []
    private var lastTag = SharePartition.transactionTags.lowerBound
    private var step = Step.idle
    /// The first offset of the transactions that have committed since the cursor last took this value.
    var firstCommitted: Int64?

    init(_ partition: SharePartitionLeader) {
        self.partition = partition
        // A replica that has stopped leading is about to be unloaded.
        epochStart = partition.replica.leader?.epochStart ?? partition.replica.log.endOffset
    }

    var isEmpty: Bool { entries.isEmpty }
    /// Whether `end` may be behind confirmed records, and will soon reach them.
    var isCatchingUp: Bool {
        switch step {
        case .onPool: true
        // Below `min.insync.replicas`, the high watermark can stand still for as long as the brokers are down.
        case .idle: scannedWatermark < epochStart && partition.replica.leader?.hasEnoughInSync == true
        case .failed: false
        }
    }
    /// The offsets beyond `end` that may be confirmed, but that `advance` could not pass.
    var unscannedCount: Int {
        let committed = step == .idle && end >= scannedWatermark ? end : partition.replica.highWatermark
        return Int(max(0, max(committed, epochStart) - end))
    }
    /// The open transactions, oldest first, with the time at which this leader began to withhold their records.
    var open: [(producerId: Int64, since: Instant)] {
        entries.sorted { $0.key < $1.key }.map { ($1.transaction.producerId, $1.since) }
    }

    func isOpen(_ tag: Int32) -> Bool { tags.contains(tag) }

    /// Brings `end` up to the high watermark, or starts doing so on the thread pool.
    func advance() {
        guard step == .idle, let scan = nextScan() else { return }
        guard let findings = scan.run(.memoryOnly) else { return runOnPool(scan) }
        apply(findings, of: scan)
        if end < scan.range.upperBound, let rest = nextScan() { runOnPool(rest) }
    }

    private func nextScan() -> TransactionScan? {
        let committed = partition.replica.highWatermark
        guard committed != scannedWatermark else { return nil }
        scannedWatermark = committed
        let log = partition.replica.log
        let open = log.openTransactions(below: committed)
        guard !open.isEmpty || !entries.isEmpty else {
            end = max(end, committed)
            return nil
        }
        var ended = entries
        let batchCount = open.reduce(0) { $0 + (ended.removeValue(forKey: $1.firstOffset)?.offsets.count ?? 0) }
        let start = max(end, min(committed, max(open.first?.firstOffset ?? committed, log.startOffset)))
        let limit = batchCount < WithheldTransactions.maxBatches ? max(start, committed) : start
        return TransactionScan(
            log: log, range: start..<limit, open: open, ended: ended.sorted { $0.key < $1.key }.map(\.value.transaction)
        )
    }

    private func runOnPool(_ scan: TransactionScan) {
        step = .onPool
        let resume = { [self, partition] in
            step = .idle
            partition.advanceEnd()
            partition.update()
            partition.group.serveParked()
        }
        partition.runOnPool(for: .reads) {
            scan.run(.mayBlock)
        } completion: { [self, partition] findings in
            if let findings {
                apply(findings, of: scan)
                return resume()
            }
            // Requests must not wait for a damaged log. Its readers report the error.
            step = .failed
            scannedWatermark = .none
            partition.update()
            _ = partition.loop.schedule(at: partition.loop.now + WithheldTransactions.retryDelay, action: resume)
        }
    }

    private func apply(_ findings: TransactionScan.Findings, of scan: TransactionScan) {
        // The outcome of a transaction whose records are all deleted is no longer known.
        partition.window.updateLogStart(partition.replica.log.startOffset.rawValue)
        for transaction in scan.ended {
            let first = transaction.firstOffset
            guard let entry = entries.removeValue(forKey: first) else {
                preconditionFailure("an ended transaction was withheld")
            }
            let isCommitted = findings.abortMarkers[first] == nil
            tags.remove(entry.tag)
            partition.window.endTransaction(entry.tag, offsets: entry.offsets, isCommitted: isCommitted)
            if isCommitted { firstCommitted = min(firstCommitted ?? .max, first.rawValue) }
        }
        for (transaction, offsets) in findings.records {
            let tag = entries[transaction.firstOffset]?.tag ?? add(transaction)
            entries[transaction.firstOffset]?.offsets.append(offsets)
            partition.window.withhold(offsets, for: tag)
        }
        end = max(end, findings.end)
        // Without their markers, consecutive aborted transactions would not form one finished range.
        for marker in findings.abortMarkers.values.sorted() where marker < end {
            partition.window.extend(through: marker.rawValue)
            partition.window.archiveMissing(marker.rawValue...marker.rawValue)
        }
        if end < scan.range.upperBound { scannedWatermark = .none }
    }

    /// Returns the transaction's new tag.
    private func add(_ transaction: ProducerStates.Transaction) -> Int32 {
        let range = SharePartition.transactionTags
        lastTag = lastTag < range.upperBound ? lastTag + 1 : range.lowerBound
        entries[transaction.firstOffset] = Entry(transaction: transaction, tag: lastTag, since: partition.loop.now)
        tags.insert(lastTag)
        return lastTag
    }
}
