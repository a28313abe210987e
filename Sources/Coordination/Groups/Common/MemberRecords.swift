// Helpers for record and response structures that several group types share: member keys, member results and partition
// lists.

import Basics
import ClusterImage
import KafkaProtocol

/// The key of a record about one member.
protocol MemberRecordKey: WireStruct {
    var groupId: String { get set }
    var memberId: String { get set }
}

extension MemberRecordKey {
    init(_ groupId: String, memberId: String) {
        self.init()
        self.groupId = groupId
        self.memberId = memberId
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
extension ConsumerGroupHeartbeatResponse.TopicPartitions: AssignedTopic {}

/// Partitions of one topic in the description of a group.
protocol DescribedTopic: AssignedTopic {
    var topicName: String { get set }
}

extension ConsumerGroupDescribeResponse.TopicPartitions: DescribedTopic {}
extension ShareGroupDescribeResponse.TopicPartitions: DescribedTopic {}

extension [Uuid: [Int32]] {
    /// Builds an assignment from a record's topic list.
    init(topicList: [some AssignedTopic]) {
        var target: TopicAssignment = [:]
        for topic in topicList where !topic.partitions.isEmpty {
            target[topic.topicId, default: []] += topic.partitions
        }
        self = target.mapValues { $0.sorted() }
    }

    /// Returns the topic list for a record or response, sorted by topic ID.
    func topicList<Topic: AssignedTopic>() -> [Topic] {
        sorted { $0.key < $1.key }.map { id, partitions in
            Topic {
                $0.topicId = id
                $0.partitions = partitions
            }
        }
    }

    /// Returns the topic list for a describe response, omitting deleted topics.
    func described<Topic: DescribedTopic>(_ image: ClusterImage) -> [Topic] {
        sorted { $0.key < $1.key }.compactMap { id, partitions in
            image.topics[id].map { topic in
                Topic {
                    $0.topicId = id
                    $0.topicName = topic.name
                    $0.partitions = partitions
                }
            }
        }
    }
}

extension LeaveGroupResponse.MemberResponse {
    init(_ identity: LeaveGroupRequest.MemberIdentity, code: ErrorCode) {
        self.init()
        memberId = identity.memberId
        groupInstanceId = identity.groupInstanceId
        errorCode = code
    }
}
