// Requests of the members of groups, and of those who look at groups.

import Access
import Basics
import ClusterImage
package import WireProtocol

// MARK: Members

/// A request of a member of a group of any kind.
package protocol MemberRequest: GuardedRequest where Response: ResponseWithErrorCode {
    var groupId: String { get }
    /// Nil if the request does not show them to the coordinator.
    var subscribedTopicNames: [String]? { get }
}

extension MemberRequest {
    package var subscribedTopicNames: [String]? { nil }

    /// A member that subscribes to a topic which it must not see is refused as a whole.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        guard access.allows(.read, .group, groupId) else { return .refused(Response(errorCode: .groupAuthorizationFailed)) }
        let seesTopics = subscribedTopicNames?.allSatisfy { access.allows(.describe, .topic, $0) } ?? true
        return seesTopics ? .none : .refused(Response(errorCode: .topicAuthorizationFailed))
    }
}

extension JoinGroupResponse: ResponseWithErrorCode {}
extension HeartbeatResponse: ResponseWithErrorCode {}
extension LeaveGroupResponse: ResponseWithErrorCode {}
extension SyncGroupResponse: ResponseWithErrorCode {}
extension ConsumerGroupHeartbeatResponse: ResponseWithErrorCode {}

extension JoinGroupRequest: MemberRequest {}
extension HeartbeatRequest: MemberRequest {}
extension LeaveGroupRequest: MemberRequest {}
extension SyncGroupRequest: MemberRequest {}
extension ConsumerGroupHeartbeatRequest: MemberRequest {}

// MARK: Offsets

extension OffsetCommitRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<OffsetCommitResponse> {
        guard access.allows(.read, .group, groupId) else {
            return refuse(topics.removeRefused { _ in false }, .groupAuthorizationFailed)
        }
        return refuse(topics.removeRefused { access.allows(.read, topic: $0.name, $0.topicId) }, .topicAuthorizationFailed)
    }

    private func refuse(_ topics: [OffsetCommitRequestTopic], _ code: ErrorCode) -> Restriction<OffsetCommitResponse> {
        guard !topics.isEmpty else { return .none }
        let refused = topics.map { OffsetCommitResponse.OffsetCommitResponseTopic(refusing: $0, code) }
        // Nothing is left that the coordinator could look at, and it must not answer for a group that the client may not use.
        guard !self.topics.isEmpty else { return .refused(OffsetCommitResponse { $0.topics = refused }) }
        return .partly { $0.topics += refused }
    }
}

extension OffsetDeleteResponse: ResponseWithErrorCode {}

extension OffsetDeleteRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<OffsetDeleteResponse> {
        guard access.allows(.delete, .group, groupId) else {
            return .refused(OffsetDeleteResponse(errorCode: .groupAuthorizationFailed))
        }
        let refused = topics.removeRefused { access.allows(.read, .topic, $0.name) }
        guard !refused.isEmpty else { return .none }
        return .partly { response in
            guard !response.errorCode.isError else { return }
            response.topics += refused.map { .init(refusing: $0, .topicAuthorizationFailed) }
        }
    }
}

// MARK: Tools

extension FindCoordinatorRequest: GuardedRequest {
    private static func resource(_ keyType: Int8, _ key: String) -> (AccessOperation, Resource) {
        switch keyType {
        case 0: (.describe, Resource(.group, key))
        case 1: (.describe, Resource(.transactionalId, key))
        // Only nodes ask for the coordinator of a share partition.
        default: (.clusterAction, .cluster)
        }
    }

    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<FindCoordinatorResponse> {
        guard form.version >= 4 else {
            let (operation, resource) = FindCoordinatorRequest.resource(keyType, key)
            guard !access.allows(operation, resource) else { return .none }
            return .refused(
                FindCoordinatorResponse {
                    $0.errorCode = resource.type.missingRightError
                    $0.errorMessage = resource.type.missingRightError.message
                    $0.nodeId = -1
                    $0.port = -1
                })
        }
        let keyType = keyType
        let refused = coordinatorKeys.removeRefused { key in
            let (operation, resource) = FindCoordinatorRequest.resource(keyType, key)
            return access.allows(operation, resource)
        }
        return .without(refused, in: \.coordinators) { key in
            FindCoordinatorResponse.Coordinator {
                $0.key = key
                $0.nodeId = -1
                $0.port = -1
                $0.errorCode = FindCoordinatorRequest.resource(keyType, key).1.type.missingRightError
                $0.errorMessage = $0.errorCode.message
            }
        }
    }
}

extension ListGroupsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ListGroupsResponse> {
        guard !access.allows(.describe, .cluster, hasAlternative: true) else { return .none }
        return .partly { response in
            response.groups.removeAll { !access.allows(.describe, .group, $0.groupId, isListing: true) }
        }
    }
}

extension DescribeGroupsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeGroupsResponse> {
        let refused = groups.removeRefused { access.allows(.describe, .group, $0) }
        return .partly { response in
            for index in response.groups.indices {
                access.limit(&response.groups[index].authorizedOperations, Resource(.group, response.groups[index].groupId))
            }
            response.groups += refused.map { .init(refusing: $0, .groupAuthorizationFailed) }
        }
    }
}

extension ConsumerGroupDescribeRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ConsumerGroupDescribeResponse> {
        let refused = groupIds.removeRefused { access.allows(.describe, .group, $0) }
        return .partly { response in
            for index in response.groups.indices {
                let group = response.groups[index]
                let topics = Set(
                    group.members.flatMap { member in
                        member.subscribedTopicNames + member.assignment.topicPartitions.map(\.topicName)
                            + member.targetAssignment.topicPartitions.map(\.topicName)
                    })
                if topics.allSatisfy({ access.allows(.describe, .topic, $0, isListing: true) }) {
                    access.limit(&response.groups[index].authorizedOperations, Resource(.group, group.groupId))
                } else {
                    // The members would show topics that the client must not see.
                    response.groups[index] = .init(refusing: group.groupId, .topicAuthorizationFailed, isExplained: true)
                }
            }
            response.groups += refused.map { .init(refusing: $0, .groupAuthorizationFailed, isExplained: true) }
        }
    }
}

extension DeleteGroupsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DeleteGroupsResponse> {
        let refused = groupsNames.removeRefused { access.allows(.delete, .group, $0) }
        return .without(refused, in: \.results) { .init(refusing: $0, .groupAuthorizationFailed) }
    }
}
