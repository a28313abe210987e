// Queries brokers for their local state and gathers the reports. Queries and reports are field tables:
//
//     Key           Value                     Result
//     queues        true, or a queue ID       statistics of the queues that the broker leads
//     connections   optional name and user    matching connections
//     channels      optional name and user    channels of matching connections
//     consumers     true, or a queue ID       all consumers, or that queue's
//     node          true                      resources, listeners and connection totals
//     requester     vhost and name            whether a channel has that direct reply-to address
//     close         name, user and reason     closes matching connections
//
// Owner: the queue loop.

import Basics
import Bytes
import Environment

final class ClusterQueries {
    /// Brokers that do not respond within this time are omitted from the result.
    private static let timeout = Duration.seconds(2)

    private struct PendingQuery {
        var pendingBrokers: Set<NodeId>
        var reports: [FieldTable] = []
        let timer: TimerToken
        let completion: ([FieldTable]) -> Void
    }

    private unowned let engine: AmqpEngine
    private var pending: [Int64: PendingQuery] = [:]

    init(_ engine: AmqpEngine) { self.engine = engine }

    /// Queries `nodes`, or all brokers if nil. Never calls back synchronously.
    func send(_ query: FieldTable, of nodes: [NodeId]? = nil, completion: @escaping ([FieldTable]) -> Void) {
        let number = engine.nextSerial()
        let targets = (nodes ?? engine.peerTransport.otherBrokers + [engine.nodeId]).filter(
            engine.peerTransport.canSend)
        let timer = engine.after(targets.isEmpty ? .zero : ClusterQueries.timeout) { [self] in finish(number) }
        pending[number] = PendingQuery(pendingBrokers: Set(targets), timer: timer, completion: completion)
        for node in targets { engine.peerTransport.send(.query(number: number, query), to: node) }
    }

    func receive(_ report: FieldTable, number: Int64, from node: NodeId) {
        guard pending[number]?.pendingBrokers.remove(node) != nil else { return }
        pending[number]?.reports.append(report)
        if pending[number]?.pendingBrokers.isEmpty ?? false { finish(number) }
    }

    private func finish(_ number: Int64) {
        guard let query = pending.removeValue(forKey: number) else { return }
        engine.loop.cancel(query.timer)
        query.completion(query.reports)
    }

    func close() { pending = [:] }
}
