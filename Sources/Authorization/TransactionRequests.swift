// Requests of transactional producers, and those about their transactions. Nodes send some of them to each other.

import Access
import Basics
package import WireProtocol

extension AddPartitionsToTxnResponse: ResponseWithErrorCode {}
extension AddOffsetsToTxnResponse: ResponseWithErrorCode {}
extension EndTxnResponse: ResponseWithErrorCode {}

extension AddPartitionsToTxnRequest: GuardedRequest {
    /// Clients send versions up to 3. If one topic is refused, no partition is added.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<AddPartitionsToTxnResponse> {
        guard form.version < 4 else { return needs(.clusterAction, .cluster, of: access) }
        let topics = v3AndBelowTopics
        guard access.allows(.write, .transactionalId, v3AndBelowTransactionalId) else {
            return .refused(.rejecting(topics) { _ in .transactionalIdAuthorizationFailed })
        }
        let refused = Set(topics.map(\.name).filter { !access.allows(.write, .topic, $0) })
        guard !refused.isEmpty else { return .none }
        return .refused(.rejecting(topics) { refused.contains($0) ? .topicAuthorizationFailed : .operationNotAttempted })
    }
}

extension AddPartitionsToTxnResponse {
    fileprivate static func rejecting(
        _ topics: [AddPartitionsToTxnRequest.AddPartitionsToTxnTopic], _ code: (String) -> ErrorCode
    ) -> AddPartitionsToTxnResponse {
        AddPartitionsToTxnResponse {
            $0.resultsByTopicV3AndBelow = topics.map { .init(refusing: $0, code($0.name)) }
        }
    }
}

extension AddOffsetsToTxnRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<AddOffsetsToTxnResponse> {
        let id = needs(.write, Resource(.transactionalId, transactionalId), of: access)
        guard case .none = id else { return id }
        return needs(.read, Resource(.group, groupId), of: access)
    }
}

extension EndTxnRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<EndTxnResponse> {
        needs(.write, Resource(.transactionalId, transactionalId), of: access)
    }
}

extension TxnOffsetCommitRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<TxnOffsetCommitResponse> {
        func refuse(_ code: ErrorCode) -> Restriction<Response> {
            .refused(Response { $0.topics = topics.map { .init(refusing: $0, code) } })
        }
        guard access.allows(.write, .transactionalId, transactionalId) else { return refuse(.transactionalIdAuthorizationFailed) }
        guard access.allows(.read, .group, groupId) else { return refuse(.groupAuthorizationFailed) }
        let refused = topics.removeRefused { access.allows(.read, topic: $0.name, $0.topicId) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension WriteTxnMarkersRequest: GuardedRequest {
    /// Operators may end a transaction by hand.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<WriteTxnMarkersResponse> {
        guard !access.allows(.alter, .cluster, hasAlternative: true), !access.allows(.clusterAction, .cluster) else { return .none }
        return .refused(Response { $0.markers = markers.map { .init(refusing: $0, .clusterAuthorizationFailed) } })
    }
}

// MARK: Tools

extension ListTransactionsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ListTransactionsResponse> {
        .partly { response in
            response.transactionStates.removeAll {
                !access.allows(.describe, .transactionalId, $0.transactionalId, isListing: true)
            }
        }
    }
}

extension DescribeTransactionsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeTransactionsResponse> {
        let refused = transactionalIds.removeRefused { access.allows(.describe, .transactionalId, $0) }
        return .partly { response in
            for index in response.transactionStates.indices {
                response.transactionStates[index].topics.removeAll { !access.allows(.describe, .topic, $0.topic, isListing: true) }
            }
            response.transactionStates += refused.map { .init(refusing: $0, .transactionalIdAuthorizationFailed) }
        }
    }
}
