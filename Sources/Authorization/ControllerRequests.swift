// The rights that requests for the controller need. The active controller checks them, also for a request that a broker has
// forwarded. Requests without a line here need the right of nodes, CLUSTER_ACTION.

package import Access
package import Basics
import ClusterImage
import Configuration
package import WireProtocol

/// A request that needs one right on the cluster, unless it has a `restrict` of its own.
package protocol ClusterRequest: GuardedRequest {
    static var right: AccessOperation { get }
    /// Returns a response in which everything has the error `code`.
    func errorResponse(_ code: ErrorCode) -> Response
}

extension ClusterRequest {
    package static var right: AccessOperation { .clusterAction }

    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        access.allows(Self.right, .cluster) ? .none : .refused(errorResponse(.clusterAuthorizationFailed))
    }
}

extension ClusterRequest where Response: ResponseWithErrorCode {
    package func errorResponse(_ code: ErrorCode) -> Response { Response(errorCode: code) }
}

extension DescribeQuorumRequest { package static var right: AccessOperation { .describe } }
extension ListPartitionReassignmentsRequest { package static var right: AccessOperation { .describe } }
extension AlterPartitionReassignmentsRequest { package static var right: AccessOperation { .alter } }
extension ElectLeadersRequest { package static var right: AccessOperation { .alter } }
extension UpdateFeaturesRequest { package static var right: AccessOperation { .alter } }
extension UnregisterBrokerRequest { package static var right: AccessOperation { .alter } }
extension UnregisterControllerRequest { package static var right: AccessOperation { .alter } }
extension AddRaftVoterRequest { package static var right: AccessOperation { .alter } }
extension RemoveRaftVoterRequest { package static var right: AccessOperation { .alter } }
extension AlterUserScramCredentialsRequest { package static var right: AccessOperation { .alter } }
extension CreateAclsRequest { package static var right: AccessOperation { .alter } }
extension DeleteAclsRequest { package static var right: AccessOperation { .alter } }

extension AlterClientQuotasRequest { package static var right: AccessOperation { .alterConfigs } }

// Requests of one controller to another.
extension VoteResponse: ResponseWithErrorCode {}
extension BeginQuorumEpochResponse: ResponseWithErrorCode {}
extension EndQuorumEpochResponse: ResponseWithErrorCode {}
extension FetchSnapshotResponse: ResponseWithErrorCode {}
extension VoteRequest: ClusterRequest {}
extension BeginQuorumEpochRequest: ClusterRequest {}
extension EndQuorumEpochRequest: ClusterRequest {}
extension FetchSnapshotRequest: ClusterRequest {}

// MARK: Topics

extension CreateTopicsRequest {
    /// The response has the configuration of a new topic only if the client may describe configurations.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        var refused: [CreatableTopic] = []
        if !access.allows(.create, .cluster, hasAlternative: true) {
            refused = topics.removeRefused { access.allows(.create, .topic, $0.name) }
        }
        refused += topics.removeRefused { access.allowsDeadLetters($0.configs.map { ($0.name, $0.value) }) }
        let refusals = refused.map { topic in
            var result = Response.CreatableTopicResult(refusing: topic, .topicAuthorizationFailed)
            // Tools show the text of Kafka.
            result.errorMessage = "Authorization failed."
            return result
        }
        return .partly { response in
            for index in response.topics.indices {
                guard !response.topics[index].errorCode.isError,
                    !access.allows(.describeConfigs, .topic, response.topics[index].name, isListing: true)
                else { continue }
                response.topics[index].topicConfigErrorCode = .topicAuthorizationFailed
                response.topics[index].numPartitions = -1
                response.topics[index].replicationFactor = -1
                response.topics[index].configs = nil
            }
            response.topics += refusals
        }
    }
}

extension CreatePartitionsRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        let refused = topics.removeRefused { access.allows(.alter, .topic, $0.name) }
        return .without(refused, in: \.results) { .init(refusing: $0, .topicAuthorizationFailed, isExplained: true) }
    }
}

