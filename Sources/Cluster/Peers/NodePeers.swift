// Connections to other nodes: one channel for each address and lane, opened when it is needed and again after it has
// closed. A request can wait long behind a fetch on the same connection, so each purpose has its own lane.
//
// Owner: one loop. The caller must leave a delay between attempts.

package import Environment
package import KafkaConnection
package import KafkaProtocol

package final class NodePeers {
    /// What a connection is for.
    package enum Lane: Int, Hashable {
        /// Fetches of the metadata log.
        case fetch
        /// Votes, and the beginning and end of epochs.
        case quorum
        /// Requests to the active controller.
        case controller
        /// Forwarded requests of clients. A response may wait for the controller's own log directories, and heartbeats
        /// must not wait behind it.
        case forwarding
        /// Requests to other replicas of a partition.
        case replicas
        /// Markers of transactions, and questions to their coordinators.
        case transactions
        /// What is stored of partitions in share groups.
        case shares
        /// Dead letters: like other records they wait for replicas, and a quota can delay them.
        case deadLetters
        /// Mail about AMQP's queues.
        case queues
        /// Delayed records on their way to a waiting log, and out of it. Both wait for replicas.
        case delayed, released
    }

    private struct Key: Hashable {
        var address: SocketAddress
        var lane: Lane

        /// Sorts channels in the same order in every process.
        var rank: (String, UInt16, Int) { (address.host, address.port, lane.rawValue) }
    }

    private let loop: any EventLoop
    private let network: any Network
    private let settings: ChannelSettings
    /// What was sent and received for the metadata quorum.
    package let quorumTraffic = ChannelTraffic()
    private var channels: [Key: Channel] = [:]
    private var isClosed = false

    package init(on loop: any EventLoop, network: any Network, clientId: String) {
        self.loop = loop
        self.network = network
        var settings = ChannelSettings()
        settings.clientId = clientId
        settings.setupTimeout = .seconds(2)
        self.settings = settings
    }

    /// Sends `request`; `completion` runs once, after this call has returned. With `requiresAllFields` the request
    /// fails if the peer's version lacks one of its fields, and with `carriedKey` if the peer lacks that API.
    package func send<Request: RequestMessage>(
        _ request: Request, to address: SocketAddress, lane: Lane, timeout: Duration, requiresAllFields: Bool = false,
        carriedKey: ApiKey? = nil, completion: @escaping (Result<Request.Response, ChannelError>) -> Void
    ) {
        guard !isClosed else {
            return loop.runNext { completion(.failure(.closed(address, .closedHere))) }
        }
        channel(Key(address: address, lane: lane)).send(
            request, timeout: timeout, requiresAllFields: requiresAllFields, carriedKey: carriedKey,
            completion: completion)
    }

    private func channel(_ key: Key) -> Channel {
        if let open = channels[key], open.state != .closed { return open }
        var settings = settings
        if key.lane == .fetch || key.lane == .quorum { settings.traffic = quorumTraffic }
        let channel = Channel(key.address, on: loop, network: network, settings: settings)
        channels[key] = channel
        channel.onClose = { [weak self] _ in
            guard let self, self.channels[key] === channel else { return }
            self.channels[key] = nil
        }
        channel.open()
        return channel
    }

    /// Closes the connection for `lane`. Its requests fail, and those that the peer has not received never arrive.
    package func close(_ address: SocketAddress, lane: Lane) { channels[Key(address: address, lane: lane)]?.close() }

    /// Closes all connections. Requests in flight fail.
    package func close() {
        isClosed = true
        let open = channels.sorted { $0.key.rank < $1.key.rank }
        channels = [:]
        for (_, channel) in open { channel.close() }
    }
}
