// Requests that write, read and delete records.

import Access
import Basics
package import WireProtocol

extension ProduceRequest: GuardedRequest {
    /// The right to use a transactional id is asked first, and for the whole request.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ProduceResponse> {
        if let transactionalId, !access.allows(.write, .transactionalId, transactionalId) {
            return refuse(topicData.removeRefused { _ in false }, .transactionalIdAuthorizationFailed)
        }
        return refuse(
            topicData.removeRefused { access.allows(.write, topic: $0.name, $0.topicId) }, .topicAuthorizationFailed)
    }

    private func refuse(_ topics: [TopicProduceData], _ code: ErrorCode) -> Restriction<ProduceResponse> {
        guard !topics.isEmpty else { return .none }
        guard acks != 0 else { return .partlyWithoutResponse }
        return .without(topics, in: \.responses) { .init(refusing: $0, code) }
    }
}

/// A fetch continues a session whose partitions it does not name, so that its handler asks for the rights of each.
extension FetchRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<FetchResponse> {
        guard form.isForControllers, !access.allows(.clusterAction, .cluster) else { return .none }
        return .refused(FetchResponse { $0.errorCode = .clusterAuthorizationFailed })
    }
}

extension ListOffsetsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ListOffsetsResponse> {
        let refused = topics.removeRefused { access.allows(.describe, .topic, $0.name) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension DeleteRecordsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DeleteRecordsResponse> {
        let refused = topics.removeRefused { access.allows(.delete, .topic, $0.name) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension OffsetForLeaderEpochRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<OffsetForLeaderEpochResponse> {
        guard !access.allows(.clusterAction, .cluster, hasAlternative: true) else { return .none }
        let refused = topics.removeRefused { access.allows(.describe, .topic, $0.topic) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension InitProducerIdResponse: ResponseWithErrorCode {}

extension InitProducerIdRequest: GuardedRequest {
    /// A producer without a transactional id needs the right to write to some topic.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<InitProducerIdResponse> {
        guard let transactionalId else {
            guard !access.allows(.idempotentWrite, .cluster, hasAlternative: true), !access.allowsAny(.write, .topic),
                !access.allows(.idempotentWrite, .cluster)
            else { return .none }
            return .refused(InitProducerIdResponse(errorCode: .clusterAuthorizationFailed))
        }
        let resource = Resource(.transactionalId, transactionalId)
        guard access.allows(.write, resource), !enable2Pc || access.allows(.twoPhaseCommit, resource) else {
            return .refused(InitProducerIdResponse(errorCode: .transactionalIdAuthorizationFailed))
        }
        return .none
    }
}

extension DescribeProducersRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeProducersResponse> {
        let refused = topics.removeRefused { access.allows(.read, .topic, $0.name) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed, isExplained: true) }
    }
}