extension DeleteTopicsRequest {
    /// Each topic has an entry that names it as the request does.
    package func errorResponse(_ code: ErrorCode) -> Response {
        let named: [(String?, Uuid)] = topicNames.map { ($0, .zero) } + topics.map { ($0.name, $0.topicId) }
        return Response {
            $0.responses = named.map { name, id in
                Response.DeletableTopicResult {
                    ($0.name, $0.topicId, $0.errorCode, $0.errorMessage) = (name, id, code, code.message)
                }
            }
        }
    }

    /// A topic that the client must not see has the same response whether it exists or not.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        guard !access.allows(.delete, .cluster, hasAlternative: true) else { return .none }
        func mayDelete(_ name: String) -> Bool { access.allows(.describe, .topic, name) && access.allows(.delete, .topic, name) }
        let names = topicNames.removeRefused(unless: mayDelete)
        let entries = topics.removeRefused { topic in access.name(of: topic.name, topic.topicId).map(mayDelete) ?? true }
        guard !names.isEmpty || !entries.isEmpty else { return .none }
        var refusals = DeleteTopicsRequest {
            $0.topicNames = names
            $0.topics = entries
        }.errorResponse(.topicAuthorizationFailed).responses
        for index in refusals.indices where refusals[index].topicId != .zero {
            let name = access.name(of: nil, refusals[index].topicId)
            refusals[index].name = name.flatMap { access.allows(.describe, .topic, $0, isListing: true) ? $0 : nil }
        }
        let completed = refusals
        return .partly { $0.responses += completed }
    }
}

// MARK: Configurations

extension ClientAccess {
    /// Whether the client may write to the dead-letter topic that a configuration names. Brokers write there what a member
    /// rejects, so without this check a client could write to any topic. The declaration of an AMQP queue may name any exchange for that, and
    /// takes the right to change all definitions. So does a topic that takes objects in the bucket, which may have anybody's records.
    fileprivate func allowsDeadLetters(_ values: [(key: String, value: String?)]) -> Bool {
        values.allSatisfy { key, value in
            if key == QueueConfiguration.declarationKey || key == TieringConfiguration.idKey {
                return allows(.alterConfigs, .cluster)
            }
            guard key == "errors.deadletterqueue.topic.name", let value, !value.isEmpty else { return true }
            return allows(.write, .topic, value)
        }
    }

    /// The error for a configuration that the client may not change; that of a topic if it may change others of the resource.
    fileprivate func missingRight(_ type: Int8, _ name: String) -> ErrorCode {
        let resource = ConfigurationResource.guarded(type, name)
        return allows(.alterConfigs, resource, isListing: true) ? .topicAuthorizationFailed : resource.type.missingRightError
    }
}

extension ClusterRequest where Self: AlterConfigsRequestMessage {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        let refused = resources.removeRefused { resource in
            access.allows(.alterConfigs, ConfigurationResource.guarded(resource.resourceType, resource.resourceName))
                && access.allowsDeadLetters(resource.configs.map { ($0.name, $0.value) })
        }
        return .without(refused, in: \.responses) { resource in
            let code = access.missingRight(resource.resourceType, resource.resourceName)
            return .init(resource.resourceType, resource.resourceName, code, code.message)
        }
    }
}

// MARK: Delegation tokens

// The owner and the renewers of a token need no right; the controller knows them.

extension RenewDelegationTokenRequest {
    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> { .none }
}

extension ExpireDelegationTokenRequest {
    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> { .none }
}

extension CreateDelegationTokenRequest {
    /// A token in the name of another user needs a right.
    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        guard let owner, owner != access.principal, !access.allows(.createTokens, .user, owner.description) else { return .none }
        return .refused(errorResponse(.delegationTokenAuthorizationFailed, for: access.principal))
    }

    package func errorResponse(_ code: ErrorCode, for requester: Principal) -> Response {
        let owner = owner ?? requester
        return Response {
            $0.errorCode = code
            ($0.principalType, $0.principalName) = (owner.type, owner.name)
            ($0.tokenRequesterPrincipalType, $0.tokenRequesterPrincipalName) = (requester.type, requester.name)
            ($0.issueTimestampMs, $0.expiryTimestampMs, $0.maxTimestampMs) = (-1, -1, -1)
        }
    }
}
