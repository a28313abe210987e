// The state machine for one partition of `__share_group_state`, which holds the states of the share partitions that
// hash to it.
//
// Each state is stored as a snapshot followed by updates. The log is pruned below the oldest snapshot that is still
// current.
//
// It does no I/O. `CoordinatorDriver` appends its records, and reports their batch number (`recorded`) and then their
// log offset (`committed`).

package import Basics
package import CoordinatorKit
package import KafkaProtocol

package typealias ShareStateResult = CoordinatorResult<ShareStateRecord>
package typealias ShareStateToken = ReplyToken<ShareStateReply>

package enum ShareStateReply: Sendable, Equatable {
    case done
    case state(ShareState)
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

    package init(_ settings: ShareStateSettings) { self.settings = settings }

    // MARK: Records

    package mutating func replay(_ record: ShareStateRecord, moment: Moment) {
        switch record {
        case .snapshot(let key, nil):
            guard states.removeValue(forKey: key) != nil else { return }
            let count = (topics[key.topicId] ?? 1) - 1
            topics[key.topicId] = count > 0 ? count : nil
        case .snapshot(let key, let value?):
            if states[key] == nil { topics[key.topicId, default: 0] += 1 }
            states[key] = StoredShareState(value)
        // An update without a snapshot is obsolete: its snapshot was pruned, or the state was deleted.
        case .update(let key, let value): states[key]?.apply(value)
        case .other: break
        }
    }

    package mutating func loaded(_ record: ShareStateRecord, at offset: Offset) {
        if case .snapshot(let key, let value) = record { offsets.load(key, at: offset, isTombstone: value == nil) }
    }

    mutating func emit(_ record: ShareStateRecord, result: inout ShareStateResult, moment: Moment) {
        replay(record, moment: moment)
        if case .snapshot(let key, let value) = record { offsets.add(key, isTombstone: value == nil) }
        result.records.append(record)
        result.endPart()
        hasNewRecords = true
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
        for key in outdated.suffix(ShareStateCoordinator.maxSnapshotsPerTick).reversed() {
            guard let stored = states[key] else { continue }
            emit(.snapshot(key, stored.nextSnapshot(at: moment.wallClock)), result: &result, moment: moment)
        }
        if wasIdle { hasNewRecords = false }
        outdated.removeLast(min(outdated.count, ShareStateCoordinator.maxSnapshotsPerTick))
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
