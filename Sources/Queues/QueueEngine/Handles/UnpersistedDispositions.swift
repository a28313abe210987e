// The acks and rejects that a `QueueHandle` resends to each new leader, because none has confirmed them as stored.

import Basics

struct UnpersistedDispositions {
    /// In the order in which they were sent.
    private var runs: Deque<(ids: Range<Int64>, disposition: Disposition)> = []
    /// The dispositions that the leader has confirmed in the current attachment.
    private var storedCount = 0
    /// The number of messages in `runs`.
    private(set) var count = 0

    var isEmpty: Bool { runs.isEmpty }
    var all: [(id: Int64, Disposition)] { runs.flatMap { ids, disposition in ids.map { ($0, disposition) } } }

    mutating func append(_ ids: Range<Int64>, as disposition: Disposition) {
        count += ids.count
        guard let last = runs.last, last.disposition == disposition, last.ids.upperBound == ids.lowerBound else {
            return runs.append((ids, disposition))
        }
        runs[runs.count - 1].ids = last.ids.lowerBound..<ids.upperBound
    }

    mutating func beginAttachment() { storedCount = 0 }

    /// `count` is cumulative for the attachment.
    mutating func markStored(count: Int) {
        while storedCount < count, let ids = runs.first?.ids {
            let covered = min(ids.count, count - storedCount)
            if covered == ids.count { runs.removeFirst() } else { runs[0].ids = ids.dropFirst(covered) }
            storedCount += covered
            self.count -= covered
        }
        storedCount = max(storedCount, count)
    }

    /// Drops the dispositions of the messages from `end` on.
    mutating func removeAll(from end: Int64) {
        count = 0
        for (ids, disposition) in exchange(&runs, with: []) where ids.lowerBound < end {
            append(ids.lowerBound..<min(ids.upperBound, end), as: disposition)
        }
    }
}
