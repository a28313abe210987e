// Authorization of requests that write, read and delete records.

import Acl
import Basics
package import KafkaProtocol

extension ProduceRequest: GuardedRequest {
    /// Checks the transactional ID first; a denial fails the whole request.
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<ProduceResponse> {
        if let transactionalId, !access.allows(.write, type: .transactionalId, name: transactionalId) {
            return refuse(topicData.removeRefused { _ in false }, code: .transactionalIdAuthorizationFailed)
        }
        return refuse(
            topicData.removeRefused { access.allows(.write, topic: $0.name, id: $0.topicId) },
            code: .topicAuthorizationFailed)
    }

    private func refuse(_ topics: [TopicProduceData], code: ErrorCode) -> Restriction<ProduceResponse> {
        guard !topics.isEmpty else { return .none }
        guard acks != 0 else { return .partlyWithoutResponse }
        return .without(topics, in: \.responses) { .init(refusing: $0, code) }
    }
}

/// An incremental fetch omits the partitions of its session, so the fetch handler checks topic permissions itself.
extension FetchRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<FetchResponse> {
        guard form.isForControllers, !access.allows(.clusterAction, resource: .cluster) else { return .none }
        return .refused(FetchResponse { $0.errorCode = .clusterAuthorizationFailed })
    }
}

extension ListOffsetsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<ListOffsetsResponse> {
        let refused = topics.removeRefused { access.allows(.describe, type: .topic, name: $0.name) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension DeleteRecordsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<DeleteRecordsResponse> {
        let refused = topics.removeRefused { access.allows(.delete, type: .topic, name: $0.name) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension OffsetForLeaderEpochRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<
        OffsetForLeaderEpochResponse
    > {
        guard !access.allows(.clusterAction, resource: .cluster, hasAlternative: true) else { return .none }
        let refused = topics.removeRefused { access.allows(.describe, type: .topic, name: $0.topic) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed) }
    }
}

extension InitProducerIdResponse: ResponseWithErrorCode {}

extension InitProducerIdRequest: GuardedRequest {
    /// A producer without a transactional ID needs IDEMPOTENT_WRITE on the cluster or WRITE on any topic.
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<InitProducerIdResponse> {
        guard let transactionalId else {
            guard !access.allows(.idempotentWrite, resource: .cluster, hasAlternative: true),
                !access.allowsAny(.write, type: .topic),
                !access.allows(.idempotentWrite, resource: .cluster)
            else { return .none }
            return .refused(InitProducerIdResponse(errorCode: .clusterAuthorizationFailed))
        }
        let resource = Resource(.transactionalId, name: transactionalId)
        guard access.allows(.write, resource: resource),
            !enable2Pc || access.allows(.twoPhaseCommit, resource: resource)
        else {
            return .refused(InitProducerIdResponse(errorCode: .transactionalIdAuthorizationFailed))
        }
        return .none
    }
}

extension DescribeProducersRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<DescribeProducersResponse>
    {
        let refused = topics.removeRefused { access.allows(.read, type: .topic, name: $0.name) }
        return .without(refused, in: \.topics) { .init(refusing: $0, .topicAuthorizationFailed, isExplained: true) }
    }
}
