// The connection and metadata layer beneath the admin client, producer and consumer. It routes each request to a
// `Destination`, keeps at most one connection per broker address, and caches cluster metadata.
//
// The client connects lazily on the first request and is usable until `close`, which fails all requests in flight.
//
// After a retriable connection error, a request is retried with backoff until its deadline, unless it is not repeatable
// or the brokers reject the client permanently. Error codes inside a response are left to the caller.
//
// Owner: one event loop. All calls and completions run on it, and a completion never runs before its call returns.

package import Basics
package import Environment
package import KafkaConnection
package import KafkaProtocol

/// The broker that must handle a request.
package enum Destination: Hashable, Sendable {
    case any
    case controller
    case node(NodeId)
    /// The leader of these partitions. If it is unreachable and leadership of any of them has moved, the request fails
    /// with NOT_LEADER_OR_FOLLOWER so that the caller can reroute it.
    case leader(NodeId, of: [TopicPartition])
}

package final class ClusterClient {
    package let loop: any EventLoop
    package let environment: Environment
    package let settings: ClientSettings
    package internal(set) var metadata = ClusterMetadata()
    /// The brokers that are known to run Martlet.
    var martletBrokers: Set<NodeId> = []
    /// Called when a connection fails. For logging only: the client retries the requests itself.
    package var onConnectionFailure: ((ChannelError) -> Void)?
    /// Called when a broker responds to the first request on a connection.
    package var onConnection: (() -> Void)?
    let channels: BrokerChannels
    var refresh = MetadataRefresh()
    private(set) var isClosed = false
    /// Whether record searches may use broker-side filtering. False once an Apache Kafka broker has rejected it.
    var mayUseBrokerSideSearch = true

    /// Creates a client on `loop`. It connects on the first request.
    package init(_ environment: Environment, on loop: any EventLoop, settings: ClientSettings) {
        self.environment = environment
        self.loop = loop
        self.settings = settings
        channels = BrokerChannels(loop, environment: environment, settings: settings)
        channels.onFailure = { [weak self] error in self?.onConnectionFailure?(error) }
        channels.onResponse = { [weak self] in self?.onConnection?() }
    }

    /// Closes all connections. Requests in flight fail.
    package func close() {
        isClosed = true
        channels.close()
    }

    /// Whether any broker responds to the client.
    package var isConnected: Bool { channels.hasResponsiveBroker }

    /// The addresses that the client is currently connecting to.
    package var pendingAddresses: [SocketAddress] { channels.pending }

    // MARK: Requests

    /// Sends `request`, retrying until a response arrives or `deadline` passes. The caller must check the error codes
    /// in the response.
    package func request<Request: RequestMessage>(
        _ request: Request, to destination: Destination, deadline: Instant, isRepeatable: Bool = true,
        completion: @escaping ResultHandler<Request.Response>
    ) {
        let attempt = RequestAttempt(
            self, request: request, destination: destination, deadline: deadline, completion: completion)
        attempt.isRepeatable = isRepeatable
        loop.runNext { attempt.start() }
    }

    /// Sends `request` once to a broker that the metadata may not list, such as a fenced one. The response is nil if
    /// the broker is unreachable or does not respond by `deadline`.
    package func probe<Request: RequestMessage>(
        _ broker: BrokerInfo, with request: Request, deadline: Instant,
        completion: @escaping (Request.Response?) -> Void
    ) {
        loop.runNext { [self] in
            guard !isClosed, case .channel(let channel) = channels.availability(to: broker.address) else {
                return completion(nil)
            }
            channel.send(request, timeout: deadline - loop.now) { completion(try? $0.get()) }
        }
    }

    /// A request that every broker answers without doing any work.
    var pingRequest: ApiVersionsRequest {
        ApiVersionsRequest {
            $0.clientSoftwareName = settings.channel.softwareName
            $0.clientSoftwareVersion = settings.channel.softwareVersion
        }
    }

    /// Returns the channel to a node, open or connecting, or nil if the node cannot be reached now.
    func channel(to node: NodeId, among own: BrokerChannels? = nil) -> Channel? {
        guard let broker = metadata.broker(node),
            case .channel(let channel) = (own ?? channels).availability(to: broker.address)
        else {
            return nil
        }
        return channel
    }

    /// Whether a request to `destination` that failed with `error` must not be retried.
    func isPermanentFailure(_ error: ChannelError, for destination: Destination) -> Bool {
        let node: NodeId? =
            switch destination {
            case .any: nil
            case .controller: metadata.controller
            case .node(let id), .leader(let id, _): id
            }
        let addresses =
            node.flatMap(metadata.broker).map { [$0.address] } ?? metadata.brokers.map(\.address) + settings.bootstrap
        return channels.isPermanentFailure(error, at: addresses)
    }

    func availability(to destination: Destination) -> BrokerChannels.ChannelAvailability? {
        switch destination {
        case .any: return channels.anyAvailability(metadata.brokers)
        case .controller:
            // In KRaft clusters each broker forwards such requests to the controller.
            guard let broker = metadata.broker(metadata.controller) else {
                return channels.anyAvailability(metadata.brokers)
            }
            return channels.availability(to: broker.address)
        case .node(let id), .leader(let id, _):
            guard let broker = metadata.broker(id) else { return nil }
            return channels.availability(to: broker.address)
        }
    }
}

