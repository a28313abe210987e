// The group epoch, the target assignment, and the states of the partitions that it can have.
//
// Rule: the group epoch rises when members, subscriptions or topics change, and when partitions have got a state. A heartbeat
// makes the target assignment for it, but not before the assignment interval has passed since the last one.

import Basics
import ClusterImage
import Configuration
import Coordination

extension ShareGroup {
    /// The next epoch. Only a damaged record can have the greatest epoch.
    var nextEpoch: Int32 { epoch == .max ? .max : max(epoch, 0) + 1 }

    /// Handles a new metadata image with these changes. Forgets the states of deleted topics.
    mutating func topicsChanged(_ changes: TopicChanges, _ image: ClusterImage, _ result: inout GroupResult) {
        if changes.names.contains(where: { subscribedTopics[$0] != nil }) { refreshAt = nil }
        if !changes.names.isEmpty { removeDeletedTopics(image, &result) }
    }

    /// Forgets the states of deleted topics. The share coordinator deletes them itself.
    mutating func removeDeletedTopics(_ image: ClusterImage, _ result: inout GroupResult) {
        guard !partitions.isEmpty else { return }
        var rest = partitions
        for topicId in partitions.topicIds where image.topics[topicId] == nil { rest.remove(topicId) }
        emitPartitions(rest, &result)
    }

    /// Raises the epoch if something has changed that the assignment depends on.
    mutating func refresh(hasNewTopics: Bool, _ context: GroupContext, _ result: inout GroupResult) {
        let bumps = hasNewTopics || targetEpoch >= epoch && mustCompareTargets && hasUnassignedPartitions
        if targetEpoch >= epoch { mustCompareTargets = false }
        guard bumps || refreshAt.map({ $0 <= context.moment.now }) ?? true else { return }
        let hash = SubscriptionHash.of(subscribedTopics.keys, in: context.image)
        if bumps || hash != metadataHash {
            if !bumps { history.record(.topicsChanged, "subscribed topics have changed", context.moment) }
            emitEpoch(nextEpoch, hash: hash, &result)
        }
        refreshAt = context.moment.now + ConsumerGroup.topicRefreshInterval
    }

    /// Whether partitions have got a state since the last assignment.
    private var hasUnassignedPartitions: Bool {
        let assigned = targets.values.reduce(into: [Uuid: Set<Int32>]()) { all, target in
            for (topic, partitions) in target { all[topic, default: []].formUnion(partitions) }
        }
        return partitions.initialized.contains { id, topic in
            subscribedTopics[topic.name] != nil && !topic.partitions.isSubset(of: assigned[id] ?? [])
        }
    }

    /// Makes a target assignment for the group epoch if there is none and the assignment interval has passed.
    mutating func updateTarget(_ context: GroupContext, _ result: inout GroupResult) {
        let interval = context.settings.share.assignmentInterval
        guard targetEpoch < epoch, context.moment.mayAssign(after: targetTimestamp, interval) else { return }
        let topics = partitions.initialized.filter { subscribedTopics[$0.value.name] != nil && context.image.topics[$0.key] != nil }
        let members = sortedMembers.map { member in
            SimpleAssignment.Member(
                id: member.id, topics: Set(topics.filter { member.topics.hasSorted($0.value.name) }.keys),
                current: targets[member.id] ?? [:])
        }
        let numbers = topics.mapValues { $0.partitions.sorted() }
        // Who stands by has all partitions, so that their leaders can give it records as soon as the active member is gone.
        let assignments =
            context.image.hasSingleActive(id)
            ? members.map { member in numbers.filter { member.topics.contains($0.key) } }
            : SimpleAssignment.assign(numbers, to: members)
        for (member, target) in zip(members, assignments) where targets[member.id] != target {
            emitTarget(member.id, target, &result)
        }
        // An assignment without partitions has disturbed nobody, so that the next one need not wait.
        emitTargetEpoch(epoch, timestamp: topics.isEmpty ? 0 : context.moment.wallClock.milliseconds, &result)
    }

