// Reports why a share group's records are still pending in the partitions that this broker leads, as DescribeConfigs
// entries under a Martlet-specific resource type. The diagnostics extension of `LocalShareGroup` defines the entry
// format.

import KafkaApi
import ShareGroups
import KafkaProtocol

enum ShareGroupDiagnosticQuery {
    /// `groups` must not be empty. Completes on the request's event loop once every group has reported.
    static func query(_ groups: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        var results: [DiagnosticQueries.Result] = []
        for group in groups.sorted() {
            call.shard.shares.explain(group) { entries in
                results.append(
                    DiagnosticRpc.shareRecords.result(name: group, entries: entries))
                if results.count == groups.count { completion(results) }
            }
        }
    }
}
