// Exposes the AMQP management API to the CLI and console as a Martlet-specific config resource (Docs/decisions/0006).
// The resource name is the HTTP method and target. The response is the status, a space and the body. Bodies are split
// into chunks, one per entry.

import Amqp
import Authorization
import Basics
import Bytes
import Configuration
import Environment
import KafkaApi
import KafkaConnection
import KafkaProtocol
import MetadataService

enum AmqpManagement {
    /// For GET. The caller has checked for DESCRIBE_CONFIGS on the cluster.
    static func explain(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        // Serve only the first resource, since a request may name many.
        guard let name = names.first, name.hasPrefix("GET ") else { return completion([]) }
        serve(name, body: "", mayChange: call.access?.mayManageAmqp(isListing: true) ?? true, call: call) {
            // Clients sort entries by their names.
            let entries = $0.wireChunks.enumerated().map { (name: "\(1_000_000 + $0)", value: $1) }
            completion([DiagnosticQueries.result(DescribeConfigsRequest.amqpType, name: name, entries: entries)])
        }
    }

    /// Returns false for unrelated requests. Clients may not write the stored form of definitions directly.
    static func change(_ request: IncrementalAlterConfigsRequest, call: Call) -> Bool {
        guard call.context.origin.kind == .broker, request.resources.count == 1, !request.validateOnly,
            case let resource = request.resources[0], resource.resourceType == DescribeConfigsRequest.amqpType
        else { return false }
        guard call.access?.mayManageAmqp(isListing: false) ?? true else {
            call.respond(request.errorResponse(.clusterAuthorizationFailed))
            return true
        }
        serve(resource.resourceName, body: resource.configs.compactMap(\.value).joined(), mayChange: true, call: call) {
            text in
            let pieces = text.wireChunks.map { chunk in
                IncrementalAlterConfigsResponse.AlterConfigsResourceResponse {
                    $0.resourceType = resource.resourceType
                    $0.errorMessage = chunk
                }
            }
            call.respond(IncrementalAlterConfigsResponse { $0.responses = pieces })
        }
        return true
    }

    private static func serve(
        _ line: String, body: String, mayChange: Bool, call: Call, completion: @escaping (String) -> Void
    ) {
        guard call.shard.node.configuration.isBroker else {
            return completion(text(ManagementError.unavailable("this node is no broker").response))
        }
        let method = String(line.prefix { $0 != " " })
        let request = ManagementRequest(
            method: method, target: String(line.dropFirst(method.count + 1)), body: ByteSlice(Array(body.utf8)))
        let answering = Confined(completion, to: call.loop)
        AmqpServer(call.shard.replicas, queues: call.shard.server.queueGroups).manage(
            request, by: ApiUser(mayChange: mayChange)
        ) {
            response in
            let text = text(response)
            answering.confinement.post { answering.value(text) }
        }
    }

    private static func text(_ response: ManagementResponse) -> String {
        "\(response.status) " + String(decoding: response.body, as: UTF8.self)
    }
}
