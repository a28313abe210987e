// Requests to the coordinator of one group, or of one transactional id. The client finds the coordinator with the first
// request, and again when it has moved.
//
// The client has separate connections for this, since a broker responds to the requests of one connection in order: a
// JoinGroup that waits for other members must not delay fetches. Owner: the client's event loop.
//
// A JoinGroup may take minutes. Nothing is sent on its connection meanwhile, so TCP does not notice that the peer has
// gone. Therefore the client checks from time to time that the coordinator responds and still knows the connection.

package import Basics
import Environment
import KafkaConnection
package import KafkaProtocol

/// Sends requests to the coordinator of a group, or of a transactional id.
package final class CoordinatorClient {
    package enum Kind: Int8, Sendable { case group, transactions }

    private let client: ClusterClient
    private let kind: Kind
    /// The id of the group, or the transactional id.
    package let key: String
    private let channels: BrokerChannels
    /// Separate connections for liveness probes.
    private let probes: BrokerChannels
    private var address: SocketAddress?
    private var backoff = Backoff()
    private(set) var isClosed = false

    package init(_ client: ClusterClient, key: String, kind: Kind = .group) {
        self.client = client
        self.kind = kind
        self.key = key
        channels = BrokerChannels(client.loop, environment: client.environment, settings: client.settings)
        probes = BrokerChannels(client.loop, environment: client.environment, settings: client.settings)
    }

    /// Creates a client for another key that shares the connections of `other` and works until `other` is closed. Their
    /// requests queue behind each other.
    package init(beside other: CoordinatorClient, key: String) {
        client = other.client
        kind = other.kind
        channels = other.channels
        probes = other.probes
        self.key = key
    }

    package func close() {
        isClosed = true
        channels.close()
        probes.close()
    }

    /// Sends `request` to the coordinator. Retries until `deadline` if the connection is lost, or the coordinator has
    /// moved or is still loading.
    ///
    /// - Parameter shouldSend: Checked before each attempt; the request fails if it returns false.
    /// - Parameter retryRequest: Builds a replacement request when the coordinator may have handled an attempt whose
    ///   response was lost.
    /// - Parameter timeout: The timeout of one attempt.
    /// - Parameter code: Extracts the top-level error code from a response.
    package func send<Request: RequestMessage>(
        _ request: Request, while shouldSend: @escaping () -> Bool = { true }, retryRequest: (() -> Request)? = nil,
        timeout: Duration? = nil, deadline: Instant,
        code: @escaping (Request.Response) -> ErrorCode,
        completion: @escaping ResultHandler<Request.Response>
    ) {
        guard !isClosed else { return completion(.failure(.closed)) }
        guard shouldSend() else {
            return completion(.failure(.refused(.unknownMemberId, subject: "\(Request.apiKey)", message: nil)))
        }
        let now = client.loop.now
        guard now < deadline else { return completion(.failure(.timedOut(Request.apiKey, last: lastFailure))) }
        let sendAgain = { [self] (request: Request) in
            send(
                request, while: shouldSend, retryRequest: retryRequest, timeout: timeout, deadline: deadline,
                code: code, completion: completion)
        }
        let resend = { sendAgain(request) }
        guard let address else { return find(deadline, resend: resend, completion: { completion(.failure($0)) }) }
        switch channels.availability(to: address) {
        case .wait(let instant):
            // The coordinator may have moved to another broker.
            self.address = nil
            retry(at: min(instant, deadline), resend: resend)
        case .channel(let channel):
            let responseTimeout = min(timeout ?? client.settings.requestTimeout, deadline - now)
            let wait = Wait(end: now + responseTimeout)
            if responseTimeout > client.settings.requestTimeout { watch(channel, wait: wait) }
            channel.send(request, timeout: responseTimeout) { [self] result in
                wait.isFinished = true
                switch result {
                case .failure(let error) where error.isRetriable:
                    lastFailure = .channel(error)
                    self.address = nil
                    retryAfterBackoff(deadline) { sendAgain(retryRequest?() ?? request) }
                case .failure(let error): completion(.failure(.channel(error)))
                case .success(let response):
                    guard isRetriable(code(response)) else {
                        backoff.reset()
                        return completion(.success(response))
                    }
                    lastFailure = .other(code(response).message)
                    // The previous coordinator may have handled the request.
                    retryAfterBackoff(deadline) { sendAgain(retryRequest?() ?? request) }
                }
            }
        }
    }

    private var lastFailure: AttemptError?

    // MARK: Long waits

    /// The state of a request that may take longer than `requestTimeout`.
    private final class Wait {
        let end: Instant
        var isFinished = false

        init(end: Instant) { self.end = end }
    }

    /// Checks the broker of `channel` while the request has no response. If the broker does not respond to a check, the
    /// channel is closed, and the request is sent again.
    private func watch(_ channel: Channel, wait: Wait) {
        let now = client.loop.now
        _ = client.loop.schedule(at: now + client.settings.requestTimeout) { [weak self, weak channel] in
            guard let self, let channel, !wait.isFinished, !isClosed, channel.state != .closed else { return }
            // A machine that has restarted does not know the connection and resets it when data arrives.
            if channel.state == .ready, channel.pendingCount == 1 {
                channel.send(apiVersionsRequest, timeout: wait.end - client.loop.now + client.settings.requestTimeout) {
                    _ in
                }
            }
            probe(channel, wait: wait)
        }
    }

    private var apiVersionsRequest: ApiVersionsRequest {
        ApiVersionsRequest {
            $0.clientSoftwareName = client.settings.channel.softwareName
            $0.clientSoftwareVersion = client.settings.channel.softwareVersion
        }
    }

    private func probe(_ channel: Channel, wait: Wait) {
        // An address in backoff has just failed, so treat the probe as failed.
        guard case .channel(let other) = probes.availability(to: channel.address) else { return channel.close() }
        other.send(apiVersionsRequest, timeout: client.settings.requestTimeout) { [weak self, weak channel] result in
            guard let self, let channel, !wait.isFinished else { return }
            if case .failure = result { return channel.close() }
            probes.keep(only: [])
            watch(channel, wait: wait)
        }
    }

    /// Returns whether the request must be sent again. Forgets the address if another broker may be the coordinator.
    private func isRetriable(_ code: ErrorCode) -> Bool {
        switch code {
        case .notCoordinator, .coordinatorNotAvailable:
            address = nil
            return true
        case .coordinatorLoadInProgress: return true
        default: return false
        }
    }

    private func retryAfterBackoff(_ deadline: Instant, resend: @escaping () -> Void) {
        var random = RandomSourceGenerator(client.environment.random)
        retry(at: min(client.loop.now + backoff.next(&random), deadline), resend: resend)
    }

    private func retry(at instant: Instant, resend: @escaping () -> Void) {
        _ = client.loop.schedule(at: instant) { resend() }
    }

    private func find(_ deadline: Instant, resend: @escaping () -> Void, completion: @escaping (ClientError) -> Void) {
        let request = FindCoordinatorRequest {
            $0.key = key
            $0.keyType = kind.rawValue
            $0.coordinatorKeys = [key]
        }
        client.request(request, to: .any, deadline: deadline) { [self] result in
            switch result {
            case .failure(let error): completion(error)
            case .success(let response):
                let found = response.coordinators.first
                let code = found?.errorCode ?? response.errorCode
                if code.isRetriable || isRetriable(code) {
                    lastFailure = .other(code.message)
                    return retryAfterBackoff(deadline, resend: resend)
                }
                guard !code.isError else {
                    let subject = "\(kind == .group ? "group" : "transactional id") '\(key)'"
                    return completion(
                        .refused(code, subject: subject, message: found?.errorMessage ?? response.errorMessage))
                }
                address = SocketAddress(
                    host: found?.host ?? response.host, port: UInt16(clamping: found?.port ?? response.port))
                resend()
            }
        }
    }
}
