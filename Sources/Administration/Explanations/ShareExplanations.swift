// What the records of share groups wait for, as entries of a DescribeConfigs response. `Shares/LocalShareGroup+Explanation` has their form.

import Serving
import Shares
import WireProtocol

enum ShareExplanations {
    typealias Result = DescribeConfigsResponse.DescribeConfigsResult
    private typealias Entry = DescribeConfigsResponse.DescribeConfigsResourceResult

    /// Collects the explanations of `groups`. `completion` runs in the call's loop and gets them by group id.
    static func collect(_ groups: [String], _ call: Call, completion: @escaping ([String: Result]) -> Void) {
        var remaining = Set(groups)
        var results: [String: Result] = [:]
        guard !remaining.isEmpty else { return completion([:]) }
        for group in remaining.sorted() {
            call.shard.shares.explain(group) { entries in
                results[group] = result(group, entries)
                remaining.remove(group)
                if remaining.isEmpty { completion(results) }
            }
        }
    }

    private static func result(_ group: String, _ entries: [(name: String, value: String)]) -> Result {
        Result {
            $0.resourceType = DescribeConfigsRequest.shareRecordsType
            $0.resourceName = group
            $0.configs = entries.map { name, value in
                Entry {
                    $0.name = name
                    $0.value = value
                    $0.readOnly = true
                }
            }
        }
    }
}
