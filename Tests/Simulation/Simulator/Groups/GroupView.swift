// A group's state, rebuilt from `__consumer_offsets` for `GroupOracle`. It shares no code, and so no bugs, with the
// coordinator's replay. The scenarios have one topic, so an index identifies a partition.

import Basics
import Bytes
import Groups
import KafkaProtocol

/// A group of either kind, by its records.
struct GroupView: Equatable {
    /// A member of a group of the protocol `consumer`, whichever protocol it speaks itself.
    struct Member: Equatable {
        var instanceId: String?
        var epoch: Int32 = -1
        /// Assigned partitions, with their assignment epochs.
        var assigned: [Int32: Int32] = [:]
        /// Partitions pending revocation.
        var revoking: Set<Int32> = []
    }

    /// The generation of a classic group; nil while the group is none.
    var generation: Int32?
    /// Instances of a classic group's members, by id.
    var classic: [String: String?] = [:]
    var members: [String: Member] = [:]
    /// Committed offsets.
    var offsets: [Int32: Int64] = [:]
    var metadata: [Int32: String] = [:]

    var isEmpty: Bool { classic.isEmpty && members.isEmpty }
    var memberIds: Set<String> { Set(classic.keys).union(members.keys) }

    /// The generation or epoch of a member.
    func epoch(of memberId: String) -> Int32? {
        if classic[memberId] != nil { return generation }
        return members[memberId]?.epoch
    }

    /// Whether another member of a consumer-protocol group has the instance ID. A classic group logs this only once it
    /// is stable.
    func assignsInstance(_ instance: String, toOtherThan memberId: String) -> Bool {
        members.contains { $0.key != memberId && $0.value.instanceId == instance }
    }

    // MARK: Fencing

    /// Whether a member that believes it is in `generation` has lost its assignment. In a classic group, any later
    /// generation fences it, even an absent static member that remains in the group.
    func hasFenced(_ memberId: String, generation believed: Int32) -> Bool {
        guard memberIds.contains(memberId) else { return true }
        return classic[memberId] != nil && believed < generation ?? 0
    }

    /// Whether a heartbeat must be refused that tells nothing but this id and epoch.
    func refusesHeartbeat(_ memberId: String, epoch: Int32) -> Bool {
        guard let known = self.epoch(of: memberId) else { return true }
        return epoch < known
    }

    /// Whether a commit for `partition` must be refused. A member of the consumer protocol may commit in an older epoch
    /// for what it has had since then (KIP-1251).
    func refusesCommit(_ memberId: String, epoch: Int32, partition: Int32) -> Bool {
        guard let known = self.epoch(of: memberId) else { return true }
        guard epoch < known else { return false }
        guard let member = members[memberId] else { return true }
        guard let given = member.assigned[partition] else { return !member.revoking.contains(partition) }
        return given > epoch
    }

    /// A partition that is assigned to, or pending revocation by, two members.
    var sharedPartition: Int32? {
        var seen: Set<Int32> = []
        for (_, member) in members.sorted(by: { $0.key < $1.key }) {
            for partition in Set(member.assigned.keys).union(member.revoking).sorted() {
                if !seen.insert(partition).inserted { return partition }
            }
        }
        return nil
    }

    // MARK: Records

    /// Applies a non-offset record of this group.
    mutating func apply(_ record: GroupRecord) {
        switch record {
        case .classicGroup(_, let value):
            generation = value?.generation
            classic = [:]
            for member in value?.members ?? [] { classic[member.memberId] = member.groupInstanceId }
            if value != nil { members = [:] }
        case .consumerGroup(_, let value):
            if value != nil {
                generation = nil
                classic = [:]
            }
        case .member(let key, let value):
            guard let value else {
                members[key.memberId] = nil
                return
            }
            generation = nil
            classic = [:]
            members[key.memberId, default: Member()].instanceId = value.instanceId
        case .memberCurrent(let key, let value):
            guard let value else { return members[key.memberId]?.clearAssignment() ?? () }
            members[key.memberId]?.apply(value)
        default: break
        }
    }

    static func groupId(of record: GroupRecord) -> String? {
        switch record {
        case .offset(let key, _): key.group
        case .classicGroup(let key, _): key.group
        case .consumerGroup(let key, _): key.groupId
        case .member(let key, _): key.groupId
        case .memberCurrent(let key, _): key.groupId
        default: nil
        }
    }
}

extension GroupView.Member {
    mutating func clearAssignment() {
        epoch = -1
        assigned = [:]
        revoking = []
    }

    mutating func apply(_ value: ConsumerGroupCurrentMemberAssignmentValue) {
        epoch = value.memberEpoch
        assigned = [:]
        for topic in value.assignedPartitions {
            for (index, partition) in topic.partitions.enumerated() {
                assigned[partition] = topic.assignmentEpochs?[index] ?? epoch
            }
        }
        revoking = Set(value.partitionsPendingRevocation.flatMap(\.partitions))
    }
}
