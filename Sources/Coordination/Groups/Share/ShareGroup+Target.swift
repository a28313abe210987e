// A share group's epoch, target assignment and share-partition initialization.
//
// The epoch increases when members, subscriptions or topics change, and when partitions are initialized. A heartbeat
// computes the new target assignment once the assignment interval has passed.
//
// Only partitions whose state the share coordinator has initialized are assigned; `partitions` tracks them. `attempts`
// holds the initializations and deletions in progress, until they finish or time out. A nil `refreshAt` makes the next
// heartbeat check the topics.

import Basics
import ClusterImage
import Configuration
import CoordinatorKit

extension ShareGroup {
    /// Handles topic changes in a new metadata image.
    mutating func topicsChanged(_ changes: TopicChanges, image: ClusterImage, result: inout GroupResult) {
        if changes.names.contains(where: { subscribedTopics[$0] != nil }) { refreshAt = nil }
        if !changes.names.isEmpty { removeDeletedTopics(image, result: &result) }
    }

    /// Stops tracking deleted topics. The share coordinator deletes their state on its own.
    mutating func removeDeletedTopics(_ image: ClusterImage, result: inout GroupResult) {
        guard !partitions.isEmpty else { return }
        var rest = partitions
        for topicId in partitions.topicIds where image.topics[topicId] == nil { rest.remove(topicId) }
        emitPartitions(rest, result: &result)
    }

    /// Bumps the epoch if any input to the assignment has changed.
    mutating func refresh(hasNewTopics: Bool, context: GroupContext, result: inout GroupResult) {
        let bumpsEpoch = hasNewTopics || targetEpoch >= epoch && needsUnassignedCheck && hasUnassignedPartitions
        if targetEpoch >= epoch { needsUnassignedCheck = false }
        guard bumpsEpoch || refreshAt.map({ $0 <= context.moment.now }) ?? true else { return }
        let hash = SubscriptionHash.of(subscribedTopics.keys, in: context.image)
        if bumpsEpoch || hash != metadataHash {
            if !bumpsEpoch {
                history.record(.topicsChanged, reason: "subscribed topics have changed", moment: context.moment)
            }
            emitEpoch(nextEpoch, hash: hash, result: &result)
        }
        refreshAt = context.moment.now + ConsumerGroup.topicRefreshInterval
    }

    /// Whether partitions have been initialized since the last assignment.
    private var hasUnassignedPartitions: Bool {
        let assigned = targets.values.reduce(into: [Uuid: Set<Int32>]()) { all, target in
            for (topic, partitions) in target { all[topic, default: []].formUnion(partitions) }
        }
        return partitions.initialized.contains { id, topic in
            subscribedTopics[topic.name] != nil && !topic.partitions.isSubset(of: assigned[id] ?? [])
        }
    }

    /// Computes a target assignment for the group epoch if there is none and the assignment interval has passed.
    mutating func updateTarget(_ context: GroupContext, result: inout GroupResult) {
        let interval = context.settings.share.assignmentInterval
        guard isAssignmentDue(at: context.moment, interval: interval) else { return }
        let topics = partitions.initialized.filter {
            subscribedTopics[$0.value.name] != nil && context.image.topics[$0.key] != nil
        }
        let members = sortedMembers.map { member in
            SimpleAssignment.Member(
                id: member.id, topics: Set(topics.filter { member.topics.sortedContains($0.value.name) }.keys),
                current: targets[member.id] ?? [:])
        }
        let numbers = topics.mapValues { $0.partitions.sorted() }
        // With a single active consumer, standby members are assigned all partitions, so partition leaders can fail
        // over to them immediately.
        let assignments =
            context.image.hasSingleActiveConsumer(id)
            ? members.map { member in numbers.filter { member.topics.contains($0.key) } }
            : SimpleAssignment.assign(numbers, to: members)
        for (member, target) in zip(members, assignments) where targets[member.id] != target {
            emitTarget(member.id, target: target, result: &result)
        }
        // An empty assignment disrupts no member, so the next one need not wait.
        emitTargetEpoch(epoch, timestamp: topics.isEmpty ? 0 : context.moment.wallClock.milliseconds, result: &result)
    }

    /// Gives a member its target assignment. Returns whether its partitions have changed.
    mutating func assign(_ memberId: String, hasNewTopics: Bool, result: inout GroupResult) -> Bool {
        guard var member = members[memberId], hasNewTopics || member.epoch != targetEpoch else { return false }
        let before = member
        // The target may include topics that the member has since unsubscribed from.
        member.assigned = (targets[memberId] ?? [:]).filter { id, _ in
            partitions.initialized[id].map { member.topics.sortedContains($0.name) } ?? false
        }
        if member.epoch != targetEpoch {
            member.previousEpoch = member.epoch
            member.epoch = targetEpoch
        }
        if member != before { emitCurrent(member, result: &result) }
        return member.assigned != before.assigned
    }

