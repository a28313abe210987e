// A share group (KIP-932): several members can have the same partition, and share its records. The group assigns the
// partitions; the leader of a partition decides which member gets which record. This file has the state and how records
// change it.
//
// Only `replay` changes the durable state, as in `ConsumerGroup`, whose epochs this group has, too. A member gets its
// target assignment immediately, since no other member has to revoke anything first. Partitions are assigned when the
// share coordinator has a state of them.

package import Basics
import ClusterImage
import CoordinatorKit
import KafkaProtocol

package struct ShareGroup: Sendable {
    package let id: String
    /// The group epoch, which only increases.
    package private(set) var epoch: Int32 = 1
    package private(set) var metadataHash: Int64 = 0
    /// The epoch for which the target assignment was computed. Decisions keep `targetEpoch <= epoch`.
    package private(set) var targetEpoch: Int32 = 1
    /// When the target assignment was computed; 0 if the next one need not wait for the assignment interval.
    package private(set) var targetTimestamp: Int64 = 0
    package private(set) var members: SharedDictionary<String, ShareGroupMember> = [:]
    package private(set) var targets: SharedDictionary<String, TopicAssignment> = [:]
    private(set) var partitions = ShareGroupPartitions()
    package private(set) var isDeleted = false
    /// For each topic the number of members that subscribe to it. Derived from the members.
    private(set) var subscribedTopics: [String: Int] = [:]

    // In memory only.
    /// Whether there is a record since the last comparison of the target assignments with the partitions that have a
    /// state.
    var mustCompareTargets = true
    var timers = MemberTimers()
    /// Partitions whose state is being initialized or deleted.
    var attempts: [Uuid: [Int32: StateAttempt]] = [:]
    /// When the topics are checked even if no change was reported; nil if the next heartbeat checks them.
    var refreshAt: Instant?
    package internal(set) var history = GroupHistory()

    package init(id: String) { self.id = id }

    package var isEmpty: Bool { members.isEmpty }
    package var nextDeadline: Instant? { timers.next }
    var sortedMembers: [ShareGroupMember] { members.values.sorted { $0.id < $1.id } }

    /// The topics that members subscribe to, and those with states.
    var topicNames: Set<String> {
        Set(subscribedTopics.keys).union(partitions.initialized.values.map(\.name)).union(
            partitions.initializing.values.map(\.name)
        )
        .union(partitions.deleting.values)
    }

    /// A copy without sessions, pending state changes and history, which are not persisted.
    var withoutTimers: ShareGroup {
        var group = self
        group.timers = MemberTimers()
        group.attempts = [:]
        group.history = GroupHistory()
        return group
    }

    struct StateAttempt: Sendable {
        /// The epoch of the initialization; nil for a deletion.
        var epoch: Int32?
        var since: Instant
    }

    // MARK: Replay

    /// Applies a record of this group. Records of other kinds change nothing.
    package mutating func replay(_ record: GroupRecord) {
        mustCompareTargets = true
        switch record {
        case .shareGroup(_, let value):
            isDeleted = value == nil
            epoch = value?.epoch ?? 1
            metadataHash = value?.metadataHash ?? 0
        case .shareMember(let key, let value):
            var member = members[key.memberId] ?? ShareGroupMember(id: key.memberId)
            if let value { member.apply(value) }
            put(key.memberId, member: value == nil ? nil : member)
        case .shareTarget(_, let value):
            targetEpoch = value?.assignmentEpoch ?? -1
            targetTimestamp = value?.assignmentTimestamp ?? 0
        case .shareMemberTarget(let key, let value):
            targets[key.memberId] = value.map { TopicAssignment(listed: $0.topicPartitions) }
        case .shareMemberCurrent(let key, let value):
            guard value != nil || members[key.memberId] != nil else { return }
            var member = members[key.memberId] ?? ShareGroupMember(id: key.memberId)
            member.apply(value)
            put(key.memberId, member: member)
        case .sharePartitions(_, let value):
            partitions = value.map { ShareGroupPartitions($0) } ?? ShareGroupPartitions()
        default: break
        }
    }

    private mutating func put(_ memberId: String, member: ShareGroupMember?) {
        for topic in members[memberId]?.topics ?? [] { subscribedTopics.adjustCount(topic, change: -1) }
        members[memberId] = member
        for topic in member?.topics ?? [] { subscribedTopics.adjustCount(topic, change: 1) }
    }

    /// A coordinator has read the group from its log. Topics may have been deleted while nobody coordinated the group.
    mutating func loaded(_ context: GroupContext, result: inout GroupResult) {
        let timeout = context.forGroup(id).settings.share.sessionTimeout
        for memberId in members.keys {
            timers.set(.session, memberId: memberId, deadline: context.moment.now + timeout)
        }
        removeDeletedTopics(context.image, result: &result)
        // The previous coordinator may still be deleting this state. Do not reinitialize it until that attempt has
        // timed out.
        for id in partitions.deleting.keys {
            beginAttempt(
                id, partitions: (context.image.topics[id]?.partitions ?? [:]).keys, epoch: nil, moment: context.moment)
        }
    }
}
