// Reports why a share group's records are still pending, as DescribeConfigs entries. The diagnostics extension of
// `LocalShareGroup` defines the entry format.

import KafkaApi
import ShareGroups
import KafkaProtocol

enum ShareGroupDiagnosticQuery {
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
