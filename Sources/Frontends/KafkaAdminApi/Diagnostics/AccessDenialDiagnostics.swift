// Reports this node's recent authorization denials, newest first, as DescribeConfigs entries under a Martlet-specific
// resource type. The resource name is ignored. Each `rejection.<number>` entry holds the time in epoch milliseconds,
// principal, operation, resource type and name, client address and count, separated by tabs.

import Acl
import Authorization
import Basics
import KafkaApi
import KafkaProtocol
import MetadataService

enum AccessDenialDiagnostics {
    static func query(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        let rejections = (call.shard.node.access?.rejections ?? []).reversed()
        let entries = rejections.enumerated().map { number, rejection in
            let parts = [
                "\(rejection.time.milliseconds)", "\(rejection.principal)", rejection.operation.name,
                rejection.resource.type.name, rejection.resource.name, rejection.host, "\(rejection.count)",
            ]
            return (name: "rejection.\(number)", value: DiagnosticRpc.row(parts))
        }
        completion(
            names.map { DiagnosticRpc.rejections.result(name: $0, entries: entries) })
    }
}
