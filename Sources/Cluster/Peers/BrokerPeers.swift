// The one way in which a broker asks another one, or itself: who leads a partition or coordinates a key, where that
// broker is, and what it responds.
//
// The rule for retries: a question is sent once, and without a response the caller gets nil. Only the caller knows
// whether the question may be repeated, and until when. It waits for the next delay of its `Backoff`, without jitter,
// and then finds the leader again, since another broker may lead by then. After a success the delay is the lowest
// again. AMQP's mail, which goes to a broker and not to a leader, has its own delays (`Amqp/Peers/PeerTransport`).
//
// Owner: one loop.

package import Basics
import KafkaConnection
package import ClusterImage
package import Environment
package import KafkaProtocol

package final class BrokerPeers {
    package let nodeId: NodeId
    private let loop: any EventLoop
    private let connections: NodePeers
    /// The name of the listener that brokers use.
    private let listener: String
    private let image: () -> ClusterImage

    /// `network` is that of `listener`, with its TLS and logins.
    package init(
        of nodeId: NodeId, on loop: any EventLoop, listener: String, network: any Network, clientId: String,
        image: @escaping () -> ClusterImage
    ) {
        self.nodeId = nodeId
        self.loop = loop
        self.listener = listener
        self.image = image
        connections = NodePeers(on: loop, network: network, clientId: clientId)
    }

    /// Nil if the partition has no leader, or does not exist.
    package func leader(of partition: TopicPartition) -> NodeId? {
        let leader = image().topic(named: partition.topic)?.partitions[partition.partition]?.leader
        return leader == NodeId.none ? nil : leader
    }

    /// Nil if the partition has no leader, or does not exist.
    package func leader(of partition: Int32, in topicId: Uuid) -> NodeId? {
        let leader = image().topics[topicId]?.partitions[partition]?.leader
        return leader == NodeId.none ? nil : leader
    }

    /// Nil while `key` has no coordinator.
    package func coordinator(of key: String, in topic: CoordinatorTopic) -> NodeId? {
        guard let count = image().topic(named: topic.name)?.partitions.count else { return nil }
        return leader(of: TopicPartition(topic.name, CoordinatorTopic.partition(of: key, count: count)))
    }

    /// Sends `request` to `broker`. If that is this one, `here` handles the request in place of the listener.
    package func send<Request: RequestMessage>(
        _ broker: NodeId?, request: Request, lane: NodePeers.Lane, timeout: Duration, requiresAllFields: Bool = false,
        here: ((Request, @escaping (Request.Response) -> Void) -> Void)? = nil,
        completion: @escaping (Request.Response?) -> Void
    ) {
        if broker == nodeId, let here { return here(request, completion) }
        guard let broker, let endpoint = image().brokers[broker]?.endpoint(listener) else {
            return loop.runNext { completion(nil) }
        }
        let address = SocketAddress(host: endpoint.host, port: endpoint.port)
        connections.send(request, to: address, lane: lane, timeout: timeout, requiresAllFields: requiresAllFields) {
            completion(try? $0.get())
        }
    }

    /// Questions in flight get no response.
    package func close() { connections.close() }
}
