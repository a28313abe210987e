// The APIs by which people and their tools look after a cluster, beside those of `Serving`.

import ClusterImage
import Metadata
import Monitoring
import Replicas
package import Serving
import WireProtocol

extension ApiTable {
    /// All APIs of a node.
    package static let complete = ApiTable(adding: administration + ClientRequests.all.map { forClients($0) })

    private static let administration: [Api] = [
        Api(DescribeClientQuotasRequest.self) { request, call in call.answer(call.shard.view.image.quotas.describe(request)) },
        Api(DescribeDelegationTokenRequest.self, DelegationTokensHandler.describe),
        Api(DeleteRecordsRequest.self, length: .long) { DeleteRecordsOperation($0, $1).start() },
        Api(DescribeAclsRequest.self, AclsHandler.describe),
        Api(DescribeUserScramCredentialsRequest.self, ScramUsersHandler.describe),
        Api(DescribeConfigsRequest.self, length: .long, DescribeConfigsHandler.handle),
        Api(AlterReplicaLogDirsRequest.self, AlterReplicaLogDirsHandler.handle),
        Api(DescribeLogDirsRequest.self, length: .long, DescribeLogDirsHandler.handle),
        Api(DescribeProducersRequest.self, DescribeProducersHandler.handle),
        Api(DescribeClusterRequest.self, kind: .metadata, DescribeClusterHandler.handle),
        Api(ListConfigResourcesRequest.self, ListConfigResourcesHandler.handle),
        Api(DescribeTopicPartitionsRequest.self, kind: .metadata, DescribeTopicPartitionsHandler.handle),
        Api(GetTelemetrySubscriptionsRequest.self, ClientMetricsHandler.subscribe),
        Api(PushTelemetryRequest.self, length: .any, ClientMetricsHandler.push),
    ]

    /// The API of a request that a broker forwards to the active controller, but for what the broker itself decides.
    private static func forClients<Request: ControllerRequest>(_ type: Request.Type) -> Api {
        Api(type, isForwarded: true) { request, call in
            if let request = request as? IncrementalAlterConfigsRequest,
                ConnectionChanges.handle(request, call) || LoggerLevels.change(request, call)
                    || AmqpManagement.change(request, call) || DelayExplanation.cancel(request, call)
            {
                return
            }
            if let request = request as? any DelegationTokenRequest, DelegationTokensHandler.refuse(request, call) { return }
            // On a listener for controllers the active controller decides at once.
            if call.context.origin.kind == .broker, let request = request as? any AlterRequest {
                return SubscriptionChanges.handle(request, call)
            }
            ControllerHandler.handle(request, call)
        }
    }
}
