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

    private static let bytesPerRead = 1 << 20
    private static let readsPerIteration = 8

    private let replica: Partition
    private let engine: LoopEngine
    private let wake: () -> Void
    /// The batches below `scanEnd` that were invisible at the last count, oldest first.
    private var batches: Deque<Batch> = []
    private var total = (count: 0, bytes: 0)
    private var scanEnd: Int64 = 0
    private var isReading = false
    /// The body sizes of admitted batches from `scanEnd` on, by offset.
    private var bodyBytes: [Int64: Int] = [:]

    init(_ replica: Partition, engine: LoopEngine, wake: @escaping () -> Void) {
        self.replica = replica
        self.engine = engine
        self.wake = wake
    }

    func setBodyBytes(_ bytes: Int, ofBatchAt offset: Int64) {
        guard offset < scanEnd else { return bodyBytes[offset] = bytes }
        guard let index = batches.lastIndex(where: { $0.offset <= offset }), batches[index].offset == offset
        else { return }
        total.bytes += bytes - exchange(&batches[index].bytes, with: bytes)
    }

    /// The messages from `start` on. Returns nil if the log must be read first, and then wakes the queue.
    func size(from start: Int64) -> (count: Int, bytes: Int)? {
        guard !isReading else { return nil }
        while let first = batches.first, first.end <= start {
            batches.removeFirst()
            total.count -= first.count
            total.bytes -= first.bytes
        }
        scanEnd = max(scanEnd, start, replica.log.startOffset.rawValue)
        bodyBytes = bodyBytes.filter { $0.key >= scanEnd }
        let end = replica.highWatermark.rawValue
        for _ in 0..<InvisibleMessages.readsPerIteration where scanEnd < end {
            guard let scan = try? InvisibleMessages.scan(replica.log, offsets: scanEnd..<end, access: .memoryOnly)
            else {
                scanOnPool(scanEnd..<end)
                return nil
            }
            add(scan)
        }
        guard scanEnd >= end else {
            wake()
            return nil
        }
        // DeleteRecords can remove the beginning of a batch.
        let deletedCount = batches.first.map { min($0.count, Int(max(0, start - $0.offset))) } ?? 0
        return (total.count - deletedCount, total.bytes)
    }

    private func scanOnPool(_ offsets: Range<Int64>) {
        isReading = true
        engine.context.runOnPool(for: .reads) { [log = replica.log] in
            defer { log.unmapSegment(holding: Offset(offsets.lowerBound)) }
            return try? InvisibleMessages.scan(log, offsets: offsets, access: .mayBlock)
        } completion: { [self] (scan: Scan?) in
            isReading = false
            // Publishers must not wait for a damaged log, so each unreadable offset counts as a message. Delivery
            // reports the error.
            let unreadable = Batch(offset: offsets.lowerBound, end: offsets.upperBound, count: offsets.count, bytes: 0)
            add(scan ?? Scan(batches: [unreadable], end: offsets.upperBound))
            if !engine.isClosed { wake() }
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
