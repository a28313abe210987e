// The committed state of groups, for reads that need not wait while newer records are being replicated: those of tools, and of
// members that begin to read.
//
// Rule: the state of the coordinator includes records that are not committed yet. This file keeps the state from before each batch
// of such records, and forgets it at the commit. So a read costs only as much as the group has uncommitted changes, and many members
// that come at once cost one copy of their group.

import Basics
import Coordination
import WireProtocol

/// A group before an uncommitted change.
enum FormerGroup: Sendable {
    case missing
    case classic(ClassicGroup)
    case consumer(ConsumerGroup)
    case share(ShareGroup)
    indirect case streams(StreamsGroup)
}

/// The state before each uncommitted batch.
struct CommittedView: Sendable {
    /// An offset before a change; nil if there was none.
    struct FormerOffset: Sendable {
        fileprivate var step: UInt64
        var partition: TopicPartition
        var offset: CommittedOffset?
    }

    fileprivate struct Formers: Sendable {
        var offsets: [FormerOffset] = []
        var groups: [(step: UInt64, group: FormerGroup)] = []
        /// The number of offsets at which those of the same partition are merged.
        var offsetsMax = 1000

        var isEmpty: Bool { offsets.isEmpty && groups.isEmpty }
    }

    private var formers: [String: Formers] = [:]
    /// The number of the present step, counted from 1: the changes since the last batch. It begins anew with each batch.
    private var step: UInt64 = 1
    /// The groups that each step has changed, in order.
    private var changes = Queue<(step: UInt64, groupId: String)>()
    /// The last step of each batch that is not committed.
    private var batches = Queue<(number: UInt64, step: UInt64)>()

    // MARK: Reading

    /// The group before its first uncommitted record; nil if all its records are committed.
    func group(_ groupId: String) -> FormerGroup? { formers[groupId]?.groups.first?.group }

    /// Groups with an uncommitted change.
    var changedGroups: [String] { formers.filter { !$0.value.groups.isEmpty }.keys.sorted() }

    /// Offsets with an uncommitted change, the last change first.
    func offsets(of groupId: String) -> some Sequence<FormerOffset> { (formers[groupId]?.offsets ?? []).reversed() }

    // MARK: Keeping

    mutating func keep(_ groupId: String, _ group: FormerGroup) {
        touch(groupId)
        // Only the state before the first change of a step counts.
        guard formers[groupId]?.groups.last?.step != step else { return }
        formers[groupId, default: Formers()].groups.append((step, group))
    }

    mutating func keep(_ groupId: String, _ partition: TopicPartition, _ offset: CommittedOffset?) {
        touch(groupId)
        formers[groupId, default: Formers()].add(FormerOffset(step: step, partition: partition, offset: offset))
    }

    private mutating func touch(_ groupId: String) {
        if let last = changes.last, last.step == step, last.groupId == groupId { return }
        changes.append((step, groupId))
    }

    /// The records since the last call are in the batch `number`, or in earlier ones.
    mutating func recorded(in number: UInt64) {
        if let last = batches.last, last.number == number { return joinStep(last.step) }
        batches.append((number, step))
        step += 1
    }

    /// Counts the changes of the present step as part of `earlier`, whose batch has their records, too.
    private mutating func joinStep(_ earlier: UInt64) {
        var groupIds: [String] = []
        while let last = changes.last, last.step == step {
            changes.removeLast()
            formers[last.groupId]?.join(step, to: earlier)
            groupIds.append(last.groupId)
        }
        for groupId in groupIds.reversed() where changes.last.map({ $0 != (earlier, groupId) }) ?? true {
            changes.append((earlier, groupId))
        }
    }

    /// Forgets the state before records that are committed now.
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
            formers[groupId]?.forget(upTo: last)
            if formers[groupId]?.isEmpty ?? false { formers[groupId] = nil }
        }
    }
}

