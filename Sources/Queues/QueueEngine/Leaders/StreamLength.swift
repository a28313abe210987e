// Counts a stream's messages, which are its offsets without transaction markers, aborted records and other gaps.
//
// The count is not stored. A leader scans the log for gaps when it is first asked, unless the log knows no transactional
// producer, and afterward only where gaps were appended. A gap that has not been scanned counts as a message.
//
// Owner: the stream's event loop.

import Basics
import DataPath
import Environment
import Log
import Partitions
import ShareGroups

final class StreamLength {
    /// A block is scanned again when the log start offset moves into it.
    private static let maxBlockOffsets = 100_000
    private static let retryDelay = Duration.seconds(2)

    private struct Block {
        var offsets: Range<Int64>
        var gapCount: Int
    }

    private let log: QueueLog
    private let engine: LoopEngine
    /// The end of the scan among the records that other leaders or an earlier process appended.
    private let inheritedEnd: Int64
    /// The scanned parts of the log that have gaps, ascending.
    private var blocks: [Block] = []
    private var gapCount = 0
    private var scannedEnd: Int64
    /// The remainder of a block whose first offsets were deleted.
    private var rescanned: Range<Int64> = 0..<0
    /// Set during a step on the thread pool, and until the retry of a failed one.
    private var isScanning = false
    private var isClosed = false

    init(_ log: QueueLog, engine: LoopEngine) {
        self.log = log
        self.engine = engine
        let end = log.replica.log.endOffset.rawValue
        let hasTransactions = log.replica.log.producers.producers.contains {
            $0.value.coordinatorEpoch >= 0 || $0.value.transactionStart != .none
        }
        let hasGaps = hasTransactions || log.replica.offsetGapsEnd > .zero
        inheritedEnd = hasGaps ? end : 0
        scannedEnd = hasGaps ? 0 : end
    }

    /// Includes every confirmed message, because a deletion with if-empty relies on it. Can be too high while the log
    /// is being scanned, a transaction is open, or a new leader waits for its followers.
    func count() -> Int {
        let start = log.start
        removeBlocks(below: start)
        scan()
        let end = max(log.end, log.replica.highWatermark.rawValue, log.epochStart)
        return max(0, Int(end - start) - gapCount)
    }

    func close() { isClosed = true }

    private func removeBlocks(below start: Int64) {
        while let first = blocks.first, first.offsets.lowerBound < start {
            blocks.removeFirst()
            gapCount -= first.gapCount
            guard start < first.offsets.upperBound else { continue }
            rescanned = start..<max(first.offsets.upperBound, rescanned.upperBound)
        }
    }

    /// Returns the next offsets that may have unknown gaps.
    private func nextRange() -> Range<Offset>? {
        // Counting does not justify downloads from tiered storage.
        let start = max(log.start, log.replica.log.localStartOffset.rawValue)
        let rest = rescanned.clamped(to: start..<Int64.max)
        guard rest.isEmpty else { return Offset(rest.lowerBound)..<Offset(rest.upperBound) }
        // Read the end first: a gap is flagged before it becomes readable.
        let end = log.end
        let limit = min(end, max(inheritedEnd, log.replica.offsetGapsEnd.rawValue))
        let first = max(scannedEnd, start)
        guard first >= limit else { return Offset(first)..<Offset(limit) }
        scannedEnd = max(scannedEnd, end)
        return nil
    }

    private func scan() {
        guard !isScanning, !isClosed, let range = nextRange() else { return }
        let partitionLog = log.replica.log
        if let step = GapScan(partitionLog, range: range, isReadCommitted: true, access: .memoryOnly) {
            add(step, of: range)
        }
        guard let rest = nextRange() else { return }
        isScanning = true
        engine.context.runOnPool(for: .searches, of: log.replica) {
            GapScan(partitionLog, range: rest, isReadCommitted: true, access: .mayBlock)
        } completion: { [self] step in
            guard !engine.isClosed else { return }
            if let step { add(step, of: rest) }
            engine.after(step == nil ? StreamLength.retryDelay : .zero) { [self] in
                isScanning = false
                scan()
            }
        }
    }

    private func add(_ step: GapScan, of range: Range<Offset>) {
        let offsets = range.lowerBound.rawValue..<min(step.end, range.upperBound.rawValue)
        scannedEnd = max(scannedEnd, offsets.upperBound)
        if rescanned.overlaps(offsets) { rescanned = rescanned.clamped(to: offsets.upperBound..<Int64.max) }
        let count = step.gaps.reduce(0) { $0 + $1.offsets.clamped(to: offsets).count }
        guard count > 0 else { return }
        gapCount += count
        let index = blocks.partitionPoint { $0.offsets.lowerBound >= offsets.upperBound }
        if index > 0, case let joined = blocks[index - 1].offsets.lowerBound..<offsets.upperBound,
            joined.count <= StreamLength.maxBlockOffsets
        {
            blocks[index - 1] = Block(offsets: joined, gapCount: blocks[index - 1].gapCount + count)
        } else {
            blocks.insert(Block(offsets: offsets, gapCount: count), at: index)
        }
    }
}
