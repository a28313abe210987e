// The state and record replay of a consumer group (KIP-848). The coordinator computes a target assignment and
// reconciles each member's current assignment with it; see the extensions and `ConsumerGroupReconciliation`.
//
// Only `replay` changes durable state. Each emitted record is replayed immediately, so the rest of the decision sees
// it. All validation happens before the first record. Timers are not persisted.
//
// There are three epochs:
// - The group epoch increases whenever members, subscriptions or topics change.
// - The target epoch is the group epoch for which the target assignment was computed.
// - The member epoch is the target epoch that the member has reached.
//
// As in Kafka 4.3 and later, a group starts at epoch 1 with an empty target. Epoch 0 identifies a joining member.

package import Basics
import CoordinatorKit
import KafkaProtocol

/// A consumer group, which may also contain classic-protocol members.
package struct ConsumerGroup: Sendable {
    /// The topics that match a regular expression.
    package struct ResolvedPattern: Sendable, Equatable {
        package var topics: Set<String>
        /// The offset of the metadata image with which they were matched.
        package var version: Int64
        package var timestamp: Int64
    }

    package let id: String
    /// The group epoch, which only increases.
    package private(set) var epoch: Int32 = 1
    package private(set) var metadataHash: Int64 = 0
    /// The epoch for which the target assignment was computed. Decisions keep `targetEpoch <= epoch`.
    package private(set) var targetEpoch: Int32 = 1
    /// When the target assignment was computed; 0 if the next one need not wait for the assignment interval.
    package private(set) var targetTimestamp: Int64 = 0
    /// Sharded to keep copies cheap, because `CommittedView` retains the previous group until each change commits.
    package private(set) var members: SharedDictionary<String, ConsumerGroupMember> = [:]
    package private(set) var targets: SharedDictionary<String, TopicAssignment> = [:]
    package private(set) var patterns: [String: ResolvedPattern] = [:]
    /// Whether the log has a legacy partition metadata record that needs a tombstone.
    private(set) var hasPartitionMetadata = false
    /// Whether the last record is the tombstone of the group.
    package private(set) var isDeleted = false
    /// Whether the group has no record yet.
    package private(set) var isNew = true

    // Derived from the above.
    /// Member ids by instance id.
    private(set) var staticMembers: SharedDictionary<String, String> = [:]
    /// The member that owns each partition or has yet to revoke it.
    private(set) var owners: [Uuid: [Int32: String]] = [:]
    /// For each topic, the number of members subscribed by name plus the number of matching regexes.
    private(set) var subscribedTopics: [String: Int] = [:]
    /// The number of members that use each regex.
    private(set) var patternCounts: [String: Int] = [:]
    private(set) var assignorCounts: [String: Int] = [:]
    private(set) var classicProtocolCounts: [String: Int] = [:]
    private(set) var classicCount = 0

    // Classic members that have not rejoined since the upgrade. They may still hold partitions revoked in their last
    // generation (KIP-429), so an unowned partition is not free until all have rejoined. This and the following
    // properties are not persisted.
    private var membersToRejoin: Set<String> = []
    /// The partitions that had a known owner at the time of the upgrade.
    private var ownedAtUpgrade: [Uuid: Set<Int32>] = [:]
    /// Member IDs issued to classic members that have not yet joined with them (KIP-394).
    var reservedMemberIds: Set<String> = []
    package var timers = MemberTimers()
    /// When the topics are checked even if no change was reported; nil if the next heartbeat checks them.
    var refreshAt: Instant?
    /// Set while regex subscriptions are being resolved.
    var matching: PatternMatching?
    /// The offset of the latest metadata image that added topics.
    var newTopicsVersion: Int64 = 0
    package internal(set) var history = GroupHistory()
    /// Whether an operator had paused the group (`martlet.paused.until.ms`) at the last check. `nextPauseCheck` is the
    /// time of the next check.
    var isPaused = false
    var nextPauseCheck: Instant?

    package init(id: String) { self.id = id }

    /// Whether both groups have the same durable state.
    package func hasSameRecords(as other: ConsumerGroup) -> Bool {
        id == other.id && epoch == other.epoch && metadataHash == other.metadataHash && targetEpoch == other.targetEpoch
            && targetTimestamp == other.targetTimestamp && members == other.members && targets == other.targets
            && patterns == other.patterns && hasPartitionMetadata == other.hasPartitionMetadata
            && isDeleted == other.isDeleted && staticMembers == other.staticMembers && owners == other.owners
            && subscribedTopics == other.subscribedTopics && patternCounts == other.patternCounts
            && assignorCounts == other.assignorCounts && classicProtocolCounts == other.classicProtocolCounts
            && classicCount == other.classicCount
    }

    /// Whether the group is subscribed to `topic`, by name or by regex.
    package func isSubscribed(to topic: String) -> Bool { subscribedTopics[topic] != nil }

    package var isEmpty: Bool { members.isEmpty }

    /// The members sorted by ID, the order of their records.
    var sortedMembers: [ConsumerGroupMember] { members.values.sorted { $0.id < $1.id } }

    // MARK: Owners

    /// The member that owns, or may still own, a partition; nil if it can be assigned to `memberId`.
    func currentOwner(_ topic: Uuid, partition: Int32, besides memberId: String) -> String? {
        if let owner = owners[topic]?[partition] { return owner }
        guard !membersToRejoin.isEmpty, ownedAtUpgrade[topic]?.contains(partition) != true else { return nil }
        return membersToRejoin.filter { $0 != memberId }.min()
    }

    /// Withholds unowned partitions until these members rejoin, because any of them may still hold one.
    mutating func expectRejoin(of memberIds: some Sequence<String>) {
        membersToRejoin = Set(memberIds)
        ownedAtUpgrade = membersToRejoin.isEmpty ? [:] : owners.mapValues { Set($0.keys) }
    }

    /// Whether an unchanged heartbeat is a no-op: the target assignment is current, there are no regex subscriptions,
    /// and no member has yet to rejoin after a conversion.
    var hasNoPendingWork: Bool { membersToRejoin.isEmpty && targetEpoch == epoch && patternCounts.isEmpty }

    /// Records that a member has reported its partitions or was removed.
    mutating func memberReported(_ memberId: String) {
        guard membersToRejoin.remove(memberId) != nil, membersToRejoin.isEmpty else { return }
        ownedAtUpgrade = [:]
    }

    // MARK: Replay

    /// Applies a record of this group. Records of other kinds change nothing.
    package mutating func replay(_ record: GroupRecord) {
        isNew = false
        switch record {
        case .consumerGroup(_, let value):
            isDeleted = value == nil
            epoch = value?.epoch ?? 1
            metadataHash = value?.metadataHash ?? 0
        case .partitionMetadata(_, let value): hasPartitionMetadata = value != nil
        case .member(let key, let value):
            var member = members[key.memberId] ?? ConsumerGroupMember(id: key.memberId)
            if let value { member.apply(value) }
            put(key.memberId, member: value == nil ? nil : member)
        case .target(_, let value):
            targetEpoch = value?.assignmentEpoch ?? -1
            targetTimestamp = value?.assignmentTimestamp ?? 0
        case .memberTarget(let key, let value):
            targets[key.memberId] = value.map { TopicAssignment(topicList: $0.topicPartitions) }
        case .memberCurrent(let key, let value): replay(key, value: value)
        case .pattern(let key, let value): replay(key, value: value)
        default: break
        }
    }

    private mutating func replay(
        _ key: ConsumerGroupCurrentMemberAssignmentKey, value: ConsumerGroupCurrentMemberAssignmentValue?
    ) {
        guard var member = members[key.memberId] ?? value.map({ _ in ConsumerGroupMember(id: key.memberId) }) else {
            return
        }
        if let value { member.apply(value) } else { member.clearAssignment() }
        put(key.memberId, member: member)
    }

    private mutating func replay(
        _ key: ConsumerGroupRegularExpressionKey, value: ConsumerGroupRegularExpressionValue?
    ) {
        for topic in patterns[key.regularExpression]?.topics ?? [] { subscribedTopics.adjustCount(topic, change: -1) }
        patterns[key.regularExpression] = value.map {
            ResolvedPattern(topics: Set($0.topics), version: $0.version, timestamp: $0.timestamp)
        }
        for topic in patterns[key.regularExpression]?.topics ?? [] { subscribedTopics.adjustCount(topic, change: 1) }
    }

    /// Replaces or removes the member with this ID, and updates the derived state.
    private mutating func put(_ memberId: String, member: ConsumerGroupMember?) {
        if member == nil, members.count == 1, members[memberId] != nil {
            history.recordLastSubscription(of: Set(subscribedTopics.keys))
        }
        if let old = members.removeValue(forKey: memberId) {
            updateCounts(old, change: -1)
            if let name = old.instanceId, staticMembers[name] == memberId { staticMembers[name] = nil }
            for owned in [old.assigned, old.revoking] {
                for (topic, partitions) in owned { release(topic, partitions: partitions.keys, by: memberId) }
            }
        }
        guard let member else { return memberReported(memberId) }
        members[memberId] = member
        updateCounts(member, change: 1)
        if let name = member.instanceId { staticMembers[name] = memberId }
        for owned in [member.assigned, member.revoking] {
            for (topic, partitions) in owned {
                for partition in partitions.keys { owners[topic, default: [:]][partition] = memberId }
            }
        }
    }

    private mutating func release(_ topic: Uuid, partitions: some Sequence<Int32>, by memberId: String) {
        for partition in partitions where owners[topic]?[partition] == memberId {
            owners[topic]?[partition] = nil
        }
        if owners[topic]?.isEmpty ?? false { owners[topic] = nil }
    }

    private mutating func updateCounts(_ member: ConsumerGroupMember, change: Int) {
        for topic in member.topics { subscribedTopics.adjustCount(topic, change: change) }
        if !member.pattern.isEmpty { patternCounts.adjustCount(member.pattern, change: change) }
        if let assignor = member.assignor { assignorCounts.adjustCount(assignor, change: change) }
        guard let classic = member.classic else { return }
        classicCount += change
        for name in Set(classic.supportedProtocols.map(\.name)) {
            classicProtocolCounts.adjustCount(name, change: change)
        }
    }
}

extension [String: Int] {
    /// Adjusts a count, removing the entry when it reaches 0.
    mutating func adjustCount(_ key: String, change: Int) {
        let newCount = self[key, default: 0] + change
        self[key] = newCount == 0 ? nil : newCount
    }
}