    // MARK: Share-partition state

    /// Marks subscribed partitions without state as initializing, and returns the request for the share coordinator.
    mutating func initializeMissingPartitions(_ context: GroupContext, result: inout GroupResult)
        -> ShareInitialization?
    {
        if !attempts.isEmpty {
            attempts = attempts.mapValues { $0.filter { isInProgress($0.value, context: context) } }.filter {
                !$0.value.isEmpty
            }
        }
        var next = partitions
        var startOffsets: [Uuid: [Int32: Int64?]] = [:]
        for name in subscribedTopics.keys.sorted() {
            guard let topic = context.image.topic(named: name) else { continue }
            // The usual case. Comparing the sets would make every heartbeat visit every partition.
            if partitions.initialized[topic.id]?.partitions.count == topic.partitions.count { continue }
            let pending = attempts[topic.id] ?? [:]
            // A partition that was added during a deletion waits, too. Initializing it would clear the topic's deletion
            // mark, and make the deleted partitions look like added ones.
            let isBeingDeleted = pending.values.contains { $0.epoch == nil }
            if isBeingDeleted { continue }
            let begun = next.markInitializing(topic, besides: Set(pending.keys))
            guard !begun.isEmpty else { continue }
            startOffsets[topic.id] = begun
            beginAttempt(topic.id, partitions: begun.keys, epoch: epoch, moment: context.moment)
        }
        emitPartitions(next, result: &result)
        return startOffsets.isEmpty ? nil : ShareInitialization(groupId: id, epoch: epoch, startOffsets: startOffsets)
    }

    private func isInProgress(_ attempt: StateAttempt, context: GroupContext) -> Bool {
        // No epoch fences a late deletion, so the wait must outlast the retries of `ShareStateClient`.
        let minimum: Duration = attempt.epoch == nil ? .seconds(30) : .zero
        return attempt.since + max(minimum, context.settings.shareInitializeRetryInterval) > context.moment.now
    }

    /// Whether a state initialization or deletion is in progress.
    func hasPendingStateChanges(_ context: GroupContext) -> Bool {
        attempts.values.contains { $0.values.contains { isInProgress($0, context: context) } }
    }

    /// Temporarily prevents heartbeats from initializing these partitions.
    mutating func beginAttempt(_ topicId: Uuid, partitions: some Sequence<Int32>, epoch: Int32?, moment: Moment) {
        for partition in partitions {
            attempts[topicId, default: [:]][partition] = StateAttempt(epoch: epoch, since: moment.now)
        }
    }

    /// Completes an initialization. `succeeded` holds the partitions that succeeded; the next heartbeat retries the
    /// rest.
    ///
    /// Returns false if the attempt is unknown because the coordinator has reloaded its log or started another attempt.
    /// The state may then be initialized again and must not be used before that.
    mutating func endInitialization(
        _ initialization: ShareInitialization, succeeded: [Uuid: Set<Int32>], context: GroupContext,
        result: inout GroupResult
    ) -> Bool {
        var succeeded = succeeded
        var isKnown = true
        for (id, startOffsets) in initialization.startOffsets {
            for partition in startOffsets.keys {
                if attempts[id]?[partition]?.epoch == initialization.epoch {
                    attempts[id]?[partition] = nil
                } else {
                    succeeded[id]?.remove(partition)
                    isKnown = false
                }
            }
            if attempts[id]?.isEmpty ?? false { attempts[id] = nil }
        }
        var next = partitions
        next.markInitialized(succeeded)
        guard next != partitions else { return isKnown }
        emitPartitions(next, result: &result)
        guard !members.isEmpty else { return isKnown }
        // Compute the target now, so that the next heartbeat returns the new partitions.
        refresh(hasNewTopics: false, context: context.forGroup(id), result: &result)
        updateTarget(context.forGroup(id), result: &result)
        return isKnown
    }

    /// Raises the epoch above that of share state left by an earlier group with the same ID.
    mutating func raiseEpoch(above conflictingEpoch: Int32, result: inout GroupResult) {
        guard conflictingEpoch >= epoch, conflictingEpoch < .max else { return }
        emitEpoch(conflictingEpoch + 1, hash: metadataHash, result: &result)
    }
}

extension ClusterImage {
    func hasSingleActiveConsumer(_ groupId: String) -> Bool {
        configuration(.group, name: groupId)[QueueConfiguration.singleActiveKey].map(isTrue) ?? false
    }
}
