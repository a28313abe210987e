// The state and record replay of a share group (KIP-932), in which several members can consume the same partition. The
// group assigns partitions, and each partition leader distributes the records among the members.
//
// Epochs work as in `ConsumerGroup`, and only `replay` changes durable state. A member receives its target assignment
// immediately, because nothing has to be revoked first. A partition is assigned only after the share coordinator has
// initialized its state.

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
    /// The number of subscribers per topic, derived from `members`.
    private(set) var subscribedTopics: [String: Int] = [:]

    // Whether a record was applied since the last check for initialized but unassigned partitions. This and the
    // following properties are not persisted.
    var needsUnassignedCheck = true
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

    /// The topics that have subscribers or share-partition state.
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
        needsUnassignedCheck = true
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
            targets[key.memberId] = value.map { TopicAssignment(topicList: $0.topicPartitions) }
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

    /// Starts session timers after loading, and drops topics that were deleted while the group had no coordinator.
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
