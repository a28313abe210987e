// Authorization of share group heartbeat and administration requests.

import Acl
package import KafkaProtocol

extension ShareGroupHeartbeatResponse: ResponseWithErrorCode {}

extension ShareGroupHeartbeatRequest: MemberRequest {}

extension ShareGroupDescribeRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<
        ShareGroupDescribeResponse
    > {
        let refused = groupIds.removeRefused { access.allows(.describe, type: .group, name: $0) }
        return .partly { response in
            for index in response.groups.indices {
                let group = response.groups[index]
                let topics = Set(
                    group.members.flatMap { $0.subscribedTopicNames + $0.assignment.topicPartitions.map(\.topicName) })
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

// MARK: Offsets

extension DescribeShareGroupOffsetsRequest: GuardedRequest {
    package mutating func restrict(
        to access: ClientAccess, form: RequestForm
    ) -> Restriction<DescribeShareGroupOffsetsResponse> {
        typealias Topic = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic
        let refused = groups.removeRefused { access.allows(.describe, type: .group, name: $0.groupId) }
        var hidden: [String: [Topic]] = [:]
        for index in groups.indices {
            let topics =
                groups[index].topics?.removeRefused { access.allows(.describe, type: .topic, name: $0.topicName) } ?? []
            guard !topics.isEmpty else { continue }
            hidden[groups[index].groupId] = topics.map {
                .init(refusing: $0, .topicAuthorizationFailed, isExplained: true)
            }
        }
        return .partly { [hidden] response in
            for index in response.groups.indices {
                response.groups[index].topics.removeAll {
                    !access.allows(.describe, type: .topic, name: $0.topicName, isListing: true)
                }
                response.groups[index].topics += hidden[response.groups[index].groupId] ?? []
            }
            response.groups += refused.map { group in
                .init(refused: .groupAuthorizationFailed) { $0.groupId = group.groupId }
            }
        }
    }
}

extension AlterShareGroupOffsetsRequest: GuardedRequest {
    package mutating func restrict(
        to access: ClientAccess, form: RequestForm
    ) -> Restriction<AlterShareGroupOffsetsResponse> {
        guard access.allows(.read, type: .group, name: groupId) else {
            return .refused(.init(refused: .groupAuthorizationFailed))
        }
        let refused = topics.removeRefused { access.allows(.read, type: .topic, name: $0.topicName) }
        return .without(refused, in: \.responses) { .init(refusing: $0, .topicAuthorizationFailed, isExplained: true) }
    }
}

extension DeleteShareGroupOffsetsRequest: GuardedRequest {
    package mutating func restrict(
        to access: ClientAccess, form: RequestForm
    ) -> Restriction<DeleteShareGroupOffsetsResponse> {
        guard access.allows(.delete, type: .group, name: groupId) else {
            return .refused(.init(refused: .groupAuthorizationFailed))
        }
        let refused = topics.removeRefused { access.allows(.read, type: .topic, name: $0.topicName) }
        return .without(refused, in: \.responses) { .init(refusing: $0, .topicAuthorizationFailed, isExplained: true) }
    }
}

// MARK: Errors

extension DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup: ResultWithErrorMessage {}
extension AlterShareGroupOffsetsResponse: ResultWithErrorMessage {}
extension DeleteShareGroupOffsetsResponse: ResultWithErrorMessage {}
