// A model of the log that a share partition reads: batches, compaction gaps, transaction markers and a start offset
// moved by retention.

import Basics
import ShareGroups

struct ShareLog {
    private(set) var batches: [ShareLogBatch] = []
    private(set) var start: Int64 = 0
    private(set) var end: Int64 = 0
    /// The key of each record that was ever there.
    private(set) var keys: [Int64: UInt64] = [:]

    mutating func append(count: Int, isVoid: Bool, key: () -> UInt64) {
        let last = end + Int64(count) - 1
        if !isVoid { for offset in end...last { keys[offset] = key() } }
        batches.append(ShareLogBatch(first: end, last: last, isSkipped: isVoid))
        end = last + 1
    }

    /// Retention deletes what is below `offset`.
    mutating func delete(below offset: Int64) {
        start = max(start, min(offset, end))
        batches.removeAll { $0.last < start }
    }

    /// Compaction removes a batch, but not the last one.
    mutating func compact(_ index: Int) {
        guard index < batches.count - 1 else { return }
        batches.remove(at: index)
    }

    /// Whether members can get the record.
    func hasRecord(at offset: Int64) -> Bool {
        offset >= start && batches.contains { $0.first <= offset && offset <= $0.last && !$0.isSkipped }
    }

    /// Batches from the one that holds `offset` on, with about `count` records.
    func read(from offset: Int64, count: Int) -> [ShareLogBatch] {
        var found: [ShareLogBatch] = []
        for batch in batches where batch.last >= offset {
            if let first = found.first, batch.first - first.first >= Int64(count) { break }
            found.append(batch)
        }
        return found
    }
}
