// The client for requests from a broker to another broker or to itself. It looks up partition leaders and coordinators
// in the metadata image, resolves their endpoints, and sends the request.
//
// Retries: each request is sent once, and the caller gets nil if there is no response. Only the caller knows whether a
// retry is safe and when to give up. By convention it waits for the next `Backoff` delay, without jitter, and then
// looks up the leader again, since leadership may have moved. A success resets the backoff. AMQP peer messages address
// a broker rather than a leader and use their own delays; see `PeerTransport`.
//
// Owner: one event loop.

package import Basics
import KafkaConnection
package import ClusterImage
package import Environment
package import KafkaProtocol

package enum PeerFailure: Error {
    case notSent
    /// The broker may have handled the request.
    case noResponse

    fileprivate init(_ error: ChannelError) {
        switch error {
        case .unreachable, .full, .unsupported: self = .notSent
        case .closed, .unanswered, .timedOut, .malformed, .responseTooLarge: self = .noResponse
        }
    }
}

package final class BrokerPeers {
    package let nodeId: NodeId
    private let loop: any EventLoop
    private let connections: NodePeers
    /// The name of the inter-broker listener.
    private let listener: String
    private let image: () -> ClusterImage
    /// The brokers that have been sent a request since they were last seen fenced.
    private var contacted: [NodeId: SocketAddress] = [:]

    /// `network` must apply the TLS and authentication settings of `listener`.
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

    /// Sends `request` to `broker`. If that is the local broker and `localHandler` is given, calls it instead of using
    /// the network.
    package func send<Request: RequestMessage>(
        _ broker: NodeId?, request: Request, lane: NodePeers.Lane, timeout: Duration, requiresAllFields: Bool = false,
        localHandler: ((Request, @escaping (Request.Response) -> Void) -> Void)? = nil,
        completion: @escaping (Request.Response?) -> Void
    ) {
        if broker == nodeId, let localHandler { return localHandler(request, completion) }
        transmit(request, to: broker, lane: lane, timeout: timeout, requiresAllFields: requiresAllFields) {
            completion(try? $0.get())
        }
    }

    /// Like `send`, but tells a request that was never sent from one that may have been handled.
    func transmit<Request: RequestMessage>(
        _ request: Request, to broker: NodeId?, lane: NodePeers.Lane, timeout: Duration,
        requiresAllFields: Bool = false,
        completion: @escaping (Result<Request.Response, PeerFailure>) -> Void
    ) {
        guard let broker, let endpoint = image().brokers[broker]?.endpoint(listener) else {
            return loop.runNext { completion(.failure(.notSent)) }
        }
        let address = SocketAddress(host: endpoint.host, port: endpoint.port)
        contacted[broker] = address
        connections.send(request, to: address, lane: lane, timeout: timeout, requiresAllFields: requiresAllFields) {
            completion($0.mapError(PeerFailure.init))
        }
    }

    /// Fails the requests for leaders and coordinators that wait for a fenced broker, so that their senders turn to its
    /// successors. A broker that has frozen or lost power closes no connection. Call when the metadata has changed.
    package func abandonFencedBrokers() {
        let fenced = contacted.filter { !image().isUnfenced($0.key) }
        for (broker, address) in fenced.sorted(by: { $0.key < $1.key }) {
            contacted[broker] = nil
            for lane in NodePeers.Lane.forLeaders {
                loop.runNext { [connections] in connections.close(address, lane: lane) }
            }
        }
    }

    /// Closes all connections. In-flight requests complete with nil.
    package func close() { connections.close() }
}
