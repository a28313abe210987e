// Share group descriptions for admin tools.

import Basics
import ClusterImage
import CoordinatorKit
package import KafkaProtocol

extension ShareGroup {
    /// Kafka's name for the group's state.
    package var stateName: String { isDeleted ? "Dead" : members.isEmpty ? "Empty" : "Stable" }

    package var listing: ListGroupsResponse.ListedGroup { .init(id, type: "share", state: stateName) }

    /// Returns the description for ShareGroupDescribe, without partitions of deleted topics.
    func described(_ context: GroupContext) -> ShareGroupDescribeResponse.DescribedGroup {
        ShareGroupDescribeResponse.DescribedGroup {
            $0.groupId = id
            $0.groupState = stateName
            $0.groupEpoch = epoch
            $0.assignmentEpoch = targetEpoch
            $0.assignorName = "simple"
            $0.members = sortedMembers.map { member in
                ShareGroupDescribeResponse.Member {
                    $0.memberId = member.id
                    $0.rackId = member.rackId
                    $0.memberEpoch = member.epoch
                    $0.clientId = member.clientId
                    $0.clientHost = member.clientHost
                    $0.subscribedTopicNames = member.topics
                    $0.assignment.topicPartitions = member.assigned.described(context.image)
                }
            }
        }
    }

    /// The diagnostics for `martlet group explain`.
    func explained(_ context: GroupContext) -> GroupExplanation {
        GroupExplanation(
            type: "share", state: stateName, isPaused: false,
            ownsNothing: members.values.allSatisfy(\.assigned.isEmpty),
            events: history.events,
            members: sortedMembers.map { member in
                GroupExplanation.Member(
                    id: member.id, heartbeatAge: history.heartbeatAge(of: member.id, moment: context.moment),
                    sessionTimeout: context.settings.share.sessionTimeout)
            })
    }
}