/// A thread-safe handle to the client, used by commands, the console and `MartletClient`.
extension Confined<ClusterClient> {
    /// Creates a client on the first loop of `environment`. The loop is not used until the first request.
    package init(_ environment: Environment, settings: ClientSettings) {
        self.init(ClusterClient(environment, on: environment.loops[0], settings: settings), to: environment.loops[0])
    }

    /// Closes all connections. Requests in flight fail.
    package func close() { confinement.post { value.close() } }
}

/// Drives one request through its retries, across as many connections as necessary.
final class RequestAttempt<Request: RequestMessage> {
    private let client: ClusterClient
    private let request: Request
    private let destination: Destination
    private let deadline: Instant
    private let completion: ResultHandler<Request.Response>
    /// Doubles with each unanswered attempt, so that a broker that is merely slow gets enough time in the end.
    private var timeoutFactor = 1
    private var lastError: ChannelError?
    private var backoff = Backoff()
    /// If false, a request that may have reached a broker is never resent.
    var isRepeatable = true

    init(
        _ client: ClusterClient, request: Request, destination: Destination, deadline: Instant,
        completion: @escaping ResultHandler<Request.Response>
    ) {
        self.client = client
        self.request = request
        self.destination = destination
        self.deadline = deadline
        self.completion = completion
    }

    func start() {
        guard !client.isClosed else { return completion(.failure(.closed)) }
        let now = client.loop.now
        guard now < deadline else { return failWithTimeout() }
        // Metadata responses omit fenced brokers, so if the leader is missing from the broker list, the cached
        // leadership may be stale.
        if case .leader(let node, let partitions) = destination, lastError != nil || client.metadata.broker(node) == nil
        {
            return checkLeader(node, partitions: partitions)
        }
        send(now)
    }

    /// Refreshes metadata, and sends the request only if `node` still leads the partitions.
    private func checkLeader(_ node: NodeId, partitions: [TopicPartition]) {
        client.refreshMetadata(topics: Set(partitions.map(\.topic)).sorted(), deadline: deadline) { [self] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let metadata):
                guard partitions.allSatisfy({ metadata.leader(of: $0) == node }) else {
                    return completion(.failure(.refused(.notLeaderOrFollower, subject: "broker \(node)", message: nil)))
                }
                send(client.loop.now)
            }
        }
    }

    private func send(_ now: Instant) {
        switch client.availability(to: destination) {
        case nil:
            client.refreshMetadata(topics: [], deadline: deadline) { [self] result in
                if case .failure(let error) = result { return completion(.failure(error)) }
                guard client.availability(to: destination) != nil else {
                    return wait(until: client.loop.now + retryDelay())
                }
                start()
            }
        case .wait(let instant): wait(until: instant)
        case .channel(let channel):
            channel.send(request, timeout: timeout(on: channel, now: now)) { [self] result in
                switch result {
                case .success(let response): completion(.success(response))
                case .failure(let error)
                where error.isRetriable && isRepeatable && !client.isPermanentFailure(error, for: destination):
                    lastError = error
                    if case .timedOut(_, Request.apiKey) = error { timeoutFactor = min(timeoutFactor * 2, 64) }
                    start()
                case .failure(let error): completion(.failure(.channel(error)))
                }
            }
        }
    }

    /// A stalled broker still accepts connections, so a request that any broker can handle gets a short timeout. A
    /// request queued behind others gets the full timeout.
    private func timeout(on channel: Channel, now: Instant) -> Duration {
        let maxTimeout = min(deadline - now, client.settings.requestTimeout)
        guard destination == .any, isRepeatable, channel.pendingCount == 0 else { return maxTimeout }
        // The connection attempt continues in the background and is used as soon as it is ready.
        let short = channel.state == .ready ? client.settings.failoverTimeout : client.settings.connectionTimeout
        return min(maxTimeout, short * timeoutFactor)
    }

    private func retryDelay() -> Duration {
        var random = RandomSourceGenerator(client.environment.random)
        return backoff.next(&random)
    }

    private func wait(until instant: Instant) {
        _ = client.loop.schedule(at: min(instant, deadline)) { [self] in start() }
    }

    private func failWithTimeout() {
        completion(.failure(.timedOut(Request.apiKey, last: lastError.map { .channel($0) })))
    }
}
