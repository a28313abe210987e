// Tunnels the RabbitMQ-style HTTP management API through the Kafka protocol for the CLI and console, as a
// Martlet-specific config resource (Docs/decisions/0006). DescribeConfigs carries GET requests, and
// IncrementalAlterConfigs carries changes.
//
// The resource name is the HTTP method and target. The response is the status, a space and the body. Bodies are split
// into chunks, one per entry. Kafka ACLs authorize the requests: changes need ALTER_CONFIGS on the cluster, unless the
// node has no authorizer (`call.access` is nil).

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
    /// Serves GET requests. The caller has already checked DESCRIBE_CONFIGS on the cluster. `mayManageAmqp` only
    /// determines whether the client may also make changes; `isListing` keeps that check out of the audit log.
    static func query(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        // Serve only the first resource, to bound the work per request.
        guard let name = names.first, name.hasPrefix("GET ") else { return completion([]) }
        serve(name, body: "", mayChange: call.access?.mayManageAmqp(isListing: true) ?? true, call: call) {
            let entries = DiagnosticRpc.entries(of: $0)
            completion([DiagnosticRpc.amqp.result(name: name, entries: entries)])
        }
    }

    /// Serves a modifying request. Returns false, without responding, unless the request arrived on a broker listener,
    /// has exactly one AMQP resource and is not validate-only. Clients cannot write the stored AMQP definitions
    /// directly.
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
