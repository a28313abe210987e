// The management API of AMQP for commands and the console, as a resource that only Martlet has (Docs/decisions/0006). Its name is the method
// and the target of a request. The text of the response is the status, a blank, and the body. Bodies come in pieces, one for each entry.

import Amqp
import Authorization
import Basics
import Bytes
import Channel
import Configuration
import Environment
import Metadata
import Serving
import WireProtocol

enum AmqpManagement {
    /// For GET. The caller has checked for DESCRIBE_CONFIGS on the cluster.
    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        // One answer only: a request may name many resources.
        guard let name = names.first, name.hasPrefix("GET ") else { return completion([]) }
        serve(name, body: "", mayChange: call.access?.mayManageAmqp(isListing: true) ?? true, call) {
            // Clients sort entries by their names.
            let entries = $0.wirePieces.enumerated().map { (name: "\(1_000_000 + $0)", value: $1) }
            completion([Explanations.result(DescribeConfigsRequest.amqpType, name, entries)])
        }
    }

    /// Returns false if the request is about something else. No client writes definitions as the metadata have them.
    static func change(_ request: IncrementalAlterConfigsRequest, _ call: Call) -> Bool {
        guard call.context.origin.kind == .broker, request.resources.count == 1, !request.validateOnly,
            case let resource = request.resources[0], resource.resourceType == DescribeConfigsRequest.amqpType
        else { return false }
        guard call.access?.mayManageAmqp(isListing: false) ?? true else {
            call.answer(request.errorResponse(.clusterAuthorizationFailed))
            return true
        }
        serve(resource.resourceName, body: resource.configs.compactMap(\.value).joined(), mayChange: true, call) { text in
            let pieces = text.wirePieces.map { piece in
                IncrementalAlterConfigsResponse.AlterConfigsResourceResponse {
                    ($0.resourceType, $0.errorMessage) = (resource.resourceType, piece)
                }
            }
            call.answer(IncrementalAlterConfigsResponse { $0.responses = pieces })
        }
        return true
    }

    private static func serve(_ line: String, body: String, mayChange: Bool, _ call: Call, then: @escaping (String) -> Void) {
        guard call.shard.node.configuration.isBroker else {
            return then(text(ManagementProblem.unavailable("this node is no broker").response))
        }
        let method = String(line.prefix { $0 != " " })
        let request = ManagementRequest(
            method: method, target: String(line.dropFirst(method.count + 1)), body: ByteSlice(Array(body.utf8)))
        let answering = Confined(then, to: call.loop)
        AmqpServer(call.shard.replicas, queues: call.shard.server.queueGroups).manage(request, by: ApiUser(mayChange: mayChange)) {
            response in
            let text = text(response)
            answering.confinement.post { answering.value(text) }
        }
    }

    private static func text(_ response: ManagementResponse) -> String {
        "\(response.status) " + String(decoding: response.body, as: UTF8.self)
    }
}
