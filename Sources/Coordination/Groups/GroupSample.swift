// A snapshot of one coordinator's groups, for metrics.

package import Basics

package struct GroupSample: Sendable {
    /// The groups' offsets, including records that are not replicated yet.
    package var offsets: OffsetStore
    /// The number of groups in each state.
    package var states: [String: Int]
    /// The streams groups with members.
    package var streams: [StreamsSample]
    /// Consumer activity by group. Groups that only store offsets have no entry.
    fileprivate var activity: [String: ConsumerActivity]

    /// The timestamp that means "the group has members now".
    package static let present = Timestamp(milliseconds: .max)

    /// The sorted IDs of consuming groups, excluding those that only track dead-letter redrive progress.
    package var groups: [String] {
        offsets.groups.filter { activity[$0] != nil || RedriveGroup.topic(of: $0) == nil }.union(activity.keys).sorted()
    }

    /// The topics for which the group is expected to consume every partition. See `ConsumerLagPosition`.
    package func topics(of group: String) -> Set<String> {
        guard let activity = activity[group] else { return [] }
        return Set(offsets[group].keys).union(activity.topics?.names ?? [])
    }

    /// The last known time at which `group` had members consuming `topic`: `present` if it has some now, or the time of
    /// its last event if it is empty. Nil if the group is paused, does not subscribe to the topic, or has no known
    /// activity.
    package func consumingUntil(_ group: String, topic: String) -> Timestamp? {
        activity[group].flatMap { $0.topics?.contains(topic) ?? true ? $0.until : nil }
    }

    /// The earliest known time at which the group consumed its topics.
    package func consumingSince(_ group: String) -> Timestamp? { activity[group]?.since }

    fileprivate struct ConsumerActivity {
        var since: Timestamp?
        var until: Timestamp?
        /// Nil if the subscriptions are unknown.
        var topics: Topics?
    }

    /// Subscribed topics in the group's own representation. Converting them would cost more than the rest of the
    /// sample.
    fileprivate enum Topics {
        case names(Set<String>)
        case counts([String: Int])

        var names: Set<String> {
            switch self {
            case .names(let names): names
            case .counts(let counts): Set(counts.keys)
            }
        }

        func contains(_ topic: String) -> Bool {
            switch self {
            case .names(let names): names.contains(topic)
            case .counts(let counts): counts[topic] != nil
            }
        }
    }
}

extension GroupCoordinator {
    /// Cheap, because the offsets are shared copy-on-write.
    package var sample: GroupSample {
        var states: [String: Int] = [:]
        var activity: [String: GroupSample.ConsumerActivity] = [:]
        for group in classicGroups.values where group.protocolType != nil || RedriveGroup.topic(of: group.id) == nil {
            states[group.state.rawValue, default: 0] += 1
            guard group.protocolType != nil else { continue }
            activity[group.id] = GroupSample.ConsumerActivity(
                group.history, isEmpty: group.isEmpty, isPaused: group.isPaused)
            if !group.isEmpty { activity[group.id]?.topics = group.subscribedTopics.map { .names($0) } }
        }
        for group in consumerGroups.values {
            states[group.stateName, default: 0] += 1
            activity[group.id] = GroupSample.ConsumerActivity(
                group.history, isEmpty: group.isEmpty, isPaused: group.isPaused)
            if !group.isEmpty { activity[group.id]?.topics = .counts(group.subscribedTopics) }
        }
        for group in shareGroups.values { states[group.stateName, default: 0] += 1 }
        for group in streamsGroups.values {
            states[group.stateName, default: 0] += 1
            activity[group.id] = GroupSample.ConsumerActivity(
                group.history, isEmpty: group.isEmpty, isPaused: group.isPaused)
            if !group.isEmpty { activity[group.id]?.topics = .names(Set(group.subtopologiesByTopic.keys)) }
        }
        let running = streamsGroups.values.filter { !$0.isEmpty }.map(\.sample)
        return GroupSample(offsets: offsets, states: states, streams: running, activity: activity)
    }
}

extension GroupSample.ConsumerActivity {
    fileprivate init(_ history: GroupHistory, isEmpty: Bool, isPaused: Bool) {
        since = history.consumingSince
        topics = isEmpty && !history.lastSubscribedTopics.isEmpty ? .names(history.lastSubscribedTopics) : nil
        guard !isPaused else { return }
        until = isEmpty ? history.events.last?.time : GroupSample.present
    }
}
