// Lets a JMS client that reconnects take over from its earlier connection, which its broker may not know to be broken.
// That connection would hold the client ID, the subscriptions and the prefetched messages until its inactivity timeout.
//
// A connection is replaced only by one of the same user with the same connection ID.
//
// Owner: the engine's event loop.

import AmqpEncoding
import Basics
import OpenWire
import QueueEngine

final class JmsConnectionIndex {
    private unowned let engine: LoopEngine
    /// This loop's JMS connections, by `key(of:)`.
    private var clientIds: [String: [UInt64]] = [:]

    init(_ engine: LoopEngine) { self.engine = engine }

    private func key(of connection: JmsConnection) -> String {
        let user = connection.queues.session.options.user
        return "\(user.bytes.count) \(user) \(connection.info.connection.name)"
    }

    func add(_ connection: JmsConnection) {
        let id = connection.queues.session.id
        clientIds[key(of: connection), default: []].append(id)
        guard connection.info.isReconnect else { return }
        let successor: FieldTable = [
            "key": .text(key(of: connection)), "broker": .long(Int(engine.nodeId.rawValue)),
            "id": .long(Int(clamping: id)),
        ]
        engine.clusterQueries.send(["replace": .table(successor)], of: engine.clusterQueries.allBrokers) { _ in }
    }

    func remove(_ connection: JmsConnection) {
        let key = key(of: connection)
        let others = clientIds[key]?.filter { $0 != connection.queues.session.id } ?? []
        clientIds[key] = others.isEmpty ? nil : others
    }

    /// Handles the `replace` query that `add` sends.
    func closePredecessors(of successor: FieldTable) {
        let isLocal = successor["broker"]?.number == Int(engine.nodeId.rawValue)
        for id in clientIds[successor["key"]?.string ?? ""] ?? []
        where !isLocal || successor["id"]?.number != Int(clamping: id) {
            engine.client(id)?.forceClose("the client has reconnected")
        }
    }
}
