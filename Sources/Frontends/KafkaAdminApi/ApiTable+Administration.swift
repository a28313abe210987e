// The dispatch table entries for Kafka's admin APIs. Each `Api` maps a request type to its handler. `kind` is the
// metrics category, `length` is the request size limit, and `remark` is a note for the generated protocol
// documentation.

import ClusterImage
package import KafkaApi
import KafkaProtocol
import MetadataService
import Monitoring
import ReplicaManagement

extension ApiTable {
    /// The full dispatch table, including the admin APIs.
    package static let complete = ApiTable(adding: administration)

    private static let administration: [Api] = [
        Api(DescribeClientQuotasRequest.self) { request, call in
            call.respond(call.shard.view.image.quotas.describe(request))
        },
        Api(DescribeDelegationTokenRequest.self, handler: DelegationTokensHandler.describe),
        Api(DeleteRecordsRequest.self, length: .long) { DeleteRecordsOperation($0, call: $1).start() },
        Api(DescribeAclsRequest.self, remark: "SECURITY_DISABLED without an authorizer", handler: AclsHandler.describe),
        Api(DescribeUserScramCredentialsRequest.self, handler: ScramUsersHandler.describe),
        Api(DescribeConfigsRequest.self, length: .long, handler: DescribeConfigsHandler.handle),
        Api(AlterReplicaLogDirsRequest.self, handler: AlterReplicaLogDirsOperation.handle),
        Api(DescribeLogDirsRequest.self, length: .long, handler: DescribeLogDirsHandler.handle),
        Api(DescribeProducersRequest.self, handler: DescribeProducersHandler.handle),
        Api(DescribeClusterRequest.self, kind: .metadata, handler: DescribeClusterHandler.handle),
        Api(ListConfigResourcesRequest.self, handler: ListConfigResourcesHandler.handle),
        Api(DescribeTopicPartitionsRequest.self, kind: .metadata, handler: DescribeTopicPartitionsHandler.handle),
        Api(
            GetTelemetrySubscriptionsRequest.self,
            remark: "advertised, like PushTelemetry, only while a client metrics subscription exists",
            handler: ClientMetricsHandler.subscribe),
        Api(
            PushTelemetryRequest.self, length: .any,
            remark: "the broker keeps each client's latest values and shows them in the console",
            handler: ClientMetricsHandler.push),
        forController(
            CreateTopicsRequest.self,
            remark:
                """
                REQUEST_TIMED_OUT if no controller responds within the request's timeout (at most 30 s), as for \
                all requests forwarded to the controller
                """),
        Api(DeleteTopicsRequest.self, forwardedAs: DeleteTopicsRequest.self, handler: DeleteTopicsHandler.handle),
        forController(
            CreatePartitionsRequest.self,
            remark: "rejected for `__consumer_offsets`, because groups would lose their committed offsets"),
        forController(AlterConfigsRequest.self, remark: "does not support broker loggers, as in Kafka"),
        forController(
            IncrementalAlterConfigsRequest.self,
            remark: "also sets broker log levels, which last until the node exits"),
        forController(DescribeQuorumRequest.self),
        forController(UnregisterBrokerRequest.self),
        forController(UnregisterControllerRequest.self),
        forController(UpdateFeaturesRequest.self),
        forController(AddRaftVoterRequest.self),
        forController(RemoveRaftVoterRequest.self),
        Api(
            ElectLeadersRequest.self, forwardedAs: ElectLeadersRequest.self,
            remark: "an unclean election also ends a leader's wait for replicas that may have more records",
            handler: ElectLeadersHandler.handle),
        forController(
            AlterPartitionReassignmentsRequest.self,
            remark: "a broker whose log directories are cordoned keeps its existing replicas"),
        forController(ListPartitionReassignmentsRequest.self),
        forController(CreateAclsRequest.self, remark: "SECURITY_DISABLED without an authorizer"),
        forController(DeleteAclsRequest.self, remark: "SECURITY_DISABLED without an authorizer"),
        forController(
            AlterUserScramCredentialsRequest.self,
            remark:
                """
                unlike in Kafka, one request may change both of a user's mechanisms, so both get the new password \
                at once
                """
        ),
        forController(
            AlterClientQuotasRequest.self,
            remark: "an entity listed twice gets an error and is left unchanged; Kafka applies the first change"
        ),
        forController(CreateDelegationTokenRequest.self),
        forController(RenewDelegationTokenRequest.self),
        forController(ExpireDelegationTokenRequest.self),
    ]

    /// An API that is forwarded to the active controller. The receiving node first intercepts the
    /// IncrementalAlterConfigs requests that it handles itself (closing connections, log levels, AMQP management,
    /// canceling delayed records, mirror commands), rejects ineligible delegation token requests, and validates changes
    /// to client metrics subscriptions and certificates.
    private static func forController<Request: ControllerRequest>(_ type: Request.Type, remark: String = "") -> Api {
        Api(type, forwardedAs: type, remark: remark) { request, call in
            if let request = request as? IncrementalAlterConfigsRequest,
                ConnectionChanges.handle(request, call: call) || LoggerLevels.handleAlter(request, call: call)
                    || AmqpManagement.handleAlter(request, call: call) || DelayDiagnostics.cancel(request, call: call)
                    || MirrorRequests.handleAlter(request, call: call)
            {
                return
            }
            if let request = request as? any DelegationTokenRequest,
                DelegationTokensHandler.rejectIfNotAllowed(request, call: call)
            {
                return
            }
            // Broker-side validation is skipped on a controller listener, where the controller handles the request
            // directly.
            if call.context.origin.kind == .broker, let request = request as? any AlterRequest {
                return SubscriptionChanges.handle(request, call: call)
            }
            ControllerHandler.handle(request, call: call)
        }
    }
}
