// The committed state of groups, so that admin tools and starting consumers can read without waiting for newer records
// to replicate.
//
// The coordinator's live state includes uncommitted records. This view saves the state from before each uncommitted
// batch and drops it when the batch commits. A read therefore costs time proportional to the group's uncommitted
// changes, and many members joining at once cost one copy of the group.
//
// In this file, "committed" means replicated in `__consumer_offsets`. It does not refer to transactions.

import Basics
import CoordinatorKit
import KafkaProtocol

/// The state of a group of any type at one point in the log.
enum GroupSnapshot: Sendable {
    case missing
    case classic(ClassicGroup)
    case consumer(ConsumerGroup)
    case share(ShareGroup)
    indirect case streams(StreamsGroup)
}

/// The state before each uncommitted batch.
struct CommittedView: Sendable {
    /// An offset before a change; nil if there was none.
    struct PreviousOffset: Sendable {
        fileprivate var step: UInt64
        var partition: TopicPartition
        var offset: CommittedOffset?
    }

    fileprivate struct UndoLog: Sendable {
        var offsets: [PreviousOffset] = []
        var groups: [(step: UInt64, group: GroupSnapshot)] = []
        /// Above this many entries, those for the same partition are merged.
        var maxOffsets = 1000

        var isEmpty: Bool { offsets.isEmpty && groups.isEmpty }
    }

    private var undoLogs: [String: UndoLog] = [:]
    /// The current step, starting at 1. A step covers the changes since the last batch.
    private var step: UInt64 = 1
    /// The groups that each step has changed, in order.
    private var changes = Queue<(step: UInt64, groupId: String)>()
    /// The last step of each batch that is not committed.
    private var batches = Queue<(number: UInt64, step: UInt64)>()

    // MARK: Reading

    /// The group before its first uncommitted record; nil if all its records are committed.
    func group(_ groupId: String) -> GroupSnapshot? { undoLogs[groupId]?.groups.first?.group }

    /// Groups with an uncommitted change.
    var changedGroups: [String] { undoLogs.filter { !$0.value.groups.isEmpty }.keys.sorted() }

    /// The previous values of offsets with uncommitted changes, newest first.
    func offsets(of groupId: String) -> some Sequence<PreviousOffset> { (undoLogs[groupId]?.offsets ?? []).reversed() }

    // MARK: Saving previous state

    mutating func savePrevious(_ groupId: String, group: GroupSnapshot) {
        touch(groupId)
        // Only the state before a step's first change is needed.
        guard undoLogs[groupId]?.groups.last?.step != step else { return }
        undoLogs[groupId, default: UndoLog()].groups.append((step, group))
    }

    mutating func savePrevious(_ groupId: String, partition: TopicPartition, offset: CommittedOffset?) {
        touch(groupId)
        undoLogs[groupId, default: UndoLog()].add(PreviousOffset(step: step, partition: partition, offset: offset))
    }

    private mutating func touch(_ groupId: String) {
        if let last = changes.last, last.step == step, last.groupId == groupId { return }
        changes.append((step, groupId))
    }

    /// Associates the changes since the last call with batch `number`, the last batch that contains any of them.
    mutating func recorded(in number: UInt64) {
        if let last = batches.last, last.number == number { return mergeStep(last.step) }
        batches.append((number, step))
        step += 1
    }

    /// Merges the current step into step `earlier`, because their records share a batch.
    private mutating func mergeStep(_ earlier: UInt64) {
        var groupIds: [String] = []
        while let last = changes.last, last.step == step {
            changes.removeLast()
            undoLogs[last.groupId]?.merge(step, to: earlier)
            groupIds.append(last.groupId)
        }
        for groupId in groupIds.reversed() where changes.last.map({ $0 != (earlier, groupId) }) ?? true {
            changes.append((earlier, groupId))
        }
    }

    /// Discards the undo entries of committed batches.
    mutating func committed(upTo number: UInt64) {
        var last: UInt64?
        while let first = batches.first, first.number <= number {
            last = first.step
            batches.removeFirst()
        }
        guard let last else { return }
        var groupIds: Set<String> = []
        while let first = changes.first, first.step <= last {
            groupIds.insert(first.groupId)
            changes.removeFirst()
        }
        for groupId in groupIds {
            undoLogs[groupId]?.forget(upTo: last)
            if undoLogs[groupId]?.isEmpty ?? false { undoLogs[groupId] = nil }
        }
    }
}

/// A FIFO queue with amortized constant-time removal.
private struct Queue<Element: Sendable>: Sendable {
    private var elements: [Element] = []
    private var start = 0

    var first: Element? { start < elements.count ? elements[start] : nil }
    var last: Element? { start < elements.count ? elements.last : nil }

    mutating func append(_ element: Element) { elements.append(element) }

    mutating func removeLast() { elements.removeLast() }

