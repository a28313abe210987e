// What the records of share groups wait for, as entries of a DescribeConfigs response.
// `Shares/LocalShareGroup+Explanation` has their form.

import Serving
import Shares
import WireProtocol

enum ShareGroupDiagnosticQuery {
    static func explain(_ groups: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        var results: [DiagnosticQueries.Result] = []
        for group in groups.sorted() {
            call.shard.shares.explain(group) { entries in
                results.append(
                    DiagnosticQueries.result(DescribeConfigsRequest.shareRecordsType, name: group, entries: entries))
                if results.count == groups.count { completion(results) }
            }
        }
    }
}
