// What the records of share groups wait for, as entries of a DescribeConfigs response. `Shares/LocalShareGroup+Explanation` has their form.

import Serving
import Shares
import WireProtocol

enum ShareExplanations {
    static func explain(_ groups: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        var results: [Explanations.Result] = []
        for group in groups.sorted() {
            call.shard.shares.explain(group) { entries in
                results.append(Explanations.result(DescribeConfigsRequest.shareRecordsType, group, entries))
                if results.count == groups.count { completion(results) }
            }
        }
    }
}
