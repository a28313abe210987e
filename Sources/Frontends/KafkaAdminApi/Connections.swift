// Lets operators list and close this node's client connections.

import Authorization
import Basics
import Controller
import Environment
import KafkaApi
import KafkaProtocol
import Listeners
import MetadataService
import Monitoring

/// The entries `connection.<number>`: client id, software, version, principal, address, listener, then milliseconds
/// since its begin, since the last request or response, and until the end of a quota's wait (empty without one); then
/// the bytes that it receives and sends a second.
enum ConnectionExplanation {
    /// The names of all entries begin with this.
    static let prefix = "connection."

    static func explain(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        each(call, ask: { $0.connections.descriptions }) { parts in
            let entries = parts.flatMap(\.self).sorted { $0.number < $1.number }.map {
                (prefix + "\($0.number)", $0.text)
            }
            completion(
                names.map {
                    DiagnosticRpc.connections.result(name: $0, entries: entries)
                })
        }
    }

    /// Calls `ask` inside each event loop, then `completion` inside that of the call.
    static func each<Value: Sendable>(
        _ call: Call, ask: @escaping @Sendable (Shard) -> Value, completion: @escaping ([Value]) -> Void
    ) {
        let answering = Confined(completion, to: call.loop)
        call.shard.server.queryShards(ask) { values in answering.confinement.post { answering.value(values) } }
    }
}

extension OpenConnection {
    fileprivate var text: String {
        DiagnosticRpc.row([
            software?.clientId ?? "", software?.name ?? "", software?.version ?? "", "\(principal)", "\(address)",
            listener,
            "\(age.wholeMilliseconds)", "\(idleTime.wholeMilliseconds)",
            throttled.map { "\($0.wholeMilliseconds)" } ?? "",
            "\(rates.received)", "\(rates.sent)",
        ])
    }
}

/// Closes connections: IncrementalAlterConfigs deletes their entries.
enum ConnectionChanges {
    /// Handles a request that is about connections; returns false for others.
    static func handle(_ request: IncrementalAlterConfigsRequest, call: Call) -> Bool {
        guard let resource = request.resources.first, resource.resourceType == DiagnosticRpc.connections.rawValue
        else {
            return false
        }
        func answer(_ code: ErrorCode, _ message: String? = nil) {
            call.respond(IncrementalAlterConfigsResponse(resource, code: code, message: message))
        }
        guard call.access?.mayCloseConnections() ?? true else {
            answer(.clusterAuthorizationFailed, ErrorCode.clusterAuthorizationFailed.message)
            return true
        }
        let own = "\(call.shard.node.nodeId)"
        guard ["", own].contains(resource.resourceName) else {
            answer(.invalidRequest, "Unexpected broker id, expected \(own), but received \(resource.resourceName)")
            return true
        }
        let numbers = Set(resource.configs.compactMap(\.closedConnection))
        guard request.resources.count == 1, numbers.count == resource.configs.count else {
            answer(
                .invalidRequest,
                "Connections are closed by a request of their own, which deletes entries connection.NUMBER, each of them once."
            )
            return true
        }
        guard !request.validateOnly else {
            answer(.none)
            return true
        }
        ConnectionExplanation.each(call, ask: { $0.connections.close(numbers) }) { counts in
            let isDone = counts.reduce(0, +) == numbers.count
            answer(isDone ? .none : .invalidRequest, isDone ? nil : "The connection has ended before.")
        }
        return true
    }
}

extension IncrementalAlterConfigsResponse {
    /// The response with the result of one resource.
    init(_ resource: IncrementalAlterConfigsRequest.AlterConfigsResource, code: ErrorCode, message: String?) {
        self.init {
            $0.responses = [.init(resource.resourceType, name: resource.resourceName, code: code, message: message)]
        }
    }
}

extension IncrementalAlterConfigsRequest.AlterableConfig {
    /// The number of the connection whose entry is deleted; nil for any other change.
    fileprivate var closedConnection: UInt64? {
        guard configOperation == ConfigurationChange.Operation.delete.rawValue,
            name.hasPrefix(ConnectionExplanation.prefix)
        else { return nil }
        return UInt64(name.dropFirst(ConnectionExplanation.prefix.count))
    }
}
