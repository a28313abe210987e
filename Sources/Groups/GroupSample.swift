// What metrics tell of the groups of one coordinator.

package import Basics

package struct GroupSample: Sendable {
    /// The committed offsets. Records that are not committed yet count, too.
    package var offsets: OffsetStore
    /// The number of groups in each state.
    package var states: [String: Int]
    /// The streams groups with members.
    package var streams: [StreamsSample]
    /// Who reads for each group; nothing for those that only store offsets.
    fileprivate var readers: [String: Readers]

    /// The time for which a group has members.
    package static let present = Timestamp(milliseconds: .max)

    /// The groups that read something, sorted. Those with the marks of dead letters do not.
    package var groups: [String] {
        offsets.groups.filter { readers[$0] != nil || RedriveGroup.topic(of: $0) == nil }.union(readers.keys).sorted()
    }

    /// The topics of which a group reads all partitions, as `ReadingPosition` says.
    package func topics(of group: String) -> Set<String> {
        guard let readers = readers[group] else { return [] }
        return Set(offsets[group].keys).union(readers.topics?.names ?? [])
    }

    /// When `group` had members last that read `topic`, as far as it is remembered; `present` if it has some. Nil if it is paused.
    package func readersUntil(_ group: String, _ topic: String) -> Timestamp? {
        readers[group].flatMap { $0.topics?.contains(topic) ?? true ? $0.until : nil }
    }

    /// Since when the group has read its topics, as far as it is remembered.
    package func readingSince(_ group: String) -> Timestamp? { readers[group]?.since }

    fileprivate struct Readers {
        var since: Timestamp?
        var until: Timestamp?
        /// Nil if they are not known.
        var topics: Topics?
    }

    /// Subscribed topics as the group has them: a copy would cost more than all the rest.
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
    /// Costs little: the offsets are not copied before one of them changes.
    package var sample: GroupSample {
        var states: [String: Int] = [:]
        var readers: [String: GroupSample.Readers] = [:]
        for group in classic.values where group.protocolType != nil || RedriveGroup.topic(of: group.id) == nil {
            states[group.state.rawValue, default: 0] += 1
            guard group.protocolType != nil else { continue }
            readers[group.id] = GroupSample.Readers(group.history, isEmpty: group.isEmpty, isPaused: group.isPaused)
            if !group.isEmpty { readers[group.id]?.topics = group.subscribedTopics.map { .names($0) } }
        }
        for group in consumer.values {
            states[group.stateName, default: 0] += 1
            readers[group.id] = GroupSample.Readers(group.history, isEmpty: group.isEmpty, isPaused: group.isPaused)
            if !group.isEmpty { readers[group.id]?.topics = .counts(group.subscribedTopics) }
        }
        for group in share.values { states[group.stateName, default: 0] += 1 }
        for group in streams.values {
            states[group.stateName, default: 0] += 1
            readers[group.id] = GroupSample.Readers(group.history, isEmpty: group.isEmpty, isPaused: group.isPaused)
            if !group.isEmpty { readers[group.id]?.topics = .names(Set(group.readers.keys)) }
        }
        let running = streams.values.filter { !$0.isEmpty }.map(\.sample)
        return GroupSample(offsets: offsets, states: states, streams: running, readers: readers)
    }
}

extension GroupSample.Readers {
    fileprivate init(_ history: GroupHistory, isEmpty: Bool, isPaused: Bool) {
        since = history.readingSince
        topics = isEmpty && !history.formerTopics.isEmpty ? .names(history.formerTopics) : nil
        guard !isPaused else { return }
        until = isEmpty ? history.events.last?.time : GroupSample.present
    }
}
