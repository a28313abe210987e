// One event loop's way to send peer messages. Those for this broker stay on the loop, because a queue's handle and its
// leader share one. Those for other brokers go through the primary loop's `PeerTransport`.
//
// Owner: the engine's event loop.

import Basics
import ClusterImage
import DataPath
import ReplicaManagement

final class PeerLinks {
    private unowned let engine: LoopEngine
    /// Messages for this broker.
    private var inbox: [PeerMessage] = []
    private var resetCounts: [NodeId: Int] = [:]

    init(_ engine: LoopEngine) { self.engine = engine }

    private var image: ClusterImage { engine.context.view.image }

    var hasMessages: Bool { !inbox.isEmpty }

    /// The other unfenced brokers that support AMQP queues, sorted by ID.
    var otherBrokers: [NodeId] { image.brokers.keys.filter { $0 != engine.nodeId && canSend($0) }.sorted() }

    /// Whether the metadata shows the broker as unfenced and supporting AMQP queues. It may still be unreachable.
    func canSend(_ id: NodeId) -> Bool {
        id == engine.nodeId || image.brokers[id].map { !$0.isFenced && $0.supportsQueues } ?? false
    }

    func supportsQueueRecovery(_ id: NodeId) -> Bool { image.brokers[id]?.supports(.queueRecovery) ?? false }

    /// Drops the message if the broker is fenced or does not support AMQP queues.
    func send(_ message: PeerMessage, to id: NodeId) {
        if id == engine.nodeId {
            inbox.append(message)
            engine.wake()
        } else if canSend(id) {
            engine.mailbox.send(
                .toPeer(message, id, resetCount: resetCount(of: id), fromLoop: engine.loopIndex),
                to: engine.service.primaryLoop)
        }
    }

    func takeMessages() -> [PeerMessage] { exchange(&inbox, with: []) }

    /// How many resets of the broker's link this loop has handled.
    func resetCount(of id: NodeId) -> Int { resetCounts[id] ?? 0 }

    func setResetCount(_ count: Int, of id: NodeId) { resetCounts[id] = count }
}
