// Sends requests to a group or transaction coordinator. Discovers the coordinator on the first request, and again
// whenever it moves.
//
// Uses dedicated connections, because a broker responds in order on each connection and a JoinGroup that is waiting for
// other members must not delay fetches.
//
// A JoinGroup may take minutes, and TCP does not detect a dead peer on an idle connection. The client therefore checks
// periodically that the coordinator is responsive and the connection is still valid.
//
// Owner: the client's event loop.

package import Basics
import Environment
import KafkaConnection
package import KafkaProtocol

package final class CoordinatorClient {
    package enum Kind: Int8, Sendable { case group, transactions }

    private let client: ClusterClient
    private let kind: Kind
    /// The group ID or transactional ID.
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
    /// - Parameter probeInterval: How long an attempt waits before it probes the broker, and the timeout of a probe.
    ///   Defaults to the request timeout.
    /// - Parameter code: Extracts the top-level error code from a response.
    package func send<Request: RequestMessage>(
        _ request: Request, while shouldSend: @escaping () -> Bool = { true }, retryRequest: (() -> Request)? = nil,
        timeout: Duration? = nil, probeInterval: Duration? = nil, deadline: Instant,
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
                request, while: shouldSend, retryRequest: retryRequest, timeout: timeout, probeInterval: probeInterval,
                deadline: deadline, code: code, completion: completion)
        }
        let resend = { sendAgain(request) }
        guard let address else {
            return findCoordinator(deadline, resend: resend, completion: { completion(.failure($0)) })
        }
        switch channels.availability(to: address) {
        case .wait(let instant):
            // The coordinator may have moved to another broker.
            self.address = nil
            retry(at: min(instant, deadline), resend: resend)
        case .channel(let channel):
            let responseTimeout = min(timeout ?? client.settings.requestTimeout, deadline - now)
            let outstanding = OutstandingRequest(
                end: now + responseTimeout, probeInterval: probeInterval ?? client.settings.requestTimeout)
            if responseTimeout > outstanding.probeInterval { scheduleProbe(channel, outstanding: outstanding) }
            channel.send(request, timeout: responseTimeout) { [self] result in
                outstanding.isFinished = true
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

    // MARK: Long-running requests

    /// The state of a request that may take longer than its probe interval.
    private final class OutstandingRequest {
        let end: Instant
        let probeInterval: Duration
        var isFinished = false

        init(end: Instant, probeInterval: Duration) {
            self.end = end
            self.probeInterval = probeInterval
        }
    }

    /// Periodically probes the broker while a request is outstanding. If a probe fails, closes the channel so that the
    /// request is retried.
    private func scheduleProbe(_ channel: Channel, outstanding: OutstandingRequest) {
        let now = client.loop.now
        _ = client.loop.schedule(at: now + outstanding.probeInterval) { [weak self, weak channel] in
            guard let self, let channel, !outstanding.isFinished, !isClosed, channel.state != .closed else { return }
            // Write to the connection, so that a rebooted host responds with a TCP reset.
            if channel.state == .ready, channel.pendingCount == 1 {
                channel.send(
                    client.pingRequest, timeout: outstanding.end - client.loop.now + client.settings.requestTimeout
                ) {
                    _ in
                }
            }
            probe(channel, outstanding: outstanding)
        }
    }

    private func probe(_ channel: Channel, outstanding: OutstandingRequest) {
        // An address in backoff has just failed, so treat the probe as failed.
        guard case .channel(let other) = probes.availability(to: channel.address) else { return channel.close() }
        other.send(client.pingRequest, timeout: outstanding.probeInterval) { [weak self, weak channel] result in
            guard let self, let channel, !outstanding.isFinished else { return }
            if case .failure = result { return channel.close() }
            probes.keep(only: [])
            scheduleProbe(channel, outstanding: outstanding)
        }
    }

    /// Returns whether to retry the request. Clears the cached address if the coordinator may have moved.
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

    private func findCoordinator(
        _ deadline: Instant, resend: @escaping () -> Void, completion: @escaping (ClientError) -> Void
    ) {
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
