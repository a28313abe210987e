// Authorization of transaction requests from producers, admin clients and other brokers.

import Acl
import Basics
package import KafkaProtocol

extension AddPartitionsToTxnResponse: ResponseWithErrorCode {}
extension AddOffsetsToTxnResponse: ResponseWithErrorCode {}
extension EndTxnResponse: ResponseWithErrorCode {}

extension AddPartitionsToTxnRequest: GuardedRequest {
    /// Clients send versions up to 3. If one topic is refused, no partition is added.
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<
        AddPartitionsToTxnResponse
    > {
        guard form.version < 4 else { return requirePermission(.clusterAction, resource: .cluster, of: access) }
        let topics = v3AndBelowTopics
        guard access.allows(.write, type: .transactionalId, name: v3AndBelowTransactionalId) else {
            return .refused(.rejecting(topics) { _ in .transactionalIdAuthorizationFailed })
        }
        let refused = Set(topics.map(\.name).filter { !access.allows(.write, type: .topic, name: $0) })
        guard !refused.isEmpty else { return .none }
        return .refused(
            .rejecting(topics) { refused.contains($0) ? .topicAuthorizationFailed : .operationNotAttempted })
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

extension AddOffsetsToTxnRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<AddOffsetsToTxnResponse> {
        let id = requirePermission(.write, resource: Resource(.transactionalId, name: transactionalId), of: access)
        guard case .none = id else { return id }
        return requirePermission(.read, resource: Resource(.group, name: groupId), of: access)
    }
}

extension EndTxnRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<EndTxnResponse> {
        requirePermission(.write, resource: Resource(.transactionalId, name: transactionalId), of: access)
    }
}

extension TxnOffsetCommitRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<TxnOffsetCommitResponse> {
        func refuse(_ code: ErrorCode) -> Restriction<Response> {
            .refused(Response { $0.topics = topics.map { .init(refusing: $0, code) } })
        }
        guard access.allows(.write, type: .transactionalId, name: transactionalId) else {
            return refuse(.transactionalIdAuthorizationFailed)
        }
        guard access.allows(.read, type: .group, name: groupId) else { return refuse(.groupAuthorizationFailed) }
        let refused = topics.removeRefused { access.allows(.read, topic: $0.name, id: $0.topicId) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension WriteTxnMarkersRequest: GuardedRequest {
    /// ALTER on the cluster also suffices, so that operators can abort a hanging transaction.
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<WriteTxnMarkersResponse> {
        guard !access.allows(.alter, resource: .cluster, hasAlternative: true),
            !access.allows(.clusterAction, resource: .cluster)
        else { return .none }
        return .refused(Response { $0.markers = markers.map { .init(refusing: $0, .clusterAuthorizationFailed) } })
    }
}

// MARK: Tools

extension ListTransactionsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<ListTransactionsResponse>
    {
        .partly { response in
            response.transactionStates.removeAll {
                !access.allows(.describe, type: .transactionalId, name: $0.transactionalId, isListing: true)
            }
        }
    }
}

extension DescribeTransactionsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<
        DescribeTransactionsResponse
    > {
        let refused = transactionalIds.removeRefused { access.allows(.describe, type: .transactionalId, name: $0) }
        return .partly { response in
            for index in response.transactionStates.indices {
                response.transactionStates[index].topics.removeAll {
                    !access.allows(.describe, type: .topic, name: $0.topic, isListing: true)
                }
            }
            response.transactionStates += refused.map { .init(refusing: $0, .transactionalIdAuthorizationFailed) }
        }
    }
}
