// Lets operators list and close this node's client connections, through DescribeConfigs and IncrementalAlterConfigs on
// a Martlet-specific resource type. Each event loop keeps its connections in its own `Shard`, so both operations visit
// all loops.

import Authorization
import Basics
import Controller
import Environment
import KafkaApi
import KafkaProtocol
import Listeners
import MetadataService
import Monitoring

/// Lists the open connections. Each `connection.<number>` entry holds the client ID, software name, version, principal,
/// address and listener; the age, idle time and remaining throttle time (empty if not throttled) in milliseconds; and
/// the bytes received and sent per second.
enum ConnectionDiagnostics {
    /// The prefix of every entry name.
    static let prefix = "connection."

    static func query(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        queryShards(call, body: { $0.connections.descriptions }) { parts in
            let entries = parts.flatMap(\.self).sorted { $0.number < $1.number }.map {
                (prefix + "\($0.number)", $0.text)
            }
            completion(
                names.map {
                    DiagnosticRpc.connections.result(name: $0, entries: entries)
                })
        }
    }

    /// Runs `body` on every event loop, then calls `completion` with the results on the request's loop.
    static func queryShards<Value: Sendable>(
        _ call: Call, body: @escaping @Sendable (Shard) -> Value, completion: @escaping ([Value]) -> Void
    ) {
        let confinedCompletion = Confined(completion, to: call.loop)
        call.shard.server.queryShards(body) { values in
            confinedCompletion.confinement.post { confinedCompletion.value(values) }
        }
    }
}

extension OpenConnection {
    fileprivate var text: String {
        DiagnosticRpc.row([
            software?.clientId ?? "", software?.name ?? "", software?.version ?? "", "\(principal)", "\(address)",
            listener, "\(age.wholeMilliseconds)", "\(idleTime.wholeMilliseconds)",
            throttled.map { "\($0.wholeMilliseconds)" } ?? "",
            "\(rates.received)", "\(rates.sent)",
        ])
    }
}

/// Closes the connections whose entries an IncrementalAlterConfigs request deletes. If one of them is already gone, the
/// others are still closed, but the response is INVALID_REQUEST.
enum ConnectionChanges {
    /// Handles a request for the connections resource type. Returns false for any other request.
    static func handle(_ request: IncrementalAlterConfigsRequest, call: Call) -> Bool {
        guard let resource = request.resources.first, resource.resourceType == DiagnosticRpc.connections.rawValue
        else {
            return false
        }
        func respond(_ code: ErrorCode, _ message: String? = nil) {
            call.respond(IncrementalAlterConfigsResponse(resource, code: code, message: message))
        }
        guard call.access?.mayCloseConnections() ?? true else {
            respond(.clusterAuthorizationFailed, ErrorCode.clusterAuthorizationFailed.message)
            return true
        }
        let localId = "\(call.shard.node.nodeId)"
        guard ["", localId].contains(resource.resourceName) else {
            respond(.invalidRequest, "Unexpected broker id, expected \(localId), but received \(resource.resourceName)")
            return true
        }
        let numbers = Set(resource.configs.compactMap(\.connectionToClose))
        guard request.resources.count == 1, numbers.count == resource.configs.count else {
            respond(
                .invalidRequest,
                """
                A request to close connections must have a single resource, and may only delete distinct \
                connection.NUMBER entries.
                """
            )
            return true
        }
        guard !request.validateOnly else {
            respond(.none)
            return true
        }
        ConnectionDiagnostics.queryShards(call, body: { $0.connections.close(numbers) }) { counts in
            let closedAll = counts.reduce(0, +) == numbers.count
            respond(closedAll ? .none : .invalidRequest, closedAll ? nil : "The connection is already closed.")
        }
        return true
    }
}

extension IncrementalAlterConfigsResponse {
    /// Creates a response for a single resource.
    init(_ resource: IncrementalAlterConfigsRequest.AlterConfigsResource, code: ErrorCode, message: String?) {
        self.init {
            $0.responses = [.init(resource.resourceType, name: resource.resourceName, code: code, message: message)]
        }
    }
}

extension IncrementalAlterConfigsRequest.AlterableConfig {
    /// The number of the connection to close, or nil if this change is not the deletion of a connection entry.
    fileprivate var connectionToClose: UInt64? {
        guard configOperation == ConfigurationChange.Operation.delete.rawValue,
            name.hasPrefix(ConnectionDiagnostics.prefix)
        else { return nil }
        return UInt64(name.dropFirst(ConnectionDiagnostics.prefix.count))
    }
}
