// Queries brokers for their local state and gathers the reports. Queries and reports are field tables:
//
//     Key           Value                     Result
//     queues        true, an ID, or IDs       statistics of the queues that the broker leads
//     client_index  kind, from and a filter   a batch of addresses (`LoopEngine+ClientIndex`)
//     client_rows   kind and addresses        the connections, channels or consumers at those addresses
//     connections   optional name and user    matching connections
//     channels      optional name and user    channels of matching connections
//     consumers     true, or a queue ID       all consumers, or that queue's
//     node          true                      resources, listeners and connection totals
//     requester     vhost and name            whether a channel has that direct reply-to address
//     close         name, user and reason     closes matching connections
//     jobs          see `JobCursor`           lists or cancels scheduled messages; must be the only key
//
// Front ends can add keys; see `LoopFrontend`.
//
// The unbatched forms (`connections`, `channels`, `consumers`, and `queues` with true) are used only between this
// release and brokers without `ClusterFeature.largeQueues`.
//
// Owner: the engine's event loop.

package import AmqpEncoding
package import Basics
import Bytes
import ClusterImage
import DataPath
import Environment
import ReplicaManagement

package final class ClusterQueries {
    /// Brokers that do not respond within this time are omitted from the result.
    package static let timeout = Duration.seconds(2)

    private struct PendingQuery {
        var pendingBrokers: Set<NodeId>
        var reports: [FieldTable] = []
        let timer: TimerToken
        let onTimeout: ((Set<NodeId>) -> Void)?
        let completion: ([FieldTable]) -> Void
    }

    private unowned let engine: LoopEngine
    private var pending: [Int64: PendingQuery] = [:]

    init(_ engine: LoopEngine) { self.engine = engine }

    package var allBrokers: [NodeId] { engine.peers.otherBrokers + [engine.nodeId] }

    /// Whether the broker understands `client_index`, `client_rows` and a list of queue IDs.
    package func supportsBatches(_ node: NodeId) -> Bool {
        node == engine.nodeId || engine.context.view.image.brokers[node]?.supports(.largeQueues) ?? false
    }

    /// Never calls back synchronously. `onTimeout` receives the other brokers that did not respond.
    package func send(
        _ query: FieldTable, of nodes: [NodeId], within timeout: Duration = ClusterQueries.timeout,
        onTimeout: ((Set<NodeId>) -> Void)? = nil,
        completion: @escaping ([FieldTable]) -> Void
    ) {
        let number = engine.nextSerial()
        let targets = nodes.filter(engine.peers.canSend)
        let timer = engine.after(targets.isEmpty ? .zero : timeout) { [self] in finish(number) }
        pending[number] = PendingQuery(
            pendingBrokers: Set(targets), timer: timer, onTimeout: onTimeout, completion: completion)
        for node in targets { engine.peers.send(.query(number: number, query), to: node) }
    }

    func receive(_ report: FieldTable, number: Int64, from node: NodeId) {
        guard pending[number]?.pendingBrokers.remove(node) != nil else { return }
        pending[number]?.reports.append(report)
        if pending[number]?.pendingBrokers.isEmpty ?? false { finish(number) }
    }

    private func finish(_ number: Int64) {
        guard let query = pending.removeValue(forKey: number) else { return }
        engine.loop.cancel(query.timer)
        if !query.pendingBrokers.isEmpty { query.onTimeout?(query.pendingBrokers.subtracting([engine.nodeId])) }
        query.completion(query.reports)
    }

    func close() { pending = [:] }
}
