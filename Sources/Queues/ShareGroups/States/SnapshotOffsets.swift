// Tracks the log offset of each share state's latest snapshot, to find how far the log can be pruned. Estimates are
// always too low rather than too high.
//
// The log is one partition of `__share_group_state`. `ShareStateCoordinator` calls `add` when it emits a snapshot,
// `recorded` when the snapshot has a batch number, and `committed` when that batch is replicated and its offset is
// known.

import Basics

struct SnapshotOffsets {
    private struct UncommittedSnapshot {
        var key: SharePartitionKey
        var isTombstone: Bool
        /// The record is in one of these batches.
        var batches: ClosedRange<UInt64>
        /// The base offset of the first of those batches.
        var offset: Offset?
    }

    /// A lower bound on the offset of each state's last committed snapshot.
    private var offsets: [SharePartitionKey: Offset] = [:]
    /// Snapshots from the current operation, not yet assigned to a batch.
    private var unassigned: [(key: SharePartitionKey, isTombstone: Bool)] = []
    private var uncommitted: [UncommittedSnapshot] = []
    private var lastRecorded: UInt64 = 0
    private var lastCommitted: UInt64 = 0
    /// The base offset of the last committed batch.
    private var lastBatch: Offset?

    /// The offset below which the log can be pruned; nil if nothing has been written.
    var oldestNeeded: Offset? { offsets.values.min() ?? lastBatch }

    mutating func load(_ key: SharePartitionKey, at offset: Offset, isTombstone: Bool) {
        offsets[key] = isTombstone ? nil : offset
        lastBatch = offset
    }

    mutating func add(_ key: SharePartitionKey, isTombstone: Bool) { unassigned.append((key, isTombstone)) }

    /// Assigns the last operation's snapshots to batch `number`. A large operation may also span earlier batches.
    mutating func recorded(in number: UInt64) {
        let earliest = min(max(lastRecorded, lastCommitted + 1), number)
        for (key, isTombstone) in unassigned {
            uncommitted.append(UncommittedSnapshot(key: key, isTombstone: isTombstone, batches: earliest...number))
        }
        unassigned = []
        lastRecorded = number
    }

    /// Records that batch `number` was committed at `offset`. `isKnown` returns whether a key still has a state.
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
