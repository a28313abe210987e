// Requests that look at the cluster, its topics and its nodes.

package import Access
import Basics
package import ClusterImage
package import WireProtocol

extension ClientAccess {
    /// Takes the operations that the client may not do from a set. The smallest number says that nobody asked for the set.
    func limit(_ operations: inout Int32, _ resource: Resource) {
        if operations != Int32.min { operations &= self.operations(resource) }
    }

    /// Takes the operations on the cluster that the client may not do from a set: all of them, if it may not describe the
    /// cluster.
    func limitCluster(_ operations: inout Int32) {
        if operations != Int32.min { operations &= allows(.describe, .cluster, isListing: true) ? self.operations(.cluster) : 0 }
    }
}

// MARK: Everybody

/// A request that needs no right.
package protocol OpenRequest: GuardedRequest {}

extension OpenRequest {
    package func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> { .none }
}

extension ApiVersionsRequest: OpenRequest {}
extension SaslHandshakeRequest: OpenRequest {}
extension SaslAuthenticateRequest: OpenRequest {}
extension GetTelemetrySubscriptionsRequest: OpenRequest {}
extension PushTelemetryRequest: OpenRequest {}

// MARK: Topics

extension MetadataRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<MetadataResponse> {
        let isListing = topics == nil || (form.version == 0 && topics?.isEmpty ?? true)
        let named = Set((topics ?? []).compactMap(\.name))
        let mayCreate =
            !access.createsTopics || !(allowAutoTopicCreation || form.version < 4)
            || access.allows(.create, .cluster, isListing: true)
        let refused =
            topics?.removeRefused { topic in
                guard access.allows(.describe, topic: topic.name, topic.topicId) else { return false }
                guard !mayCreate, topic.topicId == .zero, let name = topic.name, access.image.topicIds[name] == nil else {
                    return true
                }
                return access.allows(.create, .topic, name)
            } ?? []
        return .partly { response in
            response.topics.removeAll { topic in
                guard isListing else { return form.version == 0 && !named.contains(topic.name ?? "") }
                return !access.allows(.describe, .topic, topic.name ?? "", isListing: true)
            }
            for index in response.topics.indices {
                access.limit(
                    &response.topics[index].topicAuthorizedOperations, Resource(.topic, response.topics[index].name ?? ""))
            }
            response.topics += refused.map { topic in
                MetadataResponse.MetadataResponseTopic {
                    $0.errorCode = .topicAuthorizationFailed
                    $0.name = topic.topicId == .zero ? topic.name : nil
                    $0.topicId = topic.topicId
                }
            }
            access.limitCluster(&response.clusterAuthorizedOperations)
        }
    }
}

extension DescribeTopicPartitionsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeTopicPartitionsResponse> {
        var refused: [DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic] = []
        if topics.isEmpty {
            topics = access.image.topicIds.keys.filter { access.allows(.describe, .topic, $0, isListing: true) }.map { name in
                TopicRequest { $0.name = name }
            }
            skipHiddenCursor()
        } else {
            refused = topics.removeRefused { access.allows(.describe, .topic, $0.name) }.map { topic in
                DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic {
                    $0.errorCode = .topicAuthorizationFailed
                    $0.name = topic.name
                }
            }
        }
        // An empty list would stand for all topics.
        guard !topics.isEmpty else { return .refused(DescribeTopicPartitionsResponse { $0.topics = refused }) }
        let rejections = refused
        return .partly { response in
            for index in response.topics.indices {
                access.limit(
                    &response.topics[index].topicAuthorizedOperations, Resource(.topic, response.topics[index].name ?? ""))
            }
            response.topics += rejections
        }
    }

    /// The topic at which the last page ended may be gone, or be hidden by now.
    private mutating func skipHiddenCursor() {
        guard let name = cursor?.topicName, !topics.contains(where: { $0.name == name }) else { return }
        topics.removeAll { $0.name < name }
        cursor = nil
    }
}

// MARK: Configurations

