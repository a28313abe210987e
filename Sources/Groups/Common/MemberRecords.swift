// What the records and responses of consumer groups and share groups have in common: keys about one member, and lists of partitions.

import Basics
import WireProtocol

/// The key of a record about one member.
protocol MemberRecordKey: WireStruct {
    var groupId: String { get set }
    var memberId: String { get set }
}

extension MemberRecordKey {
    init(_ groupId: String, _ memberId: String) {
        self.init()
        (self.groupId, self.memberId) = (groupId, memberId)
    }
}

extension ConsumerGroupMemberMetadataKey: MemberRecordKey {}
extension ConsumerGroupCurrentMemberAssignmentKey: MemberRecordKey {}
extension ConsumerGroupTargetAssignmentMemberKey: MemberRecordKey {}
extension ShareGroupMemberMetadataKey: MemberRecordKey {}
extension ShareGroupCurrentMemberAssignmentKey: MemberRecordKey {}
extension ShareGroupTargetAssignmentMemberKey: MemberRecordKey {}

/// Partitions of one topic in a record or a response.
protocol AssignedTopic: WireStruct {
    var topicId: Uuid { get set }
    var partitions: [Int32] { get set }
}

extension ConsumerGroupTargetAssignmentMemberValue.TopicPartition: AssignedTopic {}
extension ShareGroupTargetAssignmentMemberValue.TopicPartition: AssignedTopic {}
extension ShareGroupCurrentMemberAssignmentValue.TopicPartitions: AssignedTopic {}
extension ShareGroupHeartbeatResponse.TopicPartitions: AssignedTopic {}

extension [Uuid: [Int32]] {
    /// The assignment in the form of a record or a response, sorted by topic.
    func listed<Topic: AssignedTopic>() -> [Topic] {
        sorted { $0.key < $1.key }.map { id, partitions in
            Topic {
                $0.topicId = id
                $0.partitions = partitions
            }
        }
    }
}
