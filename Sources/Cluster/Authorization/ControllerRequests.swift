// Authorization of controller requests. The active controller performs these checks, including for requests forwarded
// by a broker. Requests not listed here require CLUSTER_ACTION.

package import Acl
package import Basics
import ClusterImage
import Configuration
package import KafkaProtocol

/// A request that requires one cluster permission, unless it implements `restrict` itself.
package protocol ClusterRequest: GuardedRequest {
    static var requiredOperation: AccessOperation { get }
    /// Returns a response in which everything has the error `code`.
    func errorResponse(_ code: ErrorCode) -> Response
}

extension ClusterRequest {
    package static var requiredOperation: AccessOperation { .clusterAction }

    package func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        access.allows(Self.requiredOperation, resource: .cluster)
            ? .none : .refused(errorResponse(.clusterAuthorizationFailed))
    }
}

extension ClusterRequest where Response: ResponseWithErrorCode {
    package func errorResponse(_ code: ErrorCode) -> Response { Response(errorCode: code) }
}

extension DescribeQuorumRequest { package static var requiredOperation: AccessOperation { .describe } }
extension ListPartitionReassignmentsRequest { package static var requiredOperation: AccessOperation { .describe } }
extension AlterPartitionReassignmentsRequest { package static var requiredOperation: AccessOperation { .alter } }
extension ElectLeadersRequest { package static var requiredOperation: AccessOperation { .alter } }
extension UpdateFeaturesRequest { package static var requiredOperation: AccessOperation { .alter } }
extension UnregisterBrokerRequest { package static var requiredOperation: AccessOperation { .alter } }
extension UnregisterControllerRequest { package static var requiredOperation: AccessOperation { .alter } }
extension AddRaftVoterRequest { package static var requiredOperation: AccessOperation { .alter } }
extension RemoveRaftVoterRequest { package static var requiredOperation: AccessOperation { .alter } }
extension AlterUserScramCredentialsRequest { package static var requiredOperation: AccessOperation { .alter } }
extension CreateAclsRequest { package static var requiredOperation: AccessOperation { .alter } }
extension DeleteAclsRequest { package static var requiredOperation: AccessOperation { .alter } }

extension AlterClientQuotasRequest { package static var requiredOperation: AccessOperation { .alterConfigs } }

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
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        var refused: [CreatableTopic] = []
        if !access.allows(.create, resource: .cluster, hasAlternative: true) {
            refused = topics.removeRefused { access.allows(.create, type: .topic, name: $0.name) }
        }
        refused += topics.removeRefused { access.allowsPrivilegedSettings($0.configs.map { ($0.name, $0.value) }) }
        let refusals = refused.map { topic in
            var result = Response.CreatableTopicResult(refusing: topic, .topicAuthorizationFailed)
            // Match Kafka's message, which tools display.
            result.errorMessage = "Authorization failed."
            return result
        }
        return .partly { response in
            for index in response.topics.indices {
                guard !response.topics[index].errorCode.isError,
                    !access.allows(.describeConfigs, type: .topic, name: response.topics[index].name, isListing: true)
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
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        let refused = topics.removeRefused { access.allows(.alter, type: .topic, name: $0.name) }
        return .without(refused, in: \.results) { .init(refusing: $0, .topicAuthorizationFailed, isExplained: true) }
    }
}

extension DeleteTopicsRequest {
    /// Returns an error for each topic, identified by name or ID as in the request.
    package func errorResponse(_ code: ErrorCode) -> Response {
        let named: [(String?, Uuid)] = topicNames.map { ($0, .zero) } + topics.map { ($0.name, $0.topicId) }
        return Response {
            $0.responses = named.map { name, id in
                Response.DeletableTopicResult {
                    $0.name = name
                    $0.topicId = id
                    $0.errorCode = code
                    $0.errorMessage = code.message
                }
            }
        }
    }

