// The group epoch and the target assignment.
//
// The group epoch increases when members, subscriptions, topics or the assignor change. A heartbeat computes the target
// assignment for a new epoch, but not before the assignment interval has passed since the last one (KIP-1263), so that
// many members that join at once need one assignment. Only the differences from the last target are written.

import Basics
package import ClusterImage
import CoordinatorKit

extension ConsumerGroup {
    /// The interval at which the topics are checked even if no change was reported.
    static let topicRefreshInterval: Duration = .seconds(3600)

    func isRefreshDue(_ context: GroupContext) -> Bool { refreshAt.map { $0 <= context.moment.now } ?? true }

    /// Bumps the epoch if `bumpsEpoch` is set, or if the subscribed topics have changed.
    mutating func refreshTopics(bumpsEpoch: Bool, context: GroupContext, result: inout GroupResult) {
        let hash = SubscriptionHash.of(subscribedTopics.keys, in: context.image)
        if bumpsEpoch || hash != metadataHash {
            if !bumpsEpoch {
                history.record(.topicsChanged, reason: "subscribed topics have changed", moment: context.moment)
            }
            emitEpoch(nextEpoch, hash: hash, result: &result)
            history.recordRebalanceStart("epoch \(epoch)", moment: context.moment)
        }
        refreshAt = context.moment.now + ConsumerGroup.topicRefreshInterval
        emitPartitionMetadataRemoval(&result)
    }

    /// Handles topic changes in a new metadata image. Returns whether the next heartbeat may need to refresh topic
    /// metadata or regex subscriptions.
    @discardableResult
    package mutating func topicsChanged(_ changes: TopicChanges, image: ClusterImage) -> Bool {
        // A failover changes thousands of topics, and every group is asked.
        let isAffected =
            changes.names.count < subscribedTopics.count
            ? changes.names.contains { subscribedTopics[$0] != nil }
            : subscribedTopics.keys.contains { changes.names.contains($0) }
        if isAffected { refreshAt = nil }
        if changes.hasNewTopics { newTopicsVersion = image.endOffset.rawValue }
        // A regex subscription may match a new topic.
        return isAffected || changes.hasNewTopics
    }

    /// The assignor that most members request, or the default. Ties break by the order in `group.consumer.assignors`.
    func preferredAssignor(_ settings: GroupSettings) -> String {
        var preferred = (name: settings.consumerAssignors.first ?? ServerAssignor.uniform.rawValue, count: 0)
        for name in settings.consumerAssignors {
            let count = assignorCounts[name] ?? 0
            if count > preferred.count { preferred = (name, count) }
        }
        return preferred.name
    }

    /// Computes a target assignment for the group epoch if there is none and the assignment interval has passed.
    mutating func updateTarget(_ context: GroupContext, result: inout GroupResult) {
        let interval = context.settings.consumer.assignmentInterval
        guard isAssignmentDue(at: context.moment, interval: interval) else { return }
        computeTargetAssignment(context, result: &result)
    }

    /// Computes a target assignment for the group epoch. It is empty while an operator has paused the group.
    mutating func computeTargetAssignment(_ context: GroupContext, result: inout GroupResult) {
        let now = context.moment.wallClock.milliseconds
        let assignor = ServerAssignor(rawValue: preferredAssignor(context.settings)) ?? .uniform
        let problem = problem(context.image)
        let targetAssignments = context.isPaused ? problem.members.map { _ in [:] } : assignor.assign(problem)
        for (member, target) in zip(problem.members, targetAssignments) where targets[member.id] != target {
            emitTarget(member.id, target: target, result: &result)
        }
        emitTargetEpoch(epoch, timestamp: now, result: &result)
    }

    private struct SubscriptionKey: Hashable {
        var topics: [String]
        var pattern: String
    }

    private func problem(_ image: ClusterImage) -> AssignmentProblem {
        let topics = subscribedTopics.keys.compactMap { image.topic(named: $0) }.sorted { $0.id < $1.id }
        var positions: [String: Int] = [:]
        for (position, topic) in topics.enumerated() { positions[topic.name] = position }
        // Most members of a group have the same subscription, so it is resolved once.
        var known: [SubscriptionKey: [Int]] = [:]
        let members = sortedMembers.map { member in
            let key = SubscriptionKey(topics: member.topics, pattern: member.pattern)
            let names = { Set(member.topics).union(patterns[member.pattern]?.topics ?? []) }
            let subscription = known[key] ?? names().compactMap { positions[$0] }.sorted()
            known[key] = subscription
            return AssignmentProblem.Member(
                id: member.id, instanceId: member.instanceId, rack: member.rackId, topics: subscription,
                current: targets[member.id] ?? [:])
        }
        let hasRacks = members.contains { $0.rack != nil }
        return AssignmentProblem(
            topics: topics.map {
                AssignmentProblem.Topic(
                    id: $0.id, partitionCount: $0.partitions.count, racks: hasRacks ? image.racks(of: $0) : [])
            },
            members: members)
    }
}

extension ClusterImage {
    /// Returns the distinct replica racks of each partition.
    fileprivate func racks(of topic: TopicImage) -> [[String]] {
        (0..<Int32(clamping: topic.partitions.count)).map { index in
            let replicas = topic.partitions[index]?.replicas ?? []
            return replicas.reduce(into: []) { racks, replica in
                if let rack = brokers[replica]?.rack, !racks.contains(rack) { racks.append(rack) }
            }
        }
    }
}

/// The differences between the topics of two metadata images.
package struct TopicChanges: Sendable, Equatable {
    /// Names of topics that are new, changed or deleted, or have a replica on a broker whose rack has changed.
    package var names: Set<String> = []
    /// Whether any topic name is absent from the old image.
    package var hasNewTopics = false

    package init() {}

    /// `changes` must be the delta from `old` to `new`.
    package init(from old: ClusterImage, to new: ClusterImage, changes: ImageChanges) {
        for id in changes.topics {
            if let name = old.topics[id]?.name { names.insert(name) }
            guard let name = new.topics[id]?.name else { continue }
            names.insert(name)
            hasNewTopics = hasNewTopics || old.topicIds[name] == nil
        }
        let moved = Set(new.brokers.keys.filter { new.brokers[$0]?.rack != old.brokers[$0]?.rack })
        guard !moved.isEmpty else { return }
        for topic in new.topics.values
        where topic.partitions.values.contains(where: { !moved.isDisjoint(with: $0.replicas) }) {
            names.insert(topic.name)
        }
    }
}
