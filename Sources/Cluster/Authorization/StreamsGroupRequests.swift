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
        topology?.subtopologies.flatMap { part -> [String] in
            let internalTopics = part.repartitionSourceTopics + part.stateChangelogTopics
            let names: [String] = internalTopics.map(\.name)
            return part.sourceTopics + part.repartitionSinkTopics + names
        }
    }
}

extension StreamsGroupTopologyDescriptionUpdateRequest: MemberRequest {}

extension StreamsGroupDescribeRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<
        StreamsGroupDescribeResponse
    > {
        let refused = groupIds.removeRefused { access.allows(.describe, type: .group, name: $0) }
        return .partly { response in
            for (index, group) in response.groups.enumerated() {
                let topics = (group.topology?.subtopologies ?? []).flatMap { part -> [String] in
                    let internalTopics = part.repartitionSourceTopics + part.stateChangelogTopics
                    let names: [String] = internalTopics.map(\.name)
                    return part.sourceTopics + part.repartitionSinkTopics + names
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
            response.groups += refused.map { .init(failing: $0, code: .groupAuthorizationFailed) }
        }
    }
}

extension StreamsGroupDescribeResponse.DescribedGroup {
    /// The result for a group that has only an error.
    fileprivate init(failing groupId: String, code: ErrorCode) {
        self.init()
        self.groupId = groupId
        errorCode = code
    }
}
