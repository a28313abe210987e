// A share partition's state at its coordinator, with the epochs and snapshot bookkeeping.
//
// A batch here is a range of offsets with the same delivery state. The checkpoint is an encoded `ShareCheckpoint` from
// the partition leader; one with an older revision never replaces a newer one. In records, -1 stands for an unknown
// start offset or count.
//
// A state is stored in Kafka's format while its snapshot fits into one record. A larger state is packed
// (`PackedRanges`), and stored in tagged fields that older releases and Apache Kafka ignore:
//
// - Its snapshot is a series of parts, followed by the snapshot record that makes them take effect.
// - Other coordinators see only the start offset and a subset of the ranges, so they may redeliver but never skip.
// - An update from such a coordinator discards the packed ranges, because they may be wrong by then.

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
    /// The number of packed ranges in those updates.
    private var packedChangeCount = 0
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
    package var startOffset: Int64? { merged.startOffset }
    var completeCount: Int32? { merged.completeCount }
    var checkpoint: ByteSlice { merged.checkpoint }
    var isPacked: Bool { merged.packed != nil }
    /// An upper bound on the number of ranges; exact after `mergeRecent`.
    var maxBatchCount: Int { merged.packed?.count ?? merged.batches.count + 2 * recent.count }

    /// Whether the next write should be a snapshot. Large states get them less often, because the cost grows with the
    /// number of ranges.
    func needsSnapshot(_ settings: ShareStateSettings) -> Bool {
        if let count = merged.packed?.count {
            // Return to Kafka's format as soon as the state fits easily.
            return count <= settings.maxBatches / 2 || 32 * updateCount + 4 * packedChangeCount >= count
        }
        return updateCount >= settings.updatesPerSnapshot
            && (merged.batches.count <= 500 || updateCount >= merged.batches.count)
    }

    /// Whether the leader that sent `change` loaded an earlier state. False if the revisions cannot tell, because Apache
    /// Kafka or an older release has initialized or led the share partition.
    func wasInitialized(after change: ShareStateChange) -> Bool {
        let first = ShareCheckpoint.firstRevision(createdMs: createdMs)
        guard !change.checkpoint.isEmpty, first <= ShareCheckpoint.revision(of: checkpoint) else { return false }
        return change.revision < first || ShareCheckpoint.isTooFarAhead(change.revision, of: checkpoint)
    }

    // MARK: Records

    /// `parts` are the ranges of the snapshot parts that preceded `value`.
    init(_ value: ShareSnapshotValue, parts: PackedRanges) {
        merged = ShareState(
            stateEpoch: value.stateEpoch, startOffset: value.startOffset.ifNotNegative,
            completeCount: value.deliveryCompleteCount.ifNotNegative,
            batches: ShareStateMerge.merged(
                [], changes: value.stateBatches.compactMap { ShareStateBatch($0) }, from: nil))
        merged.checkpoint = value.checkpoint.copied()
        if value.isPacked {
            merged.packed = parts
            merged.completeCount = value.packedCompleteCount.ifNotNegative
        }
        leaderEpoch = value.leaderEpoch
        snapshotEpoch = value.snapshotEpoch
        createdMs = value.createTimestamp
        snapshotMs = value.writeTimestamp
    }

    mutating func apply(_ update: ShareUpdateValue) {
        if let start = update.startOffset.ifNotNegative { merged.startOffset = start }
        if update.isPacked { applyPackedRanges(of: update) } else { applyBatches(of: update) }
        // A copy, because the slice would keep a whole request or log chunk in memory.
        if update.checkpoint != merged.checkpoint { merged.checkpoint = update.checkpoint.copied() }
        leaderEpoch = max(leaderEpoch, update.leaderEpoch)
        updateCount += 1
    }

    private mutating func applyBatches(of update: ShareUpdateValue) {
        merged.packed = nil
        merged.completeCount = update.deliveryCompleteCount.ifNotNegative
        for fields in update.stateBatches { if let batch = ShareStateBatch(fields) { recent.append(batch) } }
        if merged.batches.count <= ShareStateMerge.maxExactRanges || 4 * recent.count > merged.batches.count {
            mergeRecent()
        }
    }

    private mutating func applyPackedRanges(of update: ShareUpdateValue) {
        var changes = PackedRanges()
        changes.append(page: update.packedRanges)
        let start = startOffset ?? 0
        merged.packed?.remove(below: start)
        merged.packed?.merge(Array(changes.batches))
        merged.completeCount = update.packedCompleteCount.ifNotNegative
        packedChangeCount += changes.count
    }

    mutating func mergeRecent() {
        merged = state
        recent = []
    }

    mutating func truncate(to end: Int64) {
        mergeRecent()
        merged.truncate(to: end)
    }

    /// Keeps only the ranges that a coordinator without packed states would see.
    mutating func discardPackedRanges(_ settings: ShareStateSettings) {
        guard let packed = merged.packed.take() else { return }
        merged.batches = StoredShareState.subset(of: packed, settings: settings)
        merged.completeCount = nil
    }

    /// The first ranges, few enough to leave space for further writes, and the last one. A leader needs that to
    /// notice that the state is ahead of its log.
    private static func subset(of packed: PackedRanges, settings: ShareStateSettings) -> [ShareStateBatch] {
        var subset = Array(packed.batches.prefix(min(1024, settings.maxBatches / 4)))
        if let last = packed.last, last != subset.last { subset.append(last) }
        return subset
    }

    /// Builds the next snapshot record from the full state, and the packed ranges that must precede it, if any.
    func nextSnapshot(at time: Timestamp, settings: ShareStateSettings) -> (
        packed: PackedRanges?, value: ShareSnapshotValue
    ) {
        let state = state
        let settings = settings.reserving(checkpointBytes: checkpoint.count)
        var value = ShareSnapshotValue {
            $0.snapshotEpoch = snapshotEpoch &+ 1
            $0.stateEpoch = stateEpoch
            $0.leaderEpoch = leaderEpoch
            $0.startOffset = startOffset ?? -1
            $0.checkpoint = checkpoint
            $0.createTimestamp = createdMs
            $0.writeTimestamp = time.milliseconds
        }
        guard state.packed?.count ?? state.batches.count > settings.maxBatches else {
            value.deliveryCompleteCount = completeCount ?? -1
            value.stateBatches = state.allBatches.map { ShareSnapshotValue.StateBatch($0) }
            return (nil, value)
        }
        let packed = state.packed ?? PackedRanges(state.batches)
        value.isPacked = true
        value.packedCompleteCount = completeCount ?? -1
        value.stateBatches = StoredShareState.subset(of: packed, settings: settings).map {
            ShareSnapshotValue.StateBatch($0)
        }
        return (packed, value)
    }

    /// Builds the record for a part of the next snapshot, without its ranges. To other coordinators, it is an empty
    /// update.
    func snapshotPart(_ index: Int) -> ShareUpdateValue {
        ShareUpdateValue {
            $0.checkpoint = checkpoint
            $0.snapshotEpoch = snapshotEpoch
            $0.leaderEpoch = leaderEpoch
            $0.startOffset = startOffset ?? -1
            $0.snapshotPart = Int32(clamping: index)
        }
    }

    /// Builds the update records for a change. They contain only the changed ranges.
    func updates(with change: ShareStateChange, settings: ShareStateSettings) -> [ShareUpdateValue] {
        let start = max(change.startOffset ?? -1, startOffset ?? -1)
        precondition(change.leaderEpoch >= leaderEpoch, "a write must not come from a fenced leader")
        let isStale = !change.checkpoint.isEmpty && change.revision < ShareCheckpoint.revision(of: checkpoint)
        let batches = ShareStateMerge.merged([], changes: change.batches, from: start.ifNotNegative)
        var update = ShareUpdateValue {
            $0.checkpoint = isStale ? checkpoint : change.checkpoint
            $0.snapshotEpoch = snapshotEpoch
            $0.leaderEpoch = max(leaderEpoch, change.leaderEpoch)
            $0.startOffset = start
        }
        guard isPacked else {
            update.deliveryCompleteCount = mergedCompleteCount(with: change) ?? -1
            update.stateBatches = batches.map { ShareUpdateValue.StateBatch($0) }
            return [update]
        }
        update.isPacked = true
        update.packedCompleteCount = mergedCompleteCount(with: change) ?? -1
        let maxBytes = settings.reserving(checkpointBytes: update.checkpoint.count).maxRangeBytes
        return PackedRanges(batches).pages(maxBytes: maxBytes).map {
            update.packedRanges = $0.encoded
            return update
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
