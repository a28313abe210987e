// Authorization of group membership, offset and group administration requests.

import Acl
import Basics
import ClusterImage
package import KafkaProtocol

// MARK: Members

/// A request of a member of a group of any kind.
package protocol MemberRequest: GuardedRequest where Response: ResponseWithErrorCode {
    var groupId: String { get }
    /// Nil if the request does not expose the subscription to the coordinator.
    var subscribedTopicNames: [String]? { get }
}

extension MemberRequest {
    package var subscribedTopicNames: [String]? { nil }

    /// Denies the whole request if the member subscribes to a topic that it may not describe.
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        guard access.allows(.read, type: .group, name: groupId) else {
            return .refused(Response(errorCode: .groupAuthorizationFailed))
        }
        let seesTopics = subscribedTopicNames?.allSatisfy { access.allows(.describe, type: .topic, name: $0) } ?? true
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
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<OffsetCommitResponse> {
        guard access.allows(.read, type: .group, name: groupId) else {
            return refuse(topics.removeRefused { _ in false }, code: .groupAuthorizationFailed)
        }
        return refuse(
            topics.removeRefused { access.allows(.read, topic: $0.name, id: $0.topicId) },
            code: .topicAuthorizationFailed)
    }

    private func refuse(_ topics: [OffsetCommitRequestTopic], code: ErrorCode) -> Restriction<OffsetCommitResponse> {
        guard !topics.isEmpty else { return .none }
        let refused = topics.map { OffsetCommitResponse.OffsetCommitResponseTopic(refusing: $0, code) }
        // If no topic remains, skip the coordinator, which must not respond for a group that the client may not use.
        guard !self.topics.isEmpty else { return .refused(OffsetCommitResponse { $0.topics = refused }) }
        return .partly { $0.topics += refused }
    }
}

extension OffsetDeleteResponse: ResponseWithErrorCode {}

extension OffsetDeleteRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<OffsetDeleteResponse> {
        guard access.allows(.delete, type: .group, name: groupId) else {
            return .refused(OffsetDeleteResponse(errorCode: .groupAuthorizationFailed))
        }
        let refused = topics.removeRefused { access.allows(.read, type: .topic, name: $0.name) }
        guard !refused.isEmpty else { return .none }
        return .partly { response in
            guard !response.errorCode.isError else { return }
            response.topics += refused.map { .init(refusing: $0, .topicAuthorizationFailed) }
        }
    }
}

// MARK: Tools

extension FindCoordinatorRequest: GuardedRequest {
    private static func resource(_ keyType: Int8, key: String) -> (AccessOperation, Resource) {
        switch keyType {
        case 0: (.describe, Resource(.group, name: key))
        case 1: (.describe, Resource(.transactionalId, name: key))
        // Only nodes ask for the coordinator of a share partition.
        default: (.clusterAction, .cluster)
        }
    }

    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<FindCoordinatorResponse> {
        guard form.version >= 4 else {
            let (operation, resource) = FindCoordinatorRequest.resource(keyType, key: key)
            guard !access.allows(operation, resource: resource) else { return .none }
            return .refused(
                FindCoordinatorResponse {
                    $0.errorCode = resource.type.authorizationError
                    $0.errorMessage = resource.type.authorizationError.message
                    $0.nodeId = -1
                    $0.port = -1
                })
        }
        let keyType = keyType
        let refused = coordinatorKeys.removeRefused { key in
            let (operation, resource) = FindCoordinatorRequest.resource(keyType, key: key)
            return access.allows(operation, resource: resource)
        }
        return .without(refused, in: \.coordinators) { key in
            FindCoordinatorResponse.Coordinator {
                $0.key = key
                $0.nodeId = -1
                $0.port = -1
                $0.errorCode = FindCoordinatorRequest.resource(keyType, key: key).1.type.authorizationError
                $0.errorMessage = $0.errorCode.message
            }
        }
    }
}

extension ListGroupsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<ListGroupsResponse> {
        guard !access.allows(.describe, resource: .cluster, hasAlternative: true) else { return .none }
        return .partly { response in
            response.groups.removeAll { !access.allows(.describe, type: .group, name: $0.groupId, isListing: true) }
        }
    }
}

extension DescribeGroupsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<DescribeGroupsResponse> {
        let refused = groups.removeRefused { access.allows(.describe, type: .group, name: $0) }
        return .partly { response in
            for index in response.groups.indices {
                access.maskOperations(
                    &response.groups[index].authorizedOperations,
                    resource: Resource(.group, name: response.groups[index].groupId))
            }
            response.groups += refused.map { .init(refusing: $0, .groupAuthorizationFailed) }
        }
    }
}

extension ConsumerGroupDescribeRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<
        ConsumerGroupDescribeResponse
    > {
        let refused = groupIds.removeRefused { access.allows(.describe, type: .group, name: $0) }
        return .partly { response in
            for index in response.groups.indices {
                let group = response.groups[index]
                let topics = Set(
                    group.members.flatMap { member in
                        member.subscribedTopicNames + member.assignment.topicPartitions.map(\.topicName)
                            + member.targetAssignment.topicPartitions.map(\.topicName)
                    })
                if topics.allSatisfy({ access.allows(.describe, type: .topic, name: $0, isListing: true) }) {
                    access.maskOperations(
                        &response.groups[index].authorizedOperations, resource: Resource(.group, name: group.groupId))
                } else {
                    // The member details would reveal topics that the client may not describe.
                    response.groups[index] = .init(
                        refusing: group.groupId, .topicAuthorizationFailed, isExplained: true)
                }
            }
            response.groups += refused.map { .init(refusing: $0, .groupAuthorizationFailed, isExplained: true) }
        }
    }
}

extension DeleteGroupsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<DeleteGroupsResponse> {
        let refused = groupsNames.removeRefused { access.allows(.delete, type: .group, name: $0) }
        return .without(refused, in: \.results) { .init(refusing: $0, .groupAuthorizationFailed) }
    }
}