    mutating func removeFirst() {
        start += 1
        guard start == elements.count || start > 1000 && 2 * start > elements.count else { return }
        elements.removeFirst(start)
        start = 0
    }
}

extension CommittedView.UndoLog {
    fileprivate mutating func add(_ previous: CommittedView.PreviousOffset) {
        offsets.append(previous)
        guard offsets.count > maxOffsets else { return }
        // Offset commits can pile up while replication is stalled. Keep only each partition's oldest value, until its
        // latest change commits.
        var indexes: [TopicPartition: Int] = [:]
        var merged: [CommittedView.PreviousOffset] = []
        for previous in offsets {
            if let index = indexes[previous.partition] {
                merged[index].step = previous.step
            } else {
                indexes[previous.partition] = merged.count
                merged.append(previous)
            }
        }
        offsets = merged
        maxOffsets = max(1000, 2 * merged.count)
    }

    /// Merges `step` into `earlier`, keeping the older group snapshot.
    fileprivate mutating func merge(_ step: UInt64, to earlier: UInt64) {
        for index in offsets.indices.reversed() {
            guard offsets[index].step == step else { break }
            offsets[index].step = earlier
        }
        guard groups.last?.step == step, let last = groups.popLast(), groups.last?.step != earlier else { return }
        groups.append((earlier, last.group))
    }

    fileprivate mutating func forget(upTo step: UInt64) {
        offsets.removeAll { $0.step <= step }
        groups.removeAll { $0.step <= step }
    }
}

extension GroupCoordinator {
    // MARK: Committed state

    /// The committed state of the group.
    func committedGroup(_ groupId: String) -> GroupSnapshot {
        if let previous = committedView.group(groupId) { return previous }
        return group(groupId)
    }

    /// The group's live state, including uncommitted records.
    func group(_ groupId: String) -> GroupSnapshot {
        if let group = classicGroups[groupId] { return .classic(group) }
        if let group = consumerGroups[groupId] { return .consumer(group) }
        if let group = streamsGroups[groupId] { return .streams(group) }
        return shareGroups[groupId].map { .share($0) } ?? .missing
    }

    /// The committed offsets of the group, without uncommitted records.
    func committedOffsets(of groupId: String) -> OffsetStore.ByTopic {
        var known = offsets[groupId]
        for previous in committedView.offsets(of: groupId) {
            known[previous.partition.topic, default: [:]][previous.partition.partition] = previous.offset
        }
        return known.filter { !$0.value.isEmpty }
    }

    /// Partitions whose offset has an uncommitted change.
    func uncommittedPartitions(of groupId: String) -> Set<TopicPartition> {
        Set(committedView.offsets(of: groupId).map(\.partition))
    }

    // MARK: Saving previous state

    /// Saves the state that `record` is about to change.
    mutating func savePreviousState(of record: GroupRecord) {
        switch record {
        case .offset(let key, _):
            if !exists(key.group) { committedView.savePrevious(key.group, group: .missing) }
            let known = offsets.offset(key.group, topic: key.topic, partition: key.partition)
            committedView.savePrevious(key.group, partition: TopicPartition(key.topic, key.partition), offset: known)
        case .classicGroup(let key, _): committedView.savePrevious(key.group, group: group(key.group).withoutTimers)
        default: break
        }
    }

    /// Runs `change`, and saves the group's previous state if `change` wrote records.
    mutating func mutateGroup<Value>(
        _ groupId: String, result: inout GroupResult, change: (inout GroupCoordinator, inout GroupResult) -> Value
    ) -> Value {
        // Omit in-memory state from the snapshot, or every change would trigger a copy-on-write of it.
        let previous = group(groupId).withoutTimers
        let count = result.records.count
        let value = change(&self, &result)
        if case .consumer(let before) = previous, let after = consumerGroups[groupId] {
            precondition(after.epoch >= before.epoch, "the group epoch must not decrease")
        }
        if result.records.count > count { committedView.savePrevious(groupId, group: previous) }
        return value
    }

    package mutating func recorded(in number: UInt64) { committedView.recorded(in: number) }

    package mutating func committed(upTo number: UInt64) { committedView.committed(upTo: number) }
}

extension GroupSnapshot {
    fileprivate var withoutTimers: GroupSnapshot {
        switch self {
        case .consumer(let group): return .consumer(group.withoutTimers)
        case .streams(var group):
            group.timers = MemberTimers()
            group.history = GroupHistory()
            return .streams(group)
        default: return self
        }
    }
}

extension ConsumerGroup {
    /// The group without its timers and other in-memory state.
    fileprivate var withoutTimers: ConsumerGroup {
        var group = self
        group.timers = MemberTimers()
        group.history = GroupHistory()
        group.reservedMemberIds = []
        group.matching = nil
        return group
    }
}
