// Tunnels the RabbitMQ-style HTTP management API through the Kafka protocol for the CLI and console, as a
// Martlet-specific config resource (Docs/decisions/0006). DescribeConfigs carries GET requests, and
// IncrementalAlterConfigs carries changes.
//
// The resource name is the HTTP method and target. The response is the status, a space and the body. Bodies are split
// into chunks, one per entry. Kafka ACLs authorize the requests: changes need ALTER_CONFIGS on the cluster, unless the
// node has no authorizer (`call.access` is nil).

import Authorization
import Basics
import Bytes
import Configuration
import Environment
import KafkaApi
import KafkaConnection
import KafkaProtocol
import MetadataService
import QueueEngine
import QueueManagement

enum AmqpManagement {
    /// Serves GET requests. The caller has already checked DESCRIBE_CONFIGS on the cluster. `mayManageAmqp` only
    /// determines whether the client may also make changes; `isListing` keeps that check out of the audit log.
    static func query(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        // Serve only the first resource, to bound the work per request.
        guard let name = names.first, name.hasPrefix("GET ") else { return completion([]) }
        let mayChange = call.access?.mayManageAmqp(isListing: true) ?? true
        serve(managementRequest(name, body: ""), mayChange: mayChange, call: call) { chunks in
            // Clients sort the entries by name, so they are numbered across all chunks.
            let entries = chunks.flatMap { DiagnosticRpc.entries(of: $0.string) }.enumerated().map {
                (name: "\(1_000_000 + $0)", value: $1.value)
            }
            return DiagnosticRpc.amqp.result(name: name, entries: entries)
        } completion: {
            completion([$0])
        }
    }

    /// Serves a modifying request. Returns false, without responding, unless the request arrived on a broker listener,
    /// has exactly one AMQP resource and is not validate-only. Clients cannot write the stored AMQP definitions
    /// directly.
    static func handleAlter(_ request: IncrementalAlterConfigsRequest, call: Call) -> Bool {
        guard call.context.origin.kind == .broker, let command = DiagnosticRpc.amqp.command(in: request) else {
            return false
        }
        let change = managementRequest(command.name, body: command.body)
        let isAllowed = call.access?.mayManageAmqp(isListing: false) ?? true
        // The method and path are recorded as for a request over HTTP.
        call.audit(
            String(decoding: change.method.utf8.prefix(16), as: UTF8.self), resourceType: "MANAGEMENT_API",
            resource: change.auditedPath, isAllowed: isAllowed, requirement: "ALTER_CONFIGS on the cluster")
        guard isAllowed else {
            call.respond(request.errorResponse(.clusterAuthorizationFailed))
            return true
        }
        serve(change, mayChange: true, call: call) { chunks in
            IncrementalAlterConfigsResponse {
                $0.responses = chunks.flatMap { DiagnosticRpc.amqp.commandResponse(body: $0.string).responses }
            }
        } completion: {
            call.respond($0)
        }
        return true
    }

    private static func managementRequest(_ requestLine: String, body: String) -> ManagementRequest {
        let method = String(requestLine.prefix { $0 != " " })
        return ManagementRequest(
            method: method, target: String(requestLine.dropFirst(method.count + 1)), body: ByteSlice(Array(body.utf8)))
    }

    /// `encode` runs off the event loops if the response is large.
    private static func serve<Response: Sendable>(
        _ request: ManagementRequest, mayChange: Bool, call: Call,
        encode: @escaping @Sendable ([ByteSlice]) -> Response, completion: @escaping (Response) -> Void
    ) {
        guard call.shard.node.configuration.isBroker else {
            return completion(encode(chunks(ManagementError.unavailable("this node is not a broker").response)))
        }
        let confinedCompletion = Confined(
            { (response: Response, memory: ManagementMemory?) in
                call.responseMemory = memory
                completion(response)
            }, to: call.loop)
        QueueService.installed(in: call.shard.shares)?.manage(
            request, by: ApiUser(canModify: mayChange)
        ) {
            response in
            let encoded = encode(chunks(response))
            confinedCompletion.confinement.post { [memory = response.memory] in
                confinedCompletion.value(encoded, memory)
            }
        }
    }

    private static func chunks(_ response: ManagementResponse) -> [ByteSlice] {
        let first = Array("\(response.status) ".utf8) + (response.chunks.first?.array ?? [])
        return [ByteSlice(first)] + response.chunks.dropFirst()
    }
}
