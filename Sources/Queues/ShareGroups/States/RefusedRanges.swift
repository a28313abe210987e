// The changes that an older share coordinator refused because the state had too many ranges. The leader keeps them
// until a later write has stored them or the start offset has passed them. Sending them late is safe, because a delayed
// write undoes nothing (`ShareStateMerge`).

package import Basics

package struct RefusedRanges {
    private static let maxRangesPerWrite = 8192

    private var ranges = PackedRanges()
    /// The write in flight includes all ranges below this offset.
    private var includedEnd: Int64 = 0
    /// Since when there have been refused ranges; nil if there are none.
    package private(set) var since: Instant?

    package init() {}

    /// Keeps the ranges of the write in flight.
    package mutating func add(_ write: ShareWrite, at now: Instant) {
        ranges.merge(ShareStateMerge.merged([], changes: write.batches, from: nil))
        includedEnd = 0
        since = since ?? now
    }

    /// Adds the first ranges to a write that is about to be sent.
    package mutating func include(in write: inout ShareWrite) {
        let first = Array(ranges.batches.prefix(RefusedRanges.maxRangesPerWrite))
        includedEnd = first.last.map { $0.last + 1 } ?? 0
        write.batches = ShareStateMerge.merged(first, changes: write.batches, from: write.startOffset)
    }

    package mutating func finish(_ write: ShareWrite, isStored: Bool) {
        guard since != nil else { return }
        if isStored { ranges.remove(below: max(includedEnd, write.startOffset)) }
        includedEnd = 0
        if ranges.count == 0 { since = nil }
    }
}
