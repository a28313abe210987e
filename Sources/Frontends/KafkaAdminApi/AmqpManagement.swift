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
    /// Serves GET requests. The caller has already checked DESCRIBE_CONFIGS on the cluster.
    static func query(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        // Serve only the first resource, to bound the work per request.
        guard let name = names.first, name.hasPrefix("GET ") else { return completion([]) }
        serve(name, body: "", mayChange: call.access?.mayManageAmqp(isListing: true) ?? true, call: call) {
            let entries = DiagnosticRpc.entries(of: $0)
            completion([DiagnosticRpc.amqp.result(name: name, entries: entries)])
        }
    }

    /// Serves a modifying request, or returns false if the request is for another resource type. Clients cannot write
    /// the stored AMQP definitions directly.
    static func handleAlter(_ request: IncrementalAlterConfigsRequest, call: Call) -> Bool {
        guard call.context.origin.kind == .broker, let command = DiagnosticRpc.amqp.command(in: request) else {
            return false
        }
        guard call.access?.mayManageAmqp(isListing: false) ?? true else {
            call.respond(request.errorResponse(.clusterAuthorizationFailed))
            return true
        }
        serve(command.name, body: command.body, mayChange: true, call: call) {
            call.respond(DiagnosticRpc.amqp.commandResponse(body: $0))
        }
        return true
    }

    private static func serve(
        _ requestLine: String, body: String, mayChange: Bool, call: Call, completion: @escaping (String) -> Void
    ) {
        guard call.shard.node.configuration.isBroker else {
            return completion(text(ManagementError.unavailable("this node is not a broker").response))
        }
        let method = String(requestLine.prefix { $0 != " " })
        let request = ManagementRequest(
            method: method, target: String(requestLine.dropFirst(method.count + 1)), body: ByteSlice(Array(body.utf8)))
        let confinedCompletion = Confined(completion, to: call.loop)
        AmqpServer(call.shard.replicas, queues: call.shard.server.queueGroups).manage(
            request, by: ApiUser(canModify: mayChange)
        ) {
            response in
            let text = text(response)
            confinedCompletion.confinement.post { confinedCompletion.value(text) }
        }
    }

    private static func text(_ response: ManagementResponse) -> String {
        "\(response.status) " + String(decoding: response.body, as: UTF8.self)
    }
}
