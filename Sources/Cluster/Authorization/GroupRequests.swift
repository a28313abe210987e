// Authorization of group membership, offset and group administration requests.

import Acl
import Basics
import ClusterImage
package import KafkaProtocol

// MARK: Members

/// A membership request for any type of group.
package protocol MemberRequest: AuthorizableRequest where Response: ResponseWithErrorCode {
    var groupId: String { get }
    /// Nil if the request does not expose the subscription to the coordinator.
    var subscribedTopicNames: [String]? { get }
}

extension MemberRequest {
    package var subscribedTopicNames: [String]? { nil }

    /// Denies the whole request if the member subscribes to a topic that it may not describe.
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        Response
    > {
        guard access.allows(.read, type: .group, name: groupId) else {
            return .denied(Response(errorCode: .groupAuthorizationFailed))
        }
        let mayDescribeTopics =
            subscribedTopicNames?.allSatisfy { access.allows(.describe, type: .topic, name: $0) } ?? true
        return mayDescribeTopics ? .none : .denied(Response(errorCode: .topicAuthorizationFailed))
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

extension OffsetCommitRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        OffsetCommitResponse
    > {
        guard access.allows(.read, type: .group, name: groupId) else {
            return deny(topics.removeDenied { _ in false }, code: .groupAuthorizationFailed)
        }
        return deny(
            topics.removeDenied { access.allows(.read, topic: $0.name, id: $0.topicId) },
            code: .topicAuthorizationFailed)
    }

    private func deny(_ topics: [OffsetCommitRequestTopic], code: ErrorCode) -> AuthorizationOutcome<
        OffsetCommitResponse
    > {
        guard !topics.isEmpty else { return .none }
        let denied = topics.map { OffsetCommitResponse.OffsetCommitResponseTopic(refusing: $0, code) }
        // If no topic remains, skip the coordinator, which must not respond for a group that the client may not use.
        guard !self.topics.isEmpty else { return .denied(OffsetCommitResponse { $0.topics = denied }) }
        return .filtered { $0.topics += denied }
    }
}

extension OffsetDeleteResponse: ResponseWithErrorCode {}

extension OffsetDeleteRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        OffsetDeleteResponse
    > {
        guard access.allows(.delete, type: .group, name: groupId) else {
            return .denied(OffsetDeleteResponse(errorCode: .groupAuthorizationFailed))
        }
        let denied = topics.removeDenied { access.allows(.read, type: .topic, name: $0.name) }
        guard !denied.isEmpty else { return .none }
        return .filtered { response in
            guard !response.errorCode.isError else { return }
            response.topics += denied.map { .init(refusing: $0, .topicAuthorizationFailed) }
        }
    }
}

// MARK: Coordinator lookup and administration

extension FindCoordinatorRequest: AuthorizableRequest {
    private static func resource(_ keyType: Int8, key: String) -> (AclOperation, Resource) {
        switch keyType {
        case 0: (.describe, Resource(.group, name: key))
        case 1: (.describe, Resource(.transactionalId, name: key))
        // Only brokers look up the share coordinator.
        default: (.clusterAction, .cluster)
        }
    }

    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        FindCoordinatorResponse
    > {
        guard form.version >= 4 else {
            let (operation, resource) = FindCoordinatorRequest.resource(keyType, key: key)
            guard !access.allows(operation, resource: resource) else { return .none }
            return .denied(
                FindCoordinatorResponse {
                    $0.errorCode = resource.type.authorizationError
                    $0.errorMessage = resource.type.authorizationError.message
                    $0.nodeId = -1
                    $0.port = -1
                })
        }
        let keyType = keyType
        let denied = coordinatorKeys.removeDenied { key in
            let (operation, resource) = FindCoordinatorRequest.resource(keyType, key: key)
            return access.allows(operation, resource: resource)
        }
        return .appendingErrors(denied, in: \.coordinators) { key in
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

extension ListGroupsRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        ListGroupsResponse
    > {
        guard !access.allows(.describe, resource: .cluster, hasAlternative: true) else { return .none }
        return .filtered { response in
            response.groups.removeAll { !access.allows(.describe, type: .group, name: $0.groupId, isListing: true) }
        }
    }
}

extension DescribeGroupsRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        DescribeGroupsResponse
    > {
        let denied = groups.removeDenied { access.allows(.describe, type: .group, name: $0) }
        return .filtered { response in
            for index in response.groups.indices {
                access.maskOperations(
                    &response.groups[index].authorizedOperations,
                    resource: Resource(.group, name: response.groups[index].groupId))
            }
            response.groups += denied.map { .init(refusing: $0, .groupAuthorizationFailed) }
        }
    }
}

extension ConsumerGroupDescribeRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        ConsumerGroupDescribeResponse
    > {
        let denied = groupIds.removeDenied { access.allows(.describe, type: .group, name: $0) }
        return .filtered { response in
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
            response.groups += denied.map { .init(refusing: $0, .groupAuthorizationFailed, isExplained: true) }
        }
    }
}

extension DeleteGroupsRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        DeleteGroupsResponse
    > {
        let denied = groupsNames.removeDenied { access.allows(.delete, type: .group, name: $0) }
        return .appendingErrors(denied, in: \.results) { .init(refusing: $0, .groupAuthorizationFailed) }
    }
}
