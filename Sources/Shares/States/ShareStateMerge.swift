// How changes of the records of a share partition join what is stored: where two ranges overlap, more deliveries win, then the
// later state, then the newer write. So a late write takes nothing back.

package enum ShareStateMerge {
    /// With more ranges, neighbours that are done are one range, however they came to their end: so a state has at most one range more
    /// than twice its unfinished records.
    static let exactMax = 100

    /// Returns `stored` with `changes`, without what lies below `start`. The result is in order, without overlap, and ranges
    /// alike are joined.
    package static func merged(
        _ stored: [ShareStateBatch], _ changes: [ShareStateBatch], from start: Int64?
    ) -> [ShareStateBatch] {
        let merged = union(clipped(stored, from: start), clipped(inOrder(changes[...]), from: start))
        return merged.count > exactMax ? condensed(merged) : merged
    }

    /// Returns what all `changes`, one after the other, amount to.
    private static func inOrder(_ changes: ArraySlice<ShareStateBatch>) -> [ShareStateBatch] {
        guard zip(changes, changes.dropFirst()).contains(where: { $0.last >= $1.first }) else { return Array(changes) }
        let middle = changes.startIndex + changes.count / 2
        return union(inOrder(changes[..<middle]), inOrder(changes[middle...]))
    }

    private static func condensed(_ batches: [ShareStateBatch]) -> [ShareStateBatch] {
        var condensed: [ShareStateBatch] = []
        for batch in batches {
            guard var last = condensed.last, last.state.isFinal, batch.state.isFinal, last.last + 1 == batch.first else {
                condensed.append(batch)
                continue
            }
            last.last = batch.last
            // Of two states the one with more deliveries wins, so that none of these records comes back.
            last.deliveryCount = max(last.deliveryCount, batch.deliveryCount)
            condensed[condensed.count - 1] = last
        }
        return condensed
    }

    private static func clipped(_ batches: [ShareStateBatch], from start: Int64?) -> [ShareStateBatch] {
        guard let start, batches.contains(where: { $0.first < start }) else { return batches }
        return batches.compactMap { batch in
            guard batch.last >= start else { return nil }
            var rest = batch
            rest.first = max(batch.first, start)
            return rest
        }
    }

    /// Both are in order, without overlap.
    private static func union(_ stored: [ShareStateBatch], _ changes: [ShareStateBatch]) -> [ShareStateBatch] {
        var (left, right) = (RemainingBatches(stored), RemainingBatches(changes))
        var merged: [ShareStateBatch] = []
        merged.reserveCapacity(stored.count + changes.count)
        while let old = left.first, let new = right.first {
            if old.first < new.first {
                append(left.take(upTo: min(old.last, new.first - 1)), to: &merged)
            } else if new.first < old.first {
                append(right.take(upTo: min(new.last, old.first - 1)), to: &merged)
            } else {
                let end = min(old.last, new.last)
                let (oldPart, newPart) = (left.take(upTo: end), right.take(upTo: end))
                append(oldPart.outranks(newPart) ? oldPart : newPart, to: &merged)
            }
        }
        while let rest = left.first ?? right.first {
            append(left.first == nil ? right.take(upTo: rest.last) : left.take(upTo: rest.last), to: &merged)
        }
        return merged
    }

    private static func append(_ batch: ShareStateBatch, to merged: inout [ShareStateBatch]) {
        if let last = merged.last, last.last + 1 == batch.first, last.isLike(batch) {
            merged[merged.count - 1].last = batch.last
        } else {
            merged.append(batch)
        }
    }
}

/// Batches from which the first offsets are taken, range by range.
private struct RemainingBatches {
    private let batches: [ShareStateBatch]
    private var index = 0
    private(set) var first: ShareStateBatch?

    init(_ batches: [ShareStateBatch]) {
        self.batches = batches
        first = batches.first
    }

    /// Removes and returns the first batch up to `last`, which lies in it.
    mutating func take(upTo last: Int64) -> ShareStateBatch {
        guard var taken = first else { preconditionFailure("there is a first batch") }
        if last < taken.last {
            first?.first = last + 1
            taken.last = last
        } else {
            index += 1
            first = index < batches.count ? batches[index] : nil
        }
        return taken
    }
}

extension ShareStateBatch {
    fileprivate func outranks(_ newer: ShareStateBatch) -> Bool {
        (deliveryCount, state.rawValue) > (newer.deliveryCount, newer.state.rawValue)
    }
}
