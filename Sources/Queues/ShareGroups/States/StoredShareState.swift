// A share partition's state at its coordinator, with the epochs and snapshot bookkeeping.
//
// A batch here is a range of offsets with the same delivery state. The checkpoint is an encoded `ShareCheckpoint` from
// the partition leader; one with an older revision never replaces a newer one. In records, -1 stands for an unknown
// start offset or count.

import Basics
package import Bytes
import KafkaProtocol

package struct StoredShareState: Equatable, Sendable {
    /// The state without the ranges in `recent`.
    private var merged: ShareState
    /// Recent updates of a large state, oldest first. They are merged lazily, so that an update's cost does not depend
    /// on the state's size.
    private var recent: [ShareStateBatch] = []
    /// The highest epoch of a leader that has read the state. Earlier leaders are fenced.
    package internal(set) var leaderEpoch: Int32
    /// The number of the last snapshot.
    package internal(set) var snapshotEpoch: Int32
    /// Updates since the last snapshot.
    package internal(set) var updateCount = 0
    /// When the state was first written.
    var createdMs: Int64
    /// When the last snapshot was written.
    var snapshotMs: Int64

    /// Creates a newly initialized state.
    init(_ state: ShareState, leaderEpoch: Int32, snapshotEpoch: Int32, at time: Timestamp) {
        merged = state
        self.leaderEpoch = leaderEpoch
        self.snapshotEpoch = snapshotEpoch
        createdMs = time.milliseconds
        snapshotMs = time.milliseconds
    }

    package var state: ShareState {
        var state = merged
        if !recent.isEmpty || merged.batches.first?.first ?? .max < startOffset ?? 0 {
            state.batches = ShareStateMerge.merged(merged.batches, changes: recent, from: startOffset)
        }
        return state
    }

    var stateEpoch: Int32 { merged.stateEpoch }
    var startOffset: Int64? { merged.startOffset }
    var completeCount: Int32? { merged.completeCount }
    var checkpoint: ByteSlice { merged.checkpoint }
    /// An upper bound on the number of ranges.
    var maxBatchCount: Int { merged.batches.count + 2 * recent.count }

    /// Whether the next write should be a snapshot. Large states get them less often, because the cost grows with the
    /// number of ranges.
    func needsSnapshot(after count: Int) -> Bool {
        updateCount >= count && (merged.batches.count <= 500 || updateCount >= merged.batches.count)
    }

    // MARK: Records

    init(_ value: ShareSnapshotValue) {
        merged = ShareState(
            stateEpoch: value.stateEpoch, startOffset: value.startOffset.ifNotNegative,
            completeCount: value.deliveryCompleteCount.ifNotNegative,
            batches: ShareStateMerge.merged(
                [], changes: value.stateBatches.compactMap { ShareStateBatch($0) }, from: nil))
        merged.checkpoint = ByteSlice(value.checkpoint.array)
        leaderEpoch = value.leaderEpoch
        snapshotEpoch = value.snapshotEpoch
        createdMs = value.createTimestamp
        snapshotMs = value.writeTimestamp
    }

    mutating func apply(_ update: ShareUpdateValue) {
        if let start = update.startOffset.ifNotNegative { merged.startOffset = start }
        merged.completeCount = update.deliveryCompleteCount.ifNotNegative
        for fields in update.stateBatches { if let batch = ShareStateBatch(fields) { recent.append(batch) } }
        if merged.batches.count <= ShareStateMerge.maxExactRanges || 4 * recent.count > merged.batches.count {
            merged = state
            recent = []
        }
        // A copy, because the slice would keep a whole request or log chunk in memory.
        if update.checkpoint != merged.checkpoint { merged.checkpoint = ByteSlice(update.checkpoint.array) }
        leaderEpoch = max(leaderEpoch, update.leaderEpoch)
        updateCount += 1
    }

    mutating func truncate(to end: Int64) {
        merged = state
        recent = []
        merged.truncate(to: end)
    }

    /// Builds the next snapshot record from the full state.
    func nextSnapshot(at time: Timestamp) -> ShareSnapshotValue {
        ShareSnapshotValue {
            $0.snapshotEpoch = snapshotEpoch &+ 1
            $0.stateEpoch = stateEpoch
            $0.leaderEpoch = leaderEpoch
            $0.startOffset = startOffset ?? -1
            $0.deliveryCompleteCount = completeCount ?? -1
            $0.checkpoint = checkpoint
            $0.createTimestamp = createdMs
            $0.writeTimestamp = time.milliseconds
            $0.stateBatches = state.batches.map { ShareSnapshotValue.StateBatch($0) }
        }
    }

    /// Builds the update record for a change. It contains only the changed ranges.
    func update(with change: ShareStateChange) -> ShareUpdateValue {
        let start = max(change.startOffset ?? -1, startOffset ?? -1)
        precondition(change.leaderEpoch >= leaderEpoch, "a write must not come from a fenced leader")
        let isStale = !change.checkpoint.isEmpty && change.revision < ShareCheckpoint.revision(of: checkpoint)
        return ShareUpdateValue {
            $0.checkpoint = isStale ? checkpoint : change.checkpoint
            $0.snapshotEpoch = snapshotEpoch
            $0.leaderEpoch = max(leaderEpoch, change.leaderEpoch)
            $0.startOffset = start
            $0.deliveryCompleteCount = mergedCompleteCount(with: change) ?? -1
            $0.stateBatches = ShareStateMerge.merged([], changes: change.batches, from: start.ifNotNegative)
                .map { ShareUpdateValue.StateBatch($0) }
        }
    }

    /// The complete count after `change`. A count is relative to its start offset, so that of a delayed write with an
    /// older start offset is ignored.
    private func mergedCompleteCount(with change: ShareStateChange) -> Int32? {
        let new = change.startOffset ?? -1
        let existing = startOffset ?? -1
        if new > existing { return change.completeCount }
        if new < existing { return completeCount }
        return max(change.completeCount ?? -1, completeCount ?? -1).ifNotNegative
    }
}

/// A partition leader's write.
package struct ShareStateChange: Sendable {
    package var stateEpoch: Int32
    package var leaderEpoch: Int32
    package var startOffset: Int64?
    package var completeCount: Int32?
    package var batches: [ShareStateBatch]
    package var checkpoint = ByteSlice.empty
    /// If set, the state of all records from this offset on is discarded.
    package var truncationOffset: Int64?

    var revision: Int64 { ShareCheckpoint.revision(of: checkpoint) }

    package init(
        stateEpoch: Int32, leaderEpoch: Int32, startOffset: Int64?, completeCount: Int32?, batches: [ShareStateBatch]
    ) {
        self.stateEpoch = stateEpoch
        self.leaderEpoch = leaderEpoch
        self.startOffset = startOffset
        self.completeCount = completeCount
        self.batches = batches
    }
}
