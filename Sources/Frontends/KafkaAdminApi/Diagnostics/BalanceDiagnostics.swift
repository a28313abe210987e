// Fetches the balancer's report from the active controller on behalf of a client.

import Authorization
import Balance
import ClusterImage
import Controller
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement

enum BalanceDiagnostics {
    /// The resource has no name. Others are left to be refused.
    static func explain(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        guard names.contains("") else { return completion([]) }
        let node = call.shard.node
        // The active controller may be one of these nodes, and not know the request.
        if let gap = node.featureGaps[.balance] {
            var report = BalanceReport(call.shard.view.image.balanceSettings(node.configuration))
            report.reason = "not all nodes know the balance until \(gap.enablingCondition)"
            return completion([DiagnosticQueries.Result(report, name: "")])
        }
        let request = DiagnosticRpc.balance.request()
        ControllerHandler.forward(request, for: call) { completion($0.results) }
    }
}