    /// The response does not reveal whether a topic exists to a client that may not describe it.
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        guard !access.allows(.delete, resource: .cluster, hasAlternative: true) else { return .none }
        func mayDelete(_ name: String) -> Bool {
            access.allows(.describe, type: .topic, name: name) && access.allows(.delete, type: .topic, name: name)
        }
        let names = topicNames.removeRefused(unless: mayDelete)
        let entries = topics.removeRefused { topic in
            access.name(of: topic.name, id: topic.topicId).map(mayDelete) ?? true
        }
        guard !names.isEmpty || !entries.isEmpty else { return .none }
        var refusals = DeleteTopicsRequest {
            $0.topicNames = names
            $0.topics = entries
        }.errorResponse(.topicAuthorizationFailed).responses
        for index in refusals.indices where refusals[index].topicId != .zero {
            let name = access.name(of: nil, id: refusals[index].topicId)
            refusals[index].name = name.flatMap {
                access.allows(.describe, type: .topic, name: $0, isListing: true) ? $0 : nil
            }
        }
        let completed = refusals
        return .partly { $0.responses += completed }
    }
}

// MARK: Configurations

extension ClientAccess {
    /// Checks settings that give indirect access to other resources:
    /// - A dead-letter topic requires WRITE on that topic. Otherwise a client could write to any topic by rejecting
    ///   records.
    /// - An AMQP queue declaration can name any dead-letter exchange, so it requires ALTER_CONFIGS on the cluster.
    /// - Adopting tiered storage objects also requires ALTER_CONFIGS on the cluster, since they may hold anyone's
    ///   records.
    fileprivate func allowsPrivilegedSettings(_ values: [(key: String, value: String?)]) -> Bool {
        values.allSatisfy { key, value in
            if key == QueueConfiguration.declarationKey || key == TieringConfiguration.idKey {
                return allows(.alterConfigs, resource: .cluster)
            }
            guard key == GroupKeys.errorsDeadletterqueueTopicName.name, let value, !value.isEmpty else { return true }
            return allows(.write, type: .topic, name: value)
        }
    }

    /// The error for a denied configuration change. If the client may alter the resource itself, a privileged setting
    /// was denied, which is reported as a topic authorization error.
    fileprivate func alterConfigsError(_ type: Int8, name: String) -> ErrorCode {
        let resource = ConfigurationResource.aclResource(type, name: name)
        return allows(.alterConfigs, resource: resource, isListing: true)
            ? .topicAuthorizationFailed : resource.type.authorizationError
    }
}

extension ClusterRequest where Self: AlterConfigsRequestMessage {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        let refused = resources.removeRefused { resource in
            access.allows(
                .alterConfigs,
                resource: ConfigurationResource.aclResource(resource.resourceType, name: resource.resourceName))
                && access.allowsPrivilegedSettings(resource.configs.map { ($0.name, $0.value) })
        }
        return .without(refused, in: \.responses) { resource in
            let code = access.alterConfigsError(resource.resourceType, name: resource.resourceName)
            return .init(resource.resourceType, name: resource.resourceName, code: code, message: code.message)
        }
    }
}

// MARK: Delegation tokens

// Renewing or expiring a token needs no ACL; the controller checks for the owner or a renewer.

extension RenewDelegationTokenRequest {
    package func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> { .none }
}

extension ExpireDelegationTokenRequest {
    package func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> { .none }
}

extension CreateDelegationTokenRequest {
    /// Creating a token for another user requires CREATE_TOKENS on that user.
    package func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        guard let owner, owner != access.principal, !access.allows(.createTokens, type: .user, name: owner.description)
        else { return .none }
        return .refused(errorResponse(.delegationTokenAuthorizationFailed, for: access.principal))
    }

    package func errorResponse(_ code: ErrorCode, for requester: Principal) -> Response {
        let owner = owner ?? requester
        return Response {
            $0.errorCode = code
            $0.principalType = owner.type
            $0.principalName = owner.name
            $0.tokenRequesterPrincipalType = requester.type
            $0.tokenRequesterPrincipalName = requester.name
            $0.issueTimestampMs = -1
            $0.expiryTimestampMs = -1
            $0.maxTimestampMs = -1
        }
    }
}
