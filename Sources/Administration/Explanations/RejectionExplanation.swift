// What clients were refused at this node lately. The entries `rejection.<number>`, newest first: time in milliseconds since 1970, principal,
// operation, type and name of the resource, address of the client, and how often.

import Access
import Authorization
import Basics
import Metadata
import Serving
import WireProtocol

enum RejectionExplanation {
    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        let rejections = (call.shard.node.access?.rejections ?? []).reversed()
        let entries = rejections.enumerated().map { number, rejection in
            let parts = [
                "\(rejection.time.milliseconds)", "\(rejection.principal)", rejection.operation.name, rejection.resource.type.name,
                rejection.resource.name, rejection.host, "\(rejection.count)",
            ]
            return (name: "rejection.\(number)", value: Explanations.joined(parts))
        }
        completion(names.map { Explanations.result(DescribeConfigsRequest.rejectionsType, $0, entries) })
    }
}