extension ConfigurationResource {
    /// The resource whose rights count for a configuration: those of nodes and clients belong to the cluster.
    package static func guarded(_ type: Int8, _ name: String) -> Resource {
        switch Kind(rawValue: type) {
        case .topic: Resource(.topic, name)
        case .group: Resource(.group, name)
        case .broker, .brokerLogger, .clientMetrics, nil: .cluster
        }
    }
}

extension DescribeConfigsRequest: GuardedRequest {
    private static func need(_ type: Int8, _ name: String) -> (AccessOperation, Resource) {
        switch type {
        case metricsType, clientMetricsType, connectionsType, eventsType, rejectionsType, balanceType: (.describe, .cluster)
        case delayedType where name.isEmpty: (.describe, .cluster)
        case portsType: (.describeConfigs, .cluster)
        case bucketType: (.alterConfigs, .cluster)
        case searchType, delayedType: (.read, Resource(.topic, name))
        case groupHistoryType, shareRecordsType: (.describe, Resource(.group, name))
        default: (.describeConfigs, ConfigurationResource.guarded(type, name))
        }
    }

    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeConfigsResponse> {
        let refused = resources.removeRefused { resource in
            let (operation, guarded) = DescribeConfigsRequest.need(resource.resourceType, resource.resourceName)
            return access.allows(operation, guarded)
        }
        return .without(refused, in: \.results) { resource in
            let code = DescribeConfigsRequest.need(resource.resourceType, resource.resourceName).1.type.missingRightError
            return .init(resource.resourceType, resource.resourceName, code, code.message)
        }
    }
}

extension ListConfigResourcesResponse: ResponseWithErrorCode {}
extension ListConfigResourcesRequest: ClusterRequest { package static var right: AccessOperation { .describeConfigs } }

// MARK: Nodes

extension DescribeClusterResponse: ResponseWithErrorCode {}

extension DescribeClusterRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeClusterResponse> {
        if form.isForControllers, !access.allows(.alter, .cluster) {
            return .refused(DescribeClusterResponse(errorCode: .clusterAuthorizationFailed))
        }
        return .partly { access.limitCluster(&$0.clusterAuthorizedOperations) }
    }
}

extension DescribeLogDirsResponse: ResponseWithErrorCode {}
extension DescribeLogDirsRequest: ClusterRequest { package static var right: AccessOperation { .describe } }

extension AlterReplicaLogDirsRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<AlterReplicaLogDirsResponse> {
        guard !access.allows(.alter, .cluster) else { return .none }
        return .refused(Response { $0.results = dirs.flatMap(\.topics).map { .init(refusing: $0, .clusterAuthorizationFailed) } })
    }
}

extension DescribeUserScramCredentialsResponse: ResponseWithErrorCode {}
extension DescribeUserScramCredentialsRequest: ClusterRequest { package static var right: AccessOperation { .describe } }

extension DescribeAclsResponse: ResponseWithErrorCode {}
extension DescribeAclsRequest: ClusterRequest { package static var right: AccessOperation { .describe } }

extension DescribeClientQuotasRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeClientQuotasResponse> {
        guard !access.allows(.describeConfigs, .cluster) else { return .none }
        return .refused(
            DescribeClientQuotasResponse {
                $0.errorCode = .clusterAuthorizationFailed
                $0.errorMessage = $0.errorCode.message
                $0.entries = nil
            })
    }
}

// MARK: Delegation tokens

extension DescribeDelegationTokenRequest: GuardedRequest {
    /// Clients see their own tokens, those that they have asked for, and those that they may renew. For other tokens they need a right
    /// on the token or on its owner.
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<DescribeDelegationTokenResponse> {
        .partly { response in
            response.tokens.removeAll { token in
                let owner = Principal(type: token.principalType, name: token.principalName)
                let requester = Principal(type: token.tokenRequesterPrincipalType, name: token.tokenRequesterPrincipalName)
                let renewers = token.renewers.map { Principal(type: $0.principalType, name: $0.principalName) }
                return !([owner, requester] + renewers).contains(access.principal)
                    && !access.allows(.describe, .delegationToken, token.tokenId, isListing: true)
                    && !access.allows(.describeTokens, .user, owner.description, isListing: true)
            }
        }
    }
}
