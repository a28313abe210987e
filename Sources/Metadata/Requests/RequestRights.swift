// The rights that requests for the controller need. The active controller checks them, also for a request that a broker has
// forwarded. Requests without a line here need the right of nodes, CLUSTER_ACTION.

package import Access
package import Authorization
import Basics
import ClusterImage
import Controller
package import WireProtocol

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

extension GuardedRequest where Self: QuorumRequestMessage {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        access.allows(.clusterAction, .cluster) ? .none : .refused(Response(errorCode: .clusterAuthorizationFailed))
    }
}

extension VoteRequest: GuardedRequest {}
extension BeginQuorumEpochRequest: GuardedRequest {}
extension EndQuorumEpochRequest: GuardedRequest {}
extension FetchSnapshotRequest: GuardedRequest {}

// MARK: Topics

extension CreateTopicsRequest {
    /// The response has the configuration of a new topic only if the client may describe configurations.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        var refused: [CreatableTopic] = []
        if !access.allows(.create, .cluster, hasAlternative: true) {
            refused = topics.removeRefused { access.allows(.create, .topic, $0.name) }
        }
        let refusals = CreateTopicsRequest { $0.topics = refused }.errorResponse(.topicAuthorizationFailed).topics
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
        guard !refused.isEmpty else { return .none }
        let refusals = CreatePartitionsRequest { $0.topics = refused }.errorResponse(.topicAuthorizationFailed).results
        return .partly { $0.results += refusals }
    }
}

extension DeleteTopicsRequest {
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
    /// rejects, so without this check a client could write to any topic.
    fileprivate func allowsDeadLetters(_ values: [(key: String, value: String?)]) -> Bool {
        values.allSatisfy { key, value in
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

extension ControllerRequest where Self: AlterConfigsRequestMessage {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        let refused = resources.removeRefused { resource in
            access.allows(.alterConfigs, ConfigurationResource.guarded(resource.resourceType, resource.resourceName))
                && access.allowsDeadLetters(resource.configs.map { ($0.name, $0.value) })
        }
        return .without(refused, in: \.responses) { resource in
            Response.ResourceResult {
                $0.errorCode = access.missingRight(resource.resourceType, resource.resourceName)
                $0.errorMessage = $0.errorCode.message
                $0.resourceType = resource.resourceType
                $0.resourceName = resource.resourceName
            }
        }
    }
}

// MARK: Delegation tokens

extension DelegationTokenRequest {
    /// The owner and the renewers of a token need no right; the controller knows them.
    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> { .none }
}

extension CreateDelegationTokenRequest {
    /// A token in the name of another user needs a right.
    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        guard let owner, owner != access.principal, !access.allows(.createTokens, .user, owner.description) else { return .none }
        return .refused(errorResponse(.delegationTokenAuthorizationFailed, for: access.principal))
    }
}
