// Fetches the partition balancer's report from the active controller on behalf of a client, which requests it through
// DescribeConfigs under a Martlet-specific resource type. While some node's release lacks the balancer, the broker
// instead responds with an empty report that gives the reason.

import Authorization
import Balance
import ClusterImage
import Controller
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement

enum BalanceDiagnostics {
    /// Serves only the empty resource name. `DescribeConfigsHandler` rejects any other.
    static func query(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        guard names.contains("") else { return completion([]) }
        let node = call.shard.node
        // Some nodes lack the balancer feature. The active controller may be one of them and not understand the
        // request.
        if let blockers = node.blockedFeatures[.balance] {
            var report = BalanceReport(call.shard.view.image.balanceSettings(node.configuration))
            report.reason = "the balancer is unavailable until \(blockers.enablingCondition)"
            return completion([DiagnosticQueries.Result(report, name: "")])
        }
        let request = DiagnosticRpc.balance.request()
        ControllerHandler.forward(request, for: call) { completion($0.results) }
    }
}