    /// Gives a member its target assignment. Returns whether its partitions have changed.
    mutating func assign(_ memberId: String, hasNewTopics: Bool, _ result: inout GroupResult) -> Bool {
        guard var member = members[memberId], hasNewTopics || member.epoch != targetEpoch else { return false }
        let before = member
        // The last target may have topics that the member no longer reads.
        member.assigned = (targets[memberId] ?? [:]).filter { id, _ in
            partitions.initialized[id].map { member.topics.hasSorted($0.name) } ?? false
        }
        if member.epoch != targetEpoch { (member.previousEpoch, member.epoch) = (member.epoch, targetEpoch) }
        if member != before { emitCurrent(member, &result) }
        return member.assigned != before.assigned
    }

    // MARK: States

    /// Records which subscribed partitions have no state, and returns the states that the share coordinator has to begin.
    mutating func beginPartitions(_ context: GroupContext, _ result: inout GroupResult) -> ShareInitialization? {
        if !attempts.isEmpty {
            attempts = attempts.mapValues { $0.filter { isUnderWay($0.value, context) } }.filter { !$0.value.isEmpty }
        }
        var next = partitions
        var starts: [Uuid: [Int32: Int64?]] = [:]
        for name in subscribedTopics.keys.sorted() {
            guard let topic = context.image.topic(named: name) else { continue }
            let begun = next.begin(topic, besides: Set((attempts[topic.id] ?? [:]).keys))
            guard !begun.isEmpty else { continue }
            starts[topic.id] = begun
            beginAttempt(topic.id, begun.keys, epoch: epoch, context.moment)
        }
        emitPartitions(next, &result)
        return starts.isEmpty ? nil : ShareInitialization(groupId: id, epoch: epoch, starts: starts)
    }

    private func isUnderWay(_ attempt: StateAttempt, _ context: GroupContext) -> Bool {
        attempt.since + context.settings.shareInitializeRetryInterval > context.moment.now
    }

    /// Whether states begin or are deleted at this moment.
    func hasAttempts(_ context: GroupContext) -> Bool {
        attempts.values.contains { $0.values.contains { isUnderWay($0, context) } }
    }

    /// Keeps heartbeats from beginning the states of these partitions for a while.
    mutating func beginAttempt(_ topicId: Uuid, _ partitions: some Sequence<Int32>, epoch: Int32?, _ moment: Moment) {
        for partition in partitions { attempts[topicId, default: [:]][partition] = StateAttempt(epoch: epoch, since: moment.now) }
    }

    /// Handles the end of an initialization. `done` have a state now. The next heartbeat tries the others again. Returns false if the
    /// coordinator knows nothing of the attempt, since it has read its log meanwhile, or has begun another one: then the states may begin once
    /// more, and nobody may work with them before.
    mutating func endInitialization(
        _ initialization: ShareInitialization, done: [Uuid: Set<Int32>], _ context: GroupContext, _ result: inout GroupResult
    ) -> Bool {
        var (done, isKnown) = (done, true)
        for (id, starts) in initialization.starts {
            for partition in starts.keys {
                if attempts[id]?[partition]?.epoch == initialization.epoch {
                    attempts[id]?[partition] = nil
                } else {
                    done[id]?.remove(partition)
                    isKnown = false
                }
            }
            if attempts[id]?.isEmpty ?? false { attempts[id] = nil }
        }
        var next = partitions
        next.finish(done)
        guard next != partitions else { return isKnown }
        emitPartitions(next, &result)
        guard !members.isEmpty else { return isKnown }
        // With a target assignment made here, the next heartbeat returns the partitions.
        refresh(hasNewTopics: false, context.forGroup(id), &result)
        updateTarget(context.forGroup(id), &result)
        return isKnown
    }

    /// The share coordinator has a state of a former group with this id. Its epoch must be lower than those of this group.
    mutating func raiseEpoch(above former: Int32, _ result: inout GroupResult) {
        guard former >= epoch, former < .max else { return }
        emitEpoch(former + 1, hash: metadataHash, &result)
    }
}

extension ClusterImage {
    func hasSingleActive(_ groupId: String) -> Bool {
        configuration(.group, groupId)[QueueConfiguration.singleActiveKey].map(isTrue) ?? false
    }
}
