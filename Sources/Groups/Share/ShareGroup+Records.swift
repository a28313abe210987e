// The records of a share group, in Kafka's order.

import Basics
import Coordination
import WireProtocol

extension ShareGroup {
    /// Adds a record to the result, and applies it at once.
    mutating func emit(_ record: GroupRecord, _ result: inout GroupResult) {
        replay(record)
        result.records.append(record)
    }

    mutating func emitMember(_ member: ShareGroupMember, _ result: inout GroupResult) {
        emit(.shareMember(.init(id, member.id), member.metadata), &result)
    }

    mutating func emitCurrent(_ member: ShareGroupMember, _ result: inout GroupResult) {
        emit(.shareMemberCurrent(.init(id, member.id), member.current), &result)
    }

    mutating func emitTarget(_ memberId: String, _ target: TopicAssignment, _ result: inout GroupResult) {
        let value = ShareGroupTargetAssignmentMemberValue { $0.topicPartitions = target.listed() }
        emit(.shareMemberTarget(.init(id, memberId), value), &result)
    }

    mutating func emitTargetEpoch(_ epoch: Int32, timestamp: Int64, _ result: inout GroupResult) {
        let value = ShareGroupTargetAssignmentMetadataValue {
            $0.assignmentEpoch = epoch
            $0.assignmentTimestamp = timestamp
        }
        emit(.shareTarget(ShareGroupTargetAssignmentMetadataKey { $0.groupId = id }, value), &result)
    }

    mutating func emitEpoch(_ epoch: Int32, hash: Int64, _ result: inout GroupResult) {
        precondition(epoch > self.epoch || self.epoch == .max, "the epoch of a group only rises")
        let value = ShareGroupMetadataValue {
            $0.epoch = epoch
            $0.metadataHash = hash
        }
        emit(.shareGroup(ShareGroupMetadataKey { $0.groupId = id }, value), &result)
    }

    mutating func emitPartitions(_ partitions: ShareGroupPartitions, _ result: inout GroupResult) {
        guard partitions != self.partitions else { return }
        emit(.sharePartitions(ShareGroupStatePartitionMetadataKey { $0.groupId = id }, partitions.record), &result)
    }

    /// Writes the tombstones of a member. The caller raises the group epoch.
    mutating func emitRemoval(of memberId: String, _ result: inout GroupResult) {
        emit(.shareMemberCurrent(.init(id, memberId), nil), &result)
        emit(.shareMemberTarget(.init(id, memberId), nil), &result)
        emit(.shareMember(.init(id, memberId), nil), &result)
    }

    /// Writes the tombstones of a group without members.
    mutating func delete(_ result: inout GroupResult) {
        emit(.shareTarget(ShareGroupTargetAssignmentMetadataKey { $0.groupId = id }, nil), &result)
        if !partitions.isEmpty { emit(.sharePartitions(ShareGroupStatePartitionMetadataKey { $0.groupId = id }, nil), &result) }
        emit(.shareGroup(ShareGroupMetadataKey { $0.groupId = id }, nil), &result)
    }
}
