// Authorization of transaction requests from producers, admin clients and other brokers.

import Acl
import Basics
package import KafkaProtocol

extension AddPartitionsToTxnResponse: ResponseWithErrorCode {}
extension AddOffsetsToTxnResponse: ResponseWithErrorCode {}
extension EndTxnResponse: ResponseWithErrorCode {}

extension AddPartitionsToTxnRequest: AuthorizableRequest {
    /// Producers send versions 0 to 3; later versions are inter-broker. If any topic is denied, no partition is added.
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        AddPartitionsToTxnResponse
    > {
        guard form.version < 4 else { return requirePermission(.clusterAction, resource: .cluster, of: access) }
        let topics = v3AndBelowTopics
        guard access.allows(.write, type: .transactionalId, name: v3AndBelowTransactionalId) else {
            return .denied(.rejecting(topics) { _ in .transactionalIdAuthorizationFailed })
        }
        let denied = Set(topics.map(\.name).filter { !access.allows(.write, type: .topic, name: $0) })
        guard !denied.isEmpty else { return .none }
        return .denied(
            .rejecting(topics) { denied.contains($0) ? .topicAuthorizationFailed : .operationNotAttempted })
    }
}

extension AddPartitionsToTxnResponse {
    fileprivate static func rejecting(
        _ topics: [AddPartitionsToTxnRequest.AddPartitionsToTxnTopic], code: (String) -> ErrorCode
    ) -> AddPartitionsToTxnResponse {
        AddPartitionsToTxnResponse {
            $0.resultsByTopicV3AndBelow = topics.map { .init(refusing: $0, code($0.name)) }
        }
    }
}

extension AddOffsetsToTxnRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        AddOffsetsToTxnResponse
    > {
        let id = requirePermission(.write, resource: Resource(.transactionalId, name: transactionalId), of: access)
        guard case .none = id else { return id }
        return requirePermission(.read, resource: Resource(.group, name: groupId), of: access)
    }
}

extension EndTxnRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        EndTxnResponse
    > {
        requirePermission(.write, resource: Resource(.transactionalId, name: transactionalId), of: access)
    }
}

extension TxnOffsetCommitRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        TxnOffsetCommitResponse
    > {
        func deny(_ code: ErrorCode) -> AuthorizationOutcome<Response> {
            .denied(Response { $0.topics = topics.map { .init(refusing: $0, code) } })
        }
        guard access.allows(.write, type: .transactionalId, name: transactionalId) else {
            return deny(.transactionalIdAuthorizationFailed)
        }
        guard access.allows(.read, type: .group, name: groupId) else { return deny(.groupAuthorizationFailed) }
        let denied = topics.removeDenied { access.allows(.read, topic: $0.name, id: $0.topicId) }
        return .appendingErrors(denied, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension WriteTxnMarkersRequest: AuthorizableRequest {
    /// ALTER on the cluster also suffices, so that operators can abort a hanging transaction.
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        WriteTxnMarkersResponse
    > {
        guard !access.allows(.alter, resource: .cluster, hasAlternative: true),
            !access.allows(.clusterAction, resource: .cluster)
        else { return .none }
        return .denied(Response { $0.markers = markers.map { .init(refusing: $0, .clusterAuthorizationFailed) } })
    }
}

// MARK: Administration

extension ListTransactionsRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        ListTransactionsResponse
    > {
        .filtered { response in
            response.transactionStates.removeAll {
                !access.allows(.describe, type: .transactionalId, name: $0.transactionalId, isListing: true)
            }
        }
    }
}

extension DescribeTransactionsRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        DescribeTransactionsResponse
    > {
        let denied = transactionalIds.removeDenied { access.allows(.describe, type: .transactionalId, name: $0) }
        return .filtered { response in
            for index in response.transactionStates.indices {
                response.transactionStates[index].topics.removeAll {
                    !access.allows(.describe, type: .topic, name: $0.topic, isListing: true)
                }
            }
            response.transactionStates += denied.map { .init(refusing: $0, .transactionalIdAuthorizationFailed) }
        }
    }
}
