// Tracks the log offset of each share state's latest snapshot, to find how far the log can be pruned. Estimates are
// always too low rather than too high.

import Basics

struct SnapshotOffsets {
    private struct Written {
        var key: SharePartitionKey
        var isTombstone: Bool
        /// The record is in one of these batches.
        var batches: ClosedRange<UInt64>
        /// Where the first of them begins.
        var offset: Offset?
    }

    /// The offset of the last committed snapshot, or one before it.
    private var offsets: [SharePartitionKey: Offset] = [:]
    /// Snapshots from the current operation, not yet assigned to a batch.
    private var decided: [(key: SharePartitionKey, isTombstone: Bool)] = []
    private var uncommitted: [Written] = []
    private var lastRecorded: UInt64 = 0
    private var lastCommitted: UInt64 = 0
    /// Where the last committed batch begins.
    private var lastBatch: Offset?

    /// The offset below which no state needs a record; nil if nothing was written yet.
    var oldestNeeded: Offset? { offsets.values.min() ?? lastBatch }

    mutating func load(_ key: SharePartitionKey, at offset: Offset, isTombstone: Bool) {
        offsets[key] = isTombstone ? nil : offset
        lastBatch = offset
    }

    mutating func add(_ key: SharePartitionKey, isTombstone: Bool) { decided.append((key, isTombstone)) }

    /// The records of the last decision are in the batch `number` or, if they are many, also in earlier ones.
    mutating func recorded(in number: UInt64) {
        let earliest = min(max(lastRecorded, lastCommitted + 1), number)
        for (key, isTombstone) in decided {
            uncommitted.append(Written(key: key, isTombstone: isTombstone, batches: earliest...number))
        }
        decided = []
        lastRecorded = number
    }

    /// The batch `number` begins at `offset` and is committed. `isKnown` tells whether a key has a state.
    mutating func committed(_ number: UInt64, at offset: Offset, isKnown: (SharePartitionKey) -> Bool) {
        lastCommitted = number
        lastBatch = offset
        guard !uncommitted.isEmpty else { return }
        for index in uncommitted.indices where uncommitted[index].batches.lowerBound <= number {
            let start = uncommitted[index].offset ?? offset
            uncommitted[index].offset = start
            let written = uncommitted[index]
            guard written.batches.upperBound <= number else { continue }
            if !written.isTombstone {
                offsets[written.key] = start
            } else if !isKnown(written.key) {
                offsets[written.key] = nil
            }
        }
        uncommitted.removeAll { $0.batches.upperBound <= number }
    }
}
