// The state machine for one partition of `__share_group_state`, which holds the states of the share partitions that
// hash to it.
//
// Each state is stored as a snapshot followed by updates. The log is pruned below the oldest snapshot that is still
// current.
//
// It does no I/O. `CoordinatorDriver` appends its records, and reports their batch number (`recorded`) and then their
// log offset (`committed`).

package import Basics
package import Bytes
package import CoordinatorKit
package import KafkaProtocol

package typealias ShareStateResult = CoordinatorResult<ShareStateRecord>
package typealias ShareStateToken = ReplyToken<ShareStateReply>

package enum ShareStateReply: Sendable, Equatable {
    case done
    case state(ShareState)
    /// A packed state without its ranges, and one page of them. `next` is the offset of the following page, if any.
    case page(ShareState, ranges: ByteSlice, next: Int64?)
    /// Nil for a partition without a state.
    case summary(StoredShareState?)
    case refused(ErrorCode, reason: String)
}

/// I/O that the driver must perform.
package enum ShareStateEffect: Hashable, Sendable {
    /// Delete the log below this offset, which no state needs anymore.
    case prune(below: Offset)
}

package struct ShareStateCoordinator: CoordinatorCore {
    /// Per coordinator partition.
    static let maxStates = 1_000_000
    /// Limits the periodic snapshots per tick.
    private static let maxSnapshotsPerTick = 500

    package private(set) var states: [SharePartitionKey: StoredShareState] = [:]
    package var settings: ShareStateSettings
    /// The number of states for each topic.
    private var topics: [Uuid: Int] = [:]
    /// The end offset of the last metadata image that was checked for deleted topics.
    var imageEnd: Offset?
    private var offsets = SnapshotOffsets()
    private var lastPruned = Offset.zero
    private var effects: [ShareStateEffect] = []
    /// Whether a request has written since the last scan for old snapshots.
    private var hasNewRecords = false
    private var nextPrune: Instant?
    private var nextSnapshots: Instant?
    /// States that are due for a new snapshot.
    private var outdated: [SharePartitionKey] = []
    /// The ranges of the snapshot parts that were replayed last. Parts are discarded unless their snapshot record
    /// directly follows them.
    private var snapshotParts = PackedRanges()
    /// The state and its snapshot epoch when those parts were written. A log repair can remove the records between the
    /// parts of one state and the snapshot of another, which must not inherit its acknowledgements.
    private var partsOwner: (key: SharePartitionKey, epoch: Int32)?
    /// While loading, the log offset of the first of those parts.
    private var firstPartOffset = Offset.zero

    package init(_ settings: ShareStateSettings) { self.settings = settings }

    // MARK: Records

    package mutating func replay(_ record: ShareStateRecord, moment: Moment) {
        if case .update(let key, let value) = record, value.snapshotPart >= 0 {
            snapshotParts = value.snapshotPart == 0 ? PackedRanges() : parts(of: key, after: value.snapshotEpoch)
            partsOwner = (key, value.snapshotEpoch)
            return snapshotParts.append(page: value.packedRanges)
        }
        defer { if snapshotParts.count > 0 { snapshotParts = PackedRanges() } }
        switch record {
        case .snapshot(let key, nil):
            guard states.removeValue(forKey: key) != nil else { return }
            let count = (topics[key.topicId] ?? 1) - 1
            topics[key.topicId] = count > 0 ? count : nil
        case .snapshot(let key, let value?):
            if states[key] == nil { topics[key.topicId, default: 0] += 1 }
            states[key] = StoredShareState(value, parts: parts(of: key, after: value.snapshotEpoch &- 1))
        // An update without a snapshot is obsolete: its snapshot was pruned, or the state was deleted.
        case .update(let key, let value): states[key]?.apply(value)
        case .snapshotPart: preconditionFailure("a snapshot part must be encoded before it is replayed")
        case .other: break
        }
    }

    private func parts(of key: SharePartitionKey, after snapshotEpoch: Int32) -> PackedRanges {
        partsOwner?.key == key && partsOwner?.epoch == snapshotEpoch ? snapshotParts : PackedRanges()
    }

    package mutating func loaded(_ record: ShareStateRecord, at offset: Offset) {
        if case .update(_, let value) = record, value.snapshotPart == 0 { firstPartOffset = offset }
        guard case .snapshot(let key, let value) = record else { return }
        offsets.load(key, at: value?.isPacked == true ? firstPartOffset : offset, isTombstone: value == nil)
    }

    mutating func emit(_ record: ShareStateRecord, result: inout ShareStateResult, moment: Moment) {
        replay(record, moment: moment)
        if case .snapshot(let key, let value) = record { offsets.add(key, isTombstone: value == nil) }
        result.records.append(record)
        result.endPart()
        hasNewRecords = true
    }

    /// Replaces the state of `key` with `state`.
    mutating func emitSnapshot(
        of state: StoredShareState, key: SharePartitionKey, result: inout ShareStateResult, moment: Moment
    ) {
        let (packed, value) = state.nextSnapshot(at: moment.wallClock, settings: settings)
        // The parts repeat the fields of the current state, because they may reach the log without the snapshot.
        if let packed { emitParts(of: packed, after: states[key] ?? state, key: key, result: &result) }
        emit(.snapshot(key, value), result: &result, moment: moment)
    }

    /// Has the effect of emitting each part, but neither encodes nor copies the ranges, which can take many megabytes.
    private mutating func emitParts(
        of packed: PackedRanges, after current: StoredShareState, key: SharePartitionKey, result: inout ShareStateResult
    ) {
        let settings = settings.reserving(checkpointBytes: current.checkpoint.count)
        for (index, page) in packed.pages(maxBytes: settings.maxPartBytes).enumerated() {
            result.records.append(.snapshotPart(key, current.snapshotPart(index), ranges: page))
            result.endPart()
        }
        snapshotParts = packed
        partsOwner = (key, current.snapshotEpoch)
    }

    /// Whether the state of `key` is in Kafka's format, and `updates` would make it too large for that.
    mutating func outgrowsRecord(_ key: SharePartitionKey, with updates: [ShareUpdateValue]) -> Bool {
        let count = updates.reduce(0) { $0 + $1.stateBatches.count }
        let settings = settings.reserving(checkpointBytes: updates.first?.checkpoint.count ?? 0)
        // Each changed range can split an existing one.
        guard count > 0, (states[key]?.maxBatchCount ?? 0) + 2 * count > settings.maxBatches else { return false }
        // Tighten the bound, so that the following writes pass the cheap test again.
        states[key]?.mergeRecent()
        guard var updated = states[key] else { return false }
        for update in updates { updated.apply(update) }
        return max(count, updated.state.batches.count) > settings.maxBatches
    }

    package mutating func recorded(in number: UInt64) { offsets.recorded(in: number) }

    package mutating func committed(_ number: UInt64, at offset: Offset) {
        offsets.committed(number, at: offset) { states[$0] != nil }
    }

    /// No request is ever parked here.
    package mutating func cancelReply(_ request: RequestNumber) {}

    package mutating func takeEffects() -> [ShareStateEffect] {
        guard !effects.isEmpty else { return [] }
        defer { effects = [] }
        return effects
    }

    // MARK: Timers

    package mutating func loaded(_ moment: Moment) -> ShareStateResult {
        nextPrune = moment.now + settings.pruneInterval
        nextSnapshots = moment.now + settings.snapshotInterval
        hasNewRecords = true
        imageEnd = nil
        return ShareStateResult()
    }

    package var nextDeadline: Instant? { [nextPrune, nextSnapshots].compactMap(\.self).min() }

    package mutating func tick(_ moment: Moment) -> ShareStateResult {
        var result = ShareStateResult()
        if let due = nextSnapshots, due <= moment.now { refreshOldSnapshots(&result, moment: moment) }
        if let due = nextPrune, due <= moment.now {
            nextPrune = moment.now + settings.pruneInterval
            if let offset = offsets.oldestNeeded, offset > lastPruned {
                lastPruned = offset
                effects.append(.prune(below: offset))
            }
        }
        return result
    }

    /// Rewrites the snapshots of idle states, which would otherwise prevent pruning. Writes nothing if the whole
    /// partition is idle.
    private mutating func refreshOldSnapshots(_ result: inout ShareStateResult, moment: Moment) {
        if outdated.isEmpty, hasNewRecords {
            let limit = moment.wallClock.milliseconds - settings.snapshotInterval.wholeMilliseconds
            outdated = states.filter { $0.value.snapshotMs <= limit }.keys.sorted(by: >)
            hasNewRecords = false
        }
        let wasIdle = !hasNewRecords
        for _ in 0..<min(outdated.count, ShareStateCoordinator.maxSnapshotsPerTick) {
            let key = outdated.removeLast()
            guard let stored = states[key] else { continue }
            emitSnapshot(of: stored, key: key, result: &result, moment: moment)
            // Other writes queue behind a packed snapshot, which can have megabytes.
            if stored.isPacked { break }
        }
        if wasIdle { hasNewRecords = false }
        nextSnapshots = moment.now + (outdated.isEmpty ? settings.snapshotInterval : .milliseconds(10))
    }

    // MARK: Topics

    /// Deletes the states of deleted topics.
    package mutating func removeTopics(_ moment: Moment, where isDeleted: (Uuid) -> Bool) -> ShareStateResult {
        var result = ShareStateResult()
        let deleted = Set(topics.keys.filter(isDeleted))
        guard !deleted.isEmpty else { return result }
        for key in states.keys.filter({ deleted.contains($0.topicId) }).sorted() {
            emit(.snapshot(key, nil), result: &result, moment: moment)
        }
        return result
    }
}
