// The history of a group and its pauses, for `martlet` commands.

import Basics
import ClusterImage
package import Coordination
import WireProtocol

extension GroupCoordinator {
    // MARK: History

    func history(_ groupId: String) -> GroupHistory {
        if let group = streams[groupId] { return group.history }
        return classic[groupId]?.history ?? consumer[groupId]?.history ?? share[groupId]?.history ?? GroupHistory()
    }

    mutating func recordEvent(_ groupId: String, _ kind: GroupEvent.Kind, _ reason: String, _ moment: Moment) {
        classic[groupId]?.history.record(kind, reason, moment)
        consumer[groupId]?.history.record(kind, reason, moment)
        streams[groupId]?.history.record(kind, reason, moment)
    }

    /// Records that a client which is no member has changed offsets. A group that only stores offsets has no history.
    mutating func recordOffsets(
        _ groupId: String, _ verb: String, _ counts: [Int], by client: GroupClient, _ moment: Moment
    ) {
        guard consumer[groupId] != nil || streams[groupId] != nil || classic[groupId]?.protocolType != nil else { return }
        let count = counts.reduce(0, +)
        recordEvent(groupId, .offsetsSet, "client \(client.id) at \(client.host) \(verb) \(count) offsets", moment)
    }

    /// Returns the recent events of a group, and the time since the last heartbeat of each member. The response includes
    /// uncommitted changes and does not wait, since people ask for it when a group is stuck.
    package mutating func explain(_ groupId: String, _ token: ReplyToken<GroupExplanation?>, _ moment: Moment) -> GroupResult {
        recordLeasedHeartbeats(of: groupId)
        let context = context(moment).forGroup(groupId)
        var explanation =
            classic[groupId]?.explained(context) ?? consumer[groupId]?.explained(context) ?? share[groupId]?.explained(context)
        if let group = streams[groupId] { explanation = group.explained(context) }
        explanation?.progress = progress(of: groupId, moment)
        return .answering(token, explanation, isImmediate: true)
    }

    /// The time since each committed offset has changed, and since members read topics without one. A response has room for a limited
    /// number.
    private func progress(of groupId: String, _ moment: Moment) -> [TopicPartition: Duration] {
        var found: [TopicPartition: Duration] = [:]
        for (topic, partitions) in offsets[groupId].sorted(by: { $0.key < $1.key }) {
            for (partition, offset) in partitions.sorted(by: { $0.key < $1.key }) {
                guard found.count < GroupExplanation.progressMax else { return found }
                let age = moment.wallClock.milliseconds - offset.progressTime.milliseconds
                found[TopicPartition(topic, partition)] = .milliseconds(max(0, age))
            }
        }
        let history = history(groupId)
        guard let since = history.readingSince else { return found }
        var topics = classic[groupId]?.subscribedTopics ?? Set((consumer[groupId]?.subscribedTopics ?? [:]).keys)
        if let group = streams[groupId], !group.isEmpty { topics = Set(group.readers.keys) }
        for topic in (topics.isEmpty ? history.formerTopics : topics).sorted() where offsets[groupId][topic] == nil {
            for partition in (image.topic(named: topic)?.partitions ?? [:]).keys.sorted() {
                guard found.count < GroupExplanation.progressMax else { return found }
                found[TopicPartition(topic, partition)] = .milliseconds(max(0, moment.wallClock.milliseconds - since.milliseconds))
            }
        }
        return found
    }

    // MARK: Pauses

    /// Applies the pause in the group's configuration.
    mutating func applyPause(
        _ groupId: String, _ context: GroupContext, isLoading: Bool = false, _ result: inout GroupResult
    ) {
        classic[groupId]?.applyPause(context, isLoading: isLoading, &result)
        streams[groupId]?.applyPause(context.forGroup(groupId))
        guard consumer[groupId] != nil else { return }
        changing(groupId, &result) { core, result in
            core.consumer[groupId]?.applyPause(context, isLoading: isLoading, &result)
        }
    }

    /// Applies the configurations of `groups`, which have changed since `before`.
    mutating func applyConfigurations(of groups: [String], from before: ClusterImage, _ moment: Moment, _ result: inout GroupResult)
    {
        let context = context(moment)
        for groupId in groups where exists(groupId) {
            if before.hasSingleActive(groupId) != image.hasSingleActive(groupId) { reassignShare(groupId, &result) }
            applyPause(groupId, context, &result)
            handleGroupChange(groupId)
            result.endPart()
        }
    }
}

extension ClassicGroup {
    fileprivate func explained(_ context: GroupContext) -> GroupExplanation {
        GroupExplanation(
            type: "classic", state: state.rawValue, isPaused: context.isPaused, ownsNothing: ownsNothing,
            events: history.events,
            members: sortedMembers.map { member in
                GroupExplanation.Member(
                    // A member with a waiting request sends no heartbeats.
                    id: member.id, silence: member.isWaiting ? .zero : history.silence(of: member.id, context.moment),
                    sessionTimeout: .milliseconds(Int64(member.sessionTimeout)), isAwaited: awaits(member, context))
            })
    }

    private func awaits(_ member: ClassicMember, _ context: GroupContext) -> Bool {
        switch state {
        case .preparingRebalance: member.joining == nil
        case .completingRebalance: member.syncing == nil
        case .stable: context.isPaused && usesConsumerProtocol && !member.ownsNothing(in: protocolName)
        case .empty: false
        }
    }
}

extension ConsumerGroup {
    fileprivate func explained(_ context: GroupContext) -> GroupExplanation {
        let awaited = context.isPaused ? Set(owners.values.flatMap(\.values)) : []
        return GroupExplanation(
            type: "consumer", state: stateName, isPaused: context.isPaused, ownsNothing: ownsNothing,
            events: history.events,
            members: sortedMembers.map { member in
                GroupExplanation.Member(
                    id: member.id, silence: history.silence(of: member.id, context.moment),
                    sessionTimeout: sessionTimeout(of: member, context),
                    isAwaited: awaited.contains(member.id))
            })
    }
}
