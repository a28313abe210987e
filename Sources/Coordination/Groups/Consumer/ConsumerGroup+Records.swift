// Writes a consumer group's records, in the same order as Kafka. Tombstone order matters: first the current assignment,
// then the target assignment, then the member.
//
// The records only go into `result`; the coordinator runtime appends them to `__consumer_offsets`. A nil value is a
// tombstone.

import Basics
import CoordinatorKit
import KafkaProtocol

extension ConsumerGroup {
    /// Adds a record to the result, and applies it immediately.
    mutating func emit(_ record: GroupRecord, result: inout GroupResult) {
        replay(record)
        result.records.append(record)
    }

    mutating func emitMember(_ member: ConsumerGroupMember, result: inout GroupResult) {
        emit(.member(.init(id, memberId: member.id), member.metadataRecord), result: &result)
    }

    mutating func emitCurrent(_ member: ConsumerGroupMember, result: inout GroupResult) {
        emit(.memberCurrent(.init(id, memberId: member.id), member.currentAssignmentRecord), result: &result)
    }

    mutating func emitTarget(_ memberId: String, target: TopicAssignment, result: inout GroupResult) {
        let value = ConsumerGroupTargetAssignmentMemberValue { $0.topicPartitions = target.topicList() }
        emit(.memberTarget(.init(id, memberId: memberId), value), result: &result)
    }

    mutating func emitTargetEpoch(_ epoch: Int32, timestamp: Int64, result: inout GroupResult) {
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            $0.assignmentEpoch = epoch
            $0.assignmentTimestamp = timestamp
        }
        emit(.target(ConsumerGroupTargetAssignmentMetadataKey { $0.groupId = id }, value), result: &result)
    }

    mutating func emitEpoch(_ epoch: Int32, hash: Int64, result: inout GroupResult) {
        // A new group starts at epoch 1, but an upgraded group then adopts the classic generation ID, which can be any
        // value.
        precondition(epoch > self.epoch || self.epoch == .max || self.epoch == 1, "the group epoch must increase")
        let value = ConsumerGroupMetadataValue {
            $0.epoch = epoch
            $0.metadataHash = hash
        }
        emit(.consumerGroup(ConsumerGroupMetadataKey { $0.groupId = id }, value), result: &result)
    }

    mutating func emitPattern(_ pattern: String, resolved: ResolvedPattern?, result: inout GroupResult) {
        let key = ConsumerGroupRegularExpressionKey {
            $0.groupId = id
            $0.regularExpression = pattern
        }
        let value = resolved.map { resolved in
            ConsumerGroupRegularExpressionValue {
                $0.topics = resolved.topics.sorted()
                $0.version = resolved.version
                $0.timestamp = resolved.timestamp
            }
        }
        emit(.pattern(key, value), result: &result)
    }

    /// Writes the tombstones of a member. The caller bumps the group epoch.
    mutating func emitRemoval(of memberId: String, result: inout GroupResult) {
        emit(.memberCurrent(.init(id, memberId: memberId), nil), result: &result)
        emit(.memberTarget(.init(id, memberId: memberId), nil), result: &result)
        emit(.member(.init(id, memberId: memberId), nil), result: &result)
    }

    /// Deletes the legacy partition metadata record that older Kafka versions wrote, if there is one.
    mutating func emitPartitionMetadataRemoval(_ result: inout GroupResult) {
        guard hasPartitionMetadata else { return }
        emit(.partitionMetadata(ConsumerGroupPartitionMetadataKey { $0.groupId = id }, nil), result: &result)
    }

    /// Writes the tombstones of the group and all its members.
    package mutating func delete(_ result: inout GroupResult) {
        let memberIds = members.keys.sorted()
        for memberId in memberIds { emit(.memberCurrent(.init(id, memberId: memberId), nil), result: &result) }
        for memberId in memberIds { emit(.memberTarget(.init(id, memberId: memberId), nil), result: &result) }
        emit(.target(ConsumerGroupTargetAssignmentMetadataKey { $0.groupId = id }, nil), result: &result)
        for memberId in memberIds { emit(.member(.init(id, memberId: memberId), nil), result: &result) }
        for pattern in patterns.keys.sorted() { emitPattern(pattern, resolved: nil, result: &result) }
        emitPartitionMetadataRemoval(&result)
        emit(.consumerGroup(ConsumerGroupMetadataKey { $0.groupId = id }, nil), result: &result)
        timers = MemberTimers()
        matching = nil
    }
}
