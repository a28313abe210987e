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
            let entries = DiagnosticRpc.entries(of: $0)
            completion([DiagnosticRpc.amqp.result(name: name, entries: entries)])
        }
    }

    /// Returns false for unrelated requests. Clients may not write the stored form of definitions directly.
    static func change(_ request: IncrementalAlterConfigsRequest, call: Call) -> Bool {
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