/// A queue whose first element is removed without moving the others.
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

extension CommittedView.Formers {
    fileprivate mutating func add(_ former: CommittedView.FormerOffset) {
        offsets.append(former)
        guard offsets.count > offsetsMax else { return }
        // A member may commit often while no record is committed. Of each partition only the oldest offset is needed, until the
        // last change is committed.
        var indexes: [TopicPartition: Int] = [:]
        var joined: [CommittedView.FormerOffset] = []
        for former in offsets {
            if let index = indexes[former.partition] {
                joined[index].step = former.step
            } else {
                indexes[former.partition] = joined.count
                joined.append(former)
            }
        }
        offsets = joined
        offsetsMax = max(1000, 2 * joined.count)
    }

    /// Of the states of a group, the one before the first change of a step counts.
    fileprivate mutating func join(_ step: UInt64, to earlier: UInt64) {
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
    // MARK: What is committed

    /// The committed state of the group.
    func committedGroup(_ groupId: String) -> FormerGroup {
        if let former = view.group(groupId) { return former }
        return group(groupId)
    }

    /// The state of the group with all uncommitted records.
    func group(_ groupId: String) -> FormerGroup {
        if let group = classic[groupId] { return .classic(group) }
        if let group = consumer[groupId] { return .consumer(group) }
        if let group = streams[groupId] { return .streams(group) }
        return share[groupId].map { .share($0) } ?? .missing
    }

    /// The committed offsets of the group, without uncommitted records.
    func committedOffsets(of groupId: String) -> OffsetStore.ByTopic {
        var known = offsets[groupId]
        for former in view.offsets(of: groupId) {
            known[former.partition.topic, default: [:]][former.partition.partition] = former.offset
        }
        return known.filter { !$0.value.isEmpty }
    }

    /// Partitions whose offset has an uncommitted change.
    func uncommittedPartitions(of groupId: String) -> Set<TopicPartition> { Set(view.offsets(of: groupId).map(\.partition)) }

    // MARK: Keeping the former state

    /// Keeps the state that `record` is about to change.
    mutating func keepFormer(of record: GroupRecord) {
        switch record {
        case .offset(let key, _):
            if !exists(key.group) { view.keep(key.group, .missing) }
            let known = offsets.offset(key.group, key.topic, key.partition)
            view.keep(key.group, TopicPartition(key.topic, key.partition), known)
        case .classicGroup(let key, _): view.keep(key.group, group(key.group).withoutTimers)
        default: break
        }
    }

    /// Runs `change`, and keeps the former state of the group if it has written records.
    mutating func changing<Value>(
        _ groupId: String, _ result: inout GroupResult, _ change: (inout GroupCoordinator, inout GroupResult) -> Value
    ) -> Value {
        // State without records is left out: otherwise each change would copy it.
        let former = group(groupId).withoutTimers
        let count = result.records.count
        let value = change(&self, &result)
        if case .consumer(let before) = former, let after = consumer[groupId] {
            precondition(after.epoch >= before.epoch, "the epoch of a group does not fall")
        }
        if result.records.count > count { view.keep(groupId, former) }
        return value
    }

    package mutating func recorded(in number: UInt64) { view.recorded(in: number) }

    package mutating func committed(upTo number: UInt64) { view.committed(upTo: number) }
}

extension FormerGroup {
    fileprivate var withoutTimers: FormerGroup {
        switch self {
        case .consumer(let group): return .consumer(group.withoutTimers)
        case .streams(var group):
            (group.timers, group.history) = (MemberTimers(), GroupHistory())
            return .streams(group)
        default: return self
        }
    }
}

extension ConsumerGroup {
    /// The group without its timers and other state that has no records.
    fileprivate var withoutTimers: ConsumerGroup {
        var group = self
        group.timers = MemberTimers()
        group.history = GroupHistory()
        group.reservedMemberIds = []
        group.matching = nil
        return group
    }
}
