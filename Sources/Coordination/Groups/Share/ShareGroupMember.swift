// A member of a share group. It gets its target assignment immediately: several members may have the same partition.

import Basics
import KafkaProtocol

package struct ShareGroupMember: Hashable, Sendable {
    /// Member epochs with a special meaning in requests.
    static let joinEpoch: Int32 = 0
    static let leaveEpoch: Int32 = -1

    package let id: String
    package internal(set) var epoch: Int32 = 0
    package internal(set) var previousEpoch: Int32 = 0
    package internal(set) var rackId: String?
    package internal(set) var clientId = ""
    package internal(set) var clientHost = ""
    /// Names of the subscribed topics, ascending.
    package internal(set) var topics: [String] = []
    package internal(set) var assigned: TopicAssignment = [:]

    init(id: String) { self.id = id }

    // MARK: Records

    mutating func apply(_ value: ShareGroupMemberMetadataValue) {
        rackId = value.rackId
        clientId = value.clientId
        clientHost = value.clientHost
        topics = value.subscribedTopicNames.sortedUnique()
    }

    mutating func apply(_ value: ShareGroupCurrentMemberAssignmentValue?) {
        epoch = value?.memberEpoch ?? 0
        previousEpoch = value?.previousMemberEpoch ?? 0
        assigned = [:]
        for topic in value?.assignedPartitions ?? [] { assigned[topic.topicId, default: []] += topic.partitions }
        assigned = assigned.mapValues { $0.sorted() }
    }

    var metadataRecord: ShareGroupMemberMetadataValue {
        ShareGroupMemberMetadataValue {
            $0.rackId = rackId
            $0.clientId = clientId
            $0.clientHost = clientHost
            $0.subscribedTopicNames = topics
        }
    }

    var currentAssignmentRecord: ShareGroupCurrentMemberAssignmentValue {
        ShareGroupCurrentMemberAssignmentValue {
            $0.memberEpoch = epoch
            $0.previousMemberEpoch = previousEpoch
            $0.assignedPartitions = assigned.topicList()
        }
    }
}
