// What the records of share groups wait for, as entries of a DescribeConfigs response.
// `ShareGroups/LocalShareGroup+Diagnostics` has their form.

import KafkaApi
import ShareGroups
import KafkaProtocol

enum ShareGroupDiagnosticQuery {
    static func explain(_ groups: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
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
