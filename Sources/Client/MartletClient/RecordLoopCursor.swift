// Iterates over fetched records for one `for await` loop. If the loop exits early, the remaining records return to the
// inbox for the next loop, or are released if a seek or revocation invalidated them.

import Basics
import ClientCore
import Records

final class RecordLoopCursor {
    private var fetched: FetchedRecords?
    private var iterator: FetchedRecordIterator?
    /// The offset after the record currently being processed.
    private var nextOffset: Offset?
    private let release: (FetchedRecords, _ isFinished: Bool) -> Void
    /// Puts the rest of the records back into the inbox.
    private let putBack: (FetchedRecords) -> Void

    init(
        release: @escaping (FetchedRecords, _ isFinished: Bool) -> Void, putBack: @escaping (FetchedRecords) -> Void
    ) {
        self.release = release
        self.putBack = putBack
    }

    deinit {
        guard let fetched else { return }
        if fetched.progress?.isInvalidated ?? false { release(fetched, false) } else { putBack(fetched) }
    }

    func begin(_ records: FetchedRecords) {
        var records = records
        // A loop that ended early may have processed some of the records.
        if let progress = records.progress { records.from = max(records.from, progress.finished) }
        fetched = records
        iterator = FetchedRecordIterator(records)
    }

    /// Marks the current record as processed: the body of the loop has completed.
    func finish() {
        guard let nextOffset else { return }
        fetched?.from = nextOffset
        fetched?.progress?.finish(upTo: nextOffset)
        self.nextOffset = nil
    }

    /// Returns the next record below `end`, or nil if the records are exhausted or invalidated.
    func next(below end: Offset? = nil) throws(ClusterError) -> IncomingRecord? {
        guard let records = fetched else { return nil }
        let isInvalidated = records.progress?.isInvalidated ?? false
        let found: Record?
        do throws(FetchedRecordsError) {
            found = isInvalidated ? nil : try iterator?.next()
        } catch {
            throw ClusterError("\(error)")
        }
        guard let found, end.map({ found.offset < $0 }) ?? true else {
            fetched = nil
            release(records, !isInvalidated)
            return nil
        }
        nextOffset = found.offset + 1
        return IncomingRecord(found, of: records.partition, progress: records.progress)
    }
}
