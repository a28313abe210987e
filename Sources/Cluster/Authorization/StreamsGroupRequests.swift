// Authorization of streams group requests. A client is denied the whole group unless it may describe every topic in the
// topology.

import Acl
import Basics
import ClusterImage
package import KafkaProtocol

extension StreamsGroupHeartbeatResponse: ResponseWithErrorCode {}
extension StreamsGroupTopologyDescriptionUpdateResponse: ResponseWithErrorCode {}

extension StreamsGroupHeartbeatRequest: MemberRequest {
    package var subscribedTopicNames: [String]? {
        topology?.subtopologies.flatMap { subtopology -> [String] in
            let internalTopics = subtopology.repartitionSourceTopics + subtopology.stateChangelogTopics
            let names: [String] = internalTopics.map(\.name)
            return subtopology.sourceTopics + subtopology.repartitionSinkTopics + names
        }
    }
}

extension StreamsGroupTopologyDescriptionUpdateRequest: MemberRequest {}

extension StreamsGroupDescribeRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        StreamsGroupDescribeResponse
    > {
        let denied = groupIds.removeDenied { access.allows(.describe, type: .group, name: $0) }
        return .filtered { response in
            for (index, group) in response.groups.enumerated() {
                let topics = (group.topology?.subtopologies ?? []).flatMap { subtopology -> [String] in
                    let internalTopics = subtopology.repartitionSourceTopics + subtopology.stateChangelogTopics
                    let names: [String] = internalTopics.map(\.name)
                    return subtopology.sourceTopics + subtopology.repartitionSinkTopics + names
                }
                if topics.allSatisfy({ access.allows(.describe, type: .topic, name: $0, isListing: true) }) {
                    access.maskOperations(
                        &response.groups[index].authorizedOperations, resource: Resource(.group, name: group.groupId))
                } else {
                    response.groups[index] = .init(failing: group.groupId, code: .topicAuthorizationFailed)
                    response.groups[index].errorMessage =
                        "The described group uses topics that the client is not authorized to describe."
                }
            }
            response.groups += denied.map { .init(failing: $0, code: .groupAuthorizationFailed) }
        }
    }
}

extension StreamsGroupDescribeResponse.DescribedGroup {
    /// Creates a result that contains only the group ID and an error code.
    fileprivate init(failing groupId: String, code: ErrorCode) {
        self.init()
        self.groupId = groupId
        errorCode = code
    }
}
