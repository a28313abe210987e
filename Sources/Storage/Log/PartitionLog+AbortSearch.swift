// Finds the next segment with an abort marker. Most logs have none, so a `read_committed` consumer that lags would
// visit all later segments for every fetch. The log therefore remembers a range of segments without markers. Retention
// and compaction only remove markers, so the range stays valid until a truncation or a move.

import Basics
import Synchronization

extension PartitionLog {
    /// A shorter search is not cached, so a consumer near the log end does not displace the range of one that lags.
    private static let minCachedSegments = 8

    /// The index of the first segment that has aborted transactions, from the segment that holds `offset` onward.
    func firstSegmentWithAborts(from offset: Offset, in view: ReadView, mayWait: Bool) throws(StorageError) -> Int? {
        var index = PartitionLog.segmentIndex(holding: offset, in: view)
        let last = view.segments.count - 1
        if index < last {
            let cached = readers.withLock { $0.withoutAborts }
            let known = cached.truncationCount == view.truncationCount ? cached.offsets : Offset.zero..<Offset.zero
            var start = view.segments[index].base
            var visited = 0
            while index < last {
                if known.contains(view.segments[index].base), view.segments[index + 1].base <= known.upperBound {
                    start = min(start, known.lowerBound)
                    index = PartitionLog.segmentIndex(holding: known.upperBound, in: view)
                } else if try view.segments[index].abortedTransactions(mayWait: mayWait).isEmpty {
                    index += 1
                    visited += 1
                } else {
                    break
                }
            }
            if visited >= PartitionLog.minCachedSegments {
                let found = start..<view.segments[index].base
                readers.withLock { $0.withoutAborts = (found, view.truncationCount) }
            }
        }
        return try view.segments[index].abortedTransactions(mayWait: mayWait).isEmpty ? nil : index
    }
}
