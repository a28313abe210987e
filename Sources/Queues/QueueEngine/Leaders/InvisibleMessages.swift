// Counts the messages of a queue that are below the high watermark but not ready yet, because they are in or behind an
// open transaction. They count toward a `reject-publish` limit.
//
// The counts come from the batch headers in the log, so they cover all protocols and survive a leader change. A header
// gives only the stored size of its batch, which the body size replaces if this leader has admitted the batch.
//
// Owner: the queue's event loop.

import Basics
import DataPath
import Environment
import Log
import Partitions
import Records

final class InvisibleMessages {
    private struct Batch: Sendable {
        let offset: Int64
        let end: Int64
        let count: Int
        var bytes: Int
    }

    private struct Scan: Sendable {
        let batches: [Batch]
        let end: Int64
    }

    private enum PoolRead { case idle, running, failed }

    private static let bytesPerRead = 1 << 20
    private static let readsPerIteration = 8

    private let replica: Partition
    private let engine: LoopEngine
    private let queueId: Uuid
    /// The batches below `scanEnd` that were invisible at the last count, oldest first.
    private var batches: Deque<Batch> = []
    private var total = (count: 0, bytes: 0)
    private var scanEnd: Int64 = 0
    private var lastStart: Int64 = 0
    private var poolRead = PoolRead.idle
    /// The body sizes of admitted batches from `scanEnd` on, by offset.
    private var bodyBytes: [Int64: Int] = [:]

    init(_ replica: Partition, queueId: Uuid, engine: LoopEngine) {
        self.replica = replica
        self.engine = engine
        self.queueId = queueId
    }

    func setBodyBytes(_ bytes: Int, ofBatchAt offset: Int64) {
        guard offset < scanEnd else { return bodyBytes[offset] = bytes }
        guard let index = batches.lastIndex(where: { $0.offset <= offset }), batches[index].offset == offset
        else { return }
        total.bytes += bytes - exchange(&batches[index].bytes, with: bytes)
    }

    /// The messages from `start` on. Returns nil if the log must be read first, and then wakes the queue.
    func size(from start: Int64) -> (count: Int, bytes: Int)? {
        guard poolRead != .running else { return nil }
        advance(to: start)
        let end = replica.highWatermark.rawValue
        // Publishers must not wait for a damaged log, so each unreadable offset counts as a message. Delivery reports
        // the error.
        let unreadableCount = poolRead == .failed ? Int(max(0, end - scanEnd)) : 0
        if poolRead == .idle {
            let isComplete = scanFromMemory(upTo: end)
            guard isComplete else { return nil }
        }
        // DeleteRecords can remove the beginning of a batch.
        let deletedCount = batches.first.map { min($0.count, Int(max(0, start - $0.offset))) } ?? 0
        return (total.count - deletedCount + unreadableCount, total.bytes)
    }

    /// Forgets the batches that have become visible.
    private func advance(to start: Int64) {
        // A change of the group's isolation level can hide messages again.
        if start < lastStart {
            batches = []
            total = (0, 0)
            scanEnd = start
        }
        lastStart = start
        while let first = batches.first, first.end <= start {
            batches.removeFirst()
            total.count -= first.count
            total.bytes -= first.bytes
        }
        scanEnd = max(scanEnd, start, replica.log.startOffset.rawValue)
        bodyBytes = bodyBytes.filter { $0.key >= scanEnd }
    }

    /// Returns false if the scan continues on the thread pool or in the next event-loop iteration.
    private func scanFromMemory(upTo end: Int64) -> Bool {
        for _ in 0..<InvisibleMessages.readsPerIteration where scanEnd < end {
            guard let scan = try? InvisibleMessages.scan(replica.log, offsets: scanEnd..<end, access: .memoryOnly)
            else {
                scanOnPool(scanEnd..<end)
                return false
            }
            add(scan)
        }
        if scanEnd < end { engine.leaders.markDue(queueId) }
        return scanEnd >= end
    }

    private func scanOnPool(_ offsets: Range<Int64>) {
        poolRead = .running
        engine.context.runOnPool(for: .reads) { [log = replica.log] in
            defer { log.unmapSegment(holding: Offset(offsets.lowerBound)) }
            return try? InvisibleMessages.scan(log, offsets: offsets, access: .mayBlock)
        } completion: { [self] (scan: Scan?) in
            guard !engine.isClosed else { return }
            if let scan { add(scan) }
            // A failure applies only to the publishes that are waiting now. Later ones try again.
            poolRead = scan == nil ? .failed : .idle
            engine.leaders.processNow(queueId)
            if poolRead == .failed { poolRead = .idle }
        }
    }

    private func add(_ scan: Scan) {
        for var batch in scan.batches {
            batch.bytes = bodyBytes.removeValue(forKey: batch.offset) ?? batch.bytes
            batches.append(batch)
            total.count += batch.count
            total.bytes += batch.bytes
        }
        scanEnd = scan.end
    }

    /// Reads the first batch headers in `offsets`, omitting transaction markers and the empty batches that delayed
    /// records leave.
    private static func scan(
        _ log: PartitionLog, offsets: Range<Int64>, access: DiskAccess
    ) throws(LogReadError) -> Scan {
        let found = try log.batches(
            from: Offset(offsets.lowerBound), limit: Offset(offsets.upperBound), maxRecords: 1000,
            maxBytes: bytesPerRead, access: access)
        let batches = found.map(\.header).filter { !$0.isControl && $0.recordCount > 0 }.map {
            Batch(
                offset: $0.baseOffset.rawValue, end: $0.nextOffset.rawValue, count: Int($0.recordCount),
                bytes: $0.byteCount)
        }
        return Scan(batches: batches, end: found.last?.header.nextOffset.rawValue ?? offsets.upperBound)
    }
}
