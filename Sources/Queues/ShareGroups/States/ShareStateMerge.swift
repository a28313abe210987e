// Merges updates into a share partition's stored ranges. Where ranges overlap, the higher delivery count wins, then the
// later delivery state, then the newer write. A delayed write therefore undoes nothing.
//
// Delivery states rank in this order: available, acknowledged, archiving, archived. Acknowledged and archived records
// are complete (`isFinal`).

package enum ShareStateMerge {
    /// Above this many ranges, adjacent complete ranges are merged regardless of outcome. A state then has at most 2n +
    /// 1 ranges for n incomplete records.
    static let maxExactRanges = 100

    /// Applies `changes` to `stored`, and drops offsets below `start`. The result is ascending and disjoint, with equal
    /// neighbors merged.
    package static func merged(
        _ stored: [ShareStateBatch], changes: [ShareStateBatch], from start: Int64?
    ) -> [ShareStateBatch] {
        let merged = union(clipped(stored, from: start), changes: clipped(normalized(changes[...]), from: start))
        return merged.count > maxExactRanges ? condensed(merged) : merged
    }

    /// Reduces a sequence of changes to ascending, disjoint ranges.
    private static func normalized(_ changes: ArraySlice<ShareStateBatch>) -> [ShareStateBatch] {
        guard zip(changes, changes.dropFirst()).contains(where: { $0.last >= $1.first }) else { return Array(changes) }
        let middle = changes.startIndex + changes.count / 2
        return union(normalized(changes[..<middle]), changes: normalized(changes[middle...]))
    }

    /// Merges adjacent complete ranges.
    static func condensed(_ batches: [ShareStateBatch]) -> [ShareStateBatch] {
        var condensed: [ShareStateBatch] = []
        for batch in batches {
            guard var last = condensed.last, last.state.isFinal, batch.state.isFinal, last.last + 1 == batch.first
            else {
                condensed.append(batch)
                continue
            }
            last.last = batch.last
            // Keep the highest delivery count, so that no delayed write can revive these records.
            last.deliveryCount = max(last.deliveryCount, batch.deliveryCount)
            condensed[condensed.count - 1] = last
        }
        return condensed
    }

    static func clipped(_ batches: [ShareStateBatch], below end: Int64) -> [ShareStateBatch] {
        var kept = batches.filter { $0.first < end }
        if let index = kept.indices.last { kept[index].last = min(kept[index].last, end - 1) }
        return kept
    }

    static func clipped(_ batches: [ShareStateBatch], from start: Int64?) -> [ShareStateBatch] {
        guard let start, batches.contains(where: { $0.first < start }) else { return batches }
        return batches.compactMap { batch in
            guard batch.last >= start else { return nil }
            var rest = batch
            rest.first = max(batch.first, start)
            return rest
        }
    }

    /// Both inputs must be ascending and disjoint.
    static func union(_ stored: [ShareStateBatch], changes: [ShareStateBatch]) -> [ShareStateBatch] {
        var left = RemainingBatches(stored)
        var right = RemainingBatches(changes)
        var merged: [ShareStateBatch] = []
        merged.reserveCapacity(stored.count + changes.count)
        while let old = left.first, let new = right.first {
            if old.first < new.first {
                append(left.take(upTo: min(old.last, new.first - 1)), to: &merged)
            } else if new.first < old.first {
                append(right.take(upTo: min(new.last, old.first - 1)), to: &merged)
            } else {
                let end = min(old.last, new.last)
                let oldPart = left.take(upTo: end)
                let newPart = right.take(upTo: end)
                append(oldPart.outranks(newPart) ? oldPart : newPart, to: &merged)
            }
        }
        while let rest = left.first ?? right.first {
            append(left.first == nil ? right.take(upTo: rest.last) : left.take(upTo: rest.last), to: &merged)
        }
        return merged
    }

    private static func append(_ batch: ShareStateBatch, to merged: inout [ShareStateBatch]) {
        if let last = merged.last, last.last + 1 == batch.first, last.hasSameState(batch) {
            merged[merged.count - 1].last = batch.last
        } else {
            merged.append(batch)
        }
    }
}

/// A cursor that consumes ranges from the front.
struct RemainingBatches {
    private let batches: [ShareStateBatch]
    private var index = 0
    private(set) var first: ShareStateBatch?

    init(_ batches: [ShareStateBatch]) {
        self.batches = batches
        first = batches.first
    }

    /// Removes and returns the first range's offsets through `last`, which must be within that range.
    mutating func take(upTo last: Int64) -> ShareStateBatch {
        guard var taken = first else { preconditionFailure("no batches remain") }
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
