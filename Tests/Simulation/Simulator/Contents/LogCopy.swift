// The batches and records of one open log, read as a consumer would read them, and kept up to date incrementally.

import Basics
import Bytes
import Log
import Records

final class LogCopy {
    let log: PartitionLog
    private(set) var view: PartitionLog.ReadView
    private(set) var headers: [BatchHeader] = []
    private(set) var records: [StoredRecord] = []
    /// Whether anything but contiguous appends and deletions at the start has happened. The owner resets it.
    var hasChanged = true
    private var next = Offset.zero
    private var takenCount = 0

    init(_ log: PartitionLog) {
        self.log = log
        view = log.view
    }

    /// Returns the records below `end` that no call has returned since the log was last read from its start.
    func takeRecords(below end: Offset) -> ArraySlice<StoredRecord> {
        guard takenCount < records.count, log.view.truncationCount == view.truncationCount else { return [] }
        let taken = records[takenCount...].prefix { $0.offset < end }
        takenCount += taken.count
        // A follower does not truncate diverged records that are deleted anyway.
        let start = log.startOffset
        return taken.drop { $0.offset < start }
    }

    /// Reads the changes, and returns the new headers.
    func update() throws -> ArraySlice<BatchHeader> {
        let current = log.view
        if isRewritten(current) {
            headers = []
            records = []
            next = .zero
            takenCount = 0
            hasChanged = true
        }
        view = current
        next = max(next, view.localStartOffset)
        let known = headers.count
        while next < view.end {
            let read = try log.read(from: next, limit: view.end, maxBytes: 1 << 20, minOneBatch: true)
            guard read.count > 0 else { break }
            let start = next
            for batch in RecordBatchSequence(try ReplicaNode.bytes(read)) {
                let header = batch.header
                if Int64(header.recordCount) < header.nextOffset - next { hasChanged = true }
                records += try StoredRecord.all(in: batch)
                headers.append(header)
                next = header.nextOffset
            }
            guard next > start else { throw StorageError.malformed(path: log.directory, reason: "no batch at \(next)") }
        }
        return headers[known...]
    }

    private func isRewritten(_ current: PartitionLog.ReadView) -> Bool {
        guard current.truncationCount == view.truncationCount else { return true }
        let first = current.segments[0].base
        return !current.segments.starts(with: view.segments.drop { $0.base < first }, by: ===)
    }

    /// The batches at or after `start` that contradict the log's leader epochs.
    func epochConflicts(from start: Offset) -> [BatchHeader] {
        let epochs = log.epochs
        return headers.filter { $0.nextOffset > start && epochs.epoch(at: $0.lastOffset) != $0.leaderEpoch }
    }

    func epochProblem(from start: Offset) -> String? {
        epochConflicts(from: start).first.map { header in
            let entries = log.epochs.entries.map { "\($0.epoch)@\($0.start)" }
            return "C5 has epoch \(header.leaderEpoch) at \(header.lastOffset), but lists the epochs \(entries)"
        }
    }
}
