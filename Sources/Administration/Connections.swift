// Lists the connections of this node, and closes one, for people who look after it.

import Authorization
import Basics
import Controller
import Environment
import Listeners
import Metadata
import Monitoring
import Serving
import WireProtocol

/// The entries `connection.<number>`: client id, software, version, principal, address, listener, then milliseconds since its
/// begin, since the last request or response, and until the end of a quota's wait (empty without one); then the bytes that it receives and
/// sends a second.
enum ConnectionExplanation {
    /// The names of all entries begin with this.
    static let prefix = "connection."

    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        each(call, { $0.connections.descriptions }) { parts in
            let entries = parts.flatMap(\.self).sorted { $0.number < $1.number }.map { (prefix + "\($0.number)", $0.text) }
            completion(names.map { Explanations.result(DescribeConfigsRequest.connectionsType, $0, entries) })
        }
    }

    /// Calls `ask` inside each event loop, then `completion` inside that of the call.
    static func each<Value: Sendable>(
        _ call: Call, _ ask: @escaping @Sendable (Shard) -> Value, _ completion: @escaping ([Value]) -> Void
    ) {
        let answering = Confined(completion, to: call.loop)
        call.shard.server.askShards(ask) { values in answering.confinement.post { answering.value(values) } }
    }
}

extension OpenConnection {
    fileprivate var text: String {
        Explanations.joined([
            software?.clientId ?? "", software?.name ?? "", software?.version ?? "", "\(principal)", "\(address)", listener,
            "\(age.wholeMilliseconds)", "\(silence.wholeMilliseconds)", throttled.map { "\($0.wholeMilliseconds)" } ?? "",
            "\(rates.received)", "\(rates.sent)",
        ])
    }
}

/// Closes connections: IncrementalAlterConfigs deletes their entries.
enum ConnectionChanges {
    /// Handles a request that is about connections; returns false for others.
    static func handle(_ request: IncrementalAlterConfigsRequest, _ call: Call) -> Bool {
        guard let resource = request.resources.first, resource.resourceType == DescribeConfigsRequest.connectionsType else {
            return false
        }
        func answer(_ code: ErrorCode, _ message: String? = nil) {
            call.answer(IncrementalAlterConfigsResponse(resource, code, message))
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
                "Connections are closed by a request of their own, which deletes entries connection.NUMBER, each of them once.")
            return true
        }
        guard !request.validateOnly else {
            answer(.none)
            return true
        }
        ConnectionExplanation.each(call, { $0.connections.close(numbers) }) { counts in
            let isDone = counts.reduce(0, +) == numbers.count
            answer(isDone ? .none : .invalidRequest, isDone ? nil : "The connection has ended before.")
        }
        return true
    }
}

extension IncrementalAlterConfigsResponse {
    /// The response with the result of one resource.
    init(_ resource: IncrementalAlterConfigsRequest.AlterConfigsResource, _ code: ErrorCode, _ message: String?) {
        self.init { $0.responses = [.init(resource.resourceType, resource.resourceName, code, message)] }
    }
}

extension IncrementalAlterConfigsRequest.AlterableConfig {
    /// The number of the connection whose entry is deleted; nil for any other change.
    fileprivate var closedConnection: UInt64? {
        guard configOperation == ConfigurationChange.Operation.delete.rawValue, name.hasPrefix(ConnectionExplanation.prefix)
        else { return nil }
        return UInt64(name.dropFirst(ConnectionExplanation.prefix.count))
    }
}
