// Sends requests to the active controller, on this node or another. Each node has one client, on the controller's loop.
// Inside that loop call `send`, from other loops `NodeContext.sendToController`.
//
// A request is a message that conforms to `ControllerRequest`. If this node has the active controller, the request's
// `handle` gets it; else it goes to the leader of the quorum. After NOT_CONTROLLER, a lost connection or while there is
// no leader, the client tries again with backoff until the deadline, and at once when another controller becomes
// active. So the controller may get a request twice, and must recognise the second one. All other errors are responses
// to the caller.

package import Basics
import ClusterImage
import Controller
package import Environment
import KafkaConnection
package import KafkaProtocol
package import Peers
import Raft

package final class ControllerClient {
    /// A request and its retry state.
    private struct SentRequest<Request: ControllerRequest> {
        var request: Request
        /// The client that it is forwarded for; nil for requests of this node.
        var client: RequestingClient?
        /// The form to retry with after an attempt that may have executed; nil to resend the request unchanged.
        var repeated: RepeatedRequest<Request>?
        /// No attempt begins later.
        var retryDeadline: Instant
        var deadline: Instant
        var completion: (Result<Request.Response, ControllerClientError>) -> Void

        var next: SentRequest {
            guard let repeated else { return self }
            var next = self
            next.request = repeated.request
            next.repeated = nil
            next.completion = { [completion] in completion($0.map(repeated.restore)) }
            return next
        }
    }

    /// An attempt that waits for its retry delay.
    private struct PendingRetry {
        var number: UInt64
        var timer: TimerToken
        var attempt: () -> Void
    }

    /// A request to another node that has no response yet.
    private struct PendingRequest {
        var leader: NodeId
        var address: SocketAddress
        var lane: NodePeers.Lane
        var retry: () -> Void
    }

    /// The per-attempt response timeout. A forwarded request may take longer, but expires unless it reaches the
    /// controller within this time.
    private static let attemptTimeout: Duration = .seconds(5)
    /// After a change of the leader, the former one still has this time to respond: it may have done so just before.
    private static let formerLeaderTimeout: Duration = .milliseconds(500)

    private let loop: any EventLoop
    let driver: MetadataDriver
    private let peers: NodePeers
    private let random: any RandomSource
    private var pendingRetries: [PendingRetry] = []
    private var pendingRequests: [UInt64: PendingRequest] = [:]
    private var nextNumber: UInt64 = 1
    private var isClosed = false
    private var clock = ControllerClock()
    /// The next time at which a missing controller is logged, since a new quorum needs some time.
    private var nextWarningAt: Instant

    package init(driver: MetadataDriver, peers: NodePeers, random: any RandomSource) {
        loop = driver.loop
        self.driver = driver
        self.peers = peers
        self.random = random
        nextWarningAt = loop.now + ControllerClient.warningInterval
    }

    private static let warningInterval: Duration = .seconds(5)

    /// Why there is no active controller to send to; nil if there is one.
    package var unavailableReason: String? {
        guard driver.quorum.leader == nil else { return nil }
        func refusing(_ rejection: ControllerRejection) -> String? {
            let found = driver.rejections.filter { $0.value == rejection }.map(\.key.description).sorted()
            return found.isEmpty ? nil : found.joined(separator: ", ")
        }
        if let foreign = refusing(.otherCluster) { return "a controller of another cluster responds at \(foreign)" }
        if let refusing = refusing(.missingRight) {
            return "controllers refuse this node (\(refusing)): \(missingPermissionAdvice)"
        }
        let missing = driver.missingVoters
        return "the metadata quorum has no leader" + (missing.isEmpty ? "" : "; voters that do not respond: \(missing)")
    }

    private func logUnavailableReason() {
        guard loop.now >= nextWarningAt, let unavailableReason else { return }
        nextWarningAt = loop.now + ControllerClient.warningInterval
        driver.logger.warning(
            "broker", message: "waiting for an active controller", fields: [("reason", unavailableReason)])
    }

    /// Retries `request` until a response arrives or the deadline passes; the deadline also applies to a local
    /// controller. `completion` runs once, on the loop. `client` is the originator of a forwarded request, or nil for
    /// this node's own. Abandoned requests are not retried.
    package func send<Request: ControllerRequest>(
        _ request: Request, of client: RequestingClient? = nil, deadline: Instant,
        completion: @escaping (Result<Request.Response, ControllerClientError>) -> Void
    ) {
        loop.assertInside()
        let timed = TimedCompletion(on: loop, by: deadline, timeoutValue: .failure(.timedOut), completion: completion)
        let clientDeadline = client.flatMap { _ in request.clientTimeout }.map { loop.now + $0 } ?? deadline
        let sent = SentRequest(
            request: request, client: client,
            repeated: client.flatMap { request.repeated(driver.controller.image, version: $0.version) },
            retryDeadline: min(deadline, clientDeadline), deadline: deadline
        ) { timed.finish($0) }
        attempt(sent, backoff: Backoff())
    }

    private func attempt<Request: ControllerRequest>(_ sent: SentRequest<Request>, backoff: Backoff) {
        guard !isClosed else { return sent.completion(.failure(.stopped)) }
        guard loop.now < sent.retryDeadline, sent.client?.cancellation?.isCanceled != true else {
            return sent.completion(.failure(.timedOut))
        }
        let retry = { self.wait(backoff, until: sent.retryDeadline) { self.attempt(sent.next, backoff: $0) } }
        if driver.isActive { return handleLocally(sent, orRetry: retry) }
        guard let leader = driver.quorum.leader, leader != driver.quorum.local.id,
            let address = driver.controllerAddress(leader)
        else {
            logUnavailableReason()
            return wait(backoff, until: sent.retryDeadline) { self.attempt(sent, backoff: $0) }
        }
        let number = nextNumber
        nextNumber += 1
        let lane: NodePeers.Lane =
            sent.client == nil && !(sent.request is CreateTopicsRequest) ? .controller : .forwarding
        pendingRequests[number] = PendingRequest(leader: leader, address: address, lane: lane, retry: retry)
        transmit(sent, to: leader, address: address, lane: lane) { result in
            guard self.pendingRequests.removeValue(forKey: number) != nil else { return }
            switch result {
            case .success(let response?) where !Request.isFromInactiveController(response):
                sent.completion(.success(response))
            case .failure(let error): sent.completion(.failure(error))
            case .success: retry()
            }
        }
    }

    /// Handles the request on this node, which has the active controller.
    private func handleLocally<Request: ControllerRequest>(
        _ sent: SentRequest<Request>, orRetry retry: @escaping () -> Void
    ) {
        sent.request.handle(on: driver, for: sent.client) { result in
            switch result {
            case .success(let response) where Request.isFromInactiveController(response): retry()
            case .success(let response): sent.completion(.success(response))
            case .failure(.notController): retry()
            case .failure(.timedOut): sent.completion(.failure(.timedOut))
            case .failure(.stopped): sent.completion(.failure(.stopped))
            case .failure(.storage(let error)): sent.completion(.failure(.storage(error)))
            }
        }
    }

    /// Sends the request as this node's own, or in an envelope. The result is nil if the request must be sent again.
    ///
    /// A request of a client may take long, and must not be handled twice. So only a closed connection or a change of
    /// the controller (`controllerChanged`) ends the wait for its response.
    private func transmit<Request: ControllerRequest>(
        _ sent: SentRequest<Request>, to leader: NodeId, address: SocketAddress, lane: NodePeers.Lane,
        completion: @escaping (Result<Request.Response?, ControllerClientError>) -> Void
    ) {
        func decoded<Response>(_ result: Result<Response, ChannelError>) -> Result<Response?, ControllerClientError> {
            switch result {
            case .success(let response): .success(response)
            case .failure(.unsupported): .failure(.unsupported)
            case .failure: .success(nil)
            }
        }
        let remaining = sent.deadline - loop.now
        guard let client = sent.client else {
            // An older controller would ignore AckWhenCommitted, and respond at another time than the caller expects.
            return peers.send(
                sent.request, to: address, lane: lane,
                timeout: lane == .forwarding ? remaining : min(remaining, ControllerClient.attemptTimeout),
                requiresAllFields: sent.request is AddRaftVoterRequest
            ) { result in
                if case .success(let response as BrokerHeartbeatResponse) = result {
                    self.clock.learn(response.controllerTime, of: leader, at: self.loop.now)
                }
                completion(decoded(result))
            }
        }
        let end = clock.time(of: leader, at: min(sent.retryDeadline, loop.now + ControllerClient.attemptTimeout))
        peers.send(
            client.envelope(sent.request, deadline: end), to: address, lane: lane, timeout: remaining,
            carriedKey: Request.apiKey
        ) { result in
            completion(decoded(result).flatMap { $0.map { client.open($0, type: Request.self) } ?? .success(nil) })
        }
    }

    private func wait(_ backoff: Backoff, until deadline: Instant, attempt: @escaping (Backoff) -> Void) {
        guard !isClosed else { return loop.runNext { attempt(backoff) } }
        var backoff = backoff
        var generator = RandomSourceGenerator(random)
        let delay = backoff.next(&generator)
        let number = nextNumber
        nextNumber += 1
        let next = backoff
        let timer = loop.schedule(at: min(loop.now + delay, deadline)) {
            guard let index = self.pendingRetries.firstIndex(where: { $0.number == number }) else { return }
            self.pendingRetries.remove(at: index).attempt()
        }
        pendingRetries.append(PendingRetry(number: number, timer: timer) { attempt(next) })
    }

    /// Whether this node has the active controller, and `broker` is unfenced.
    package func hasUnfenced(_ broker: NodeId) -> Bool {
        driver.isActive && driver.controller.image.isUnfenced(broker)
    }

    /// Whether no other controller can become active.
    package var isOnlyVoter: Bool { driver.isActive && driver.quorum.voters.voters.count == 1 }

    /// The end of the metadata that this node knows to be committed.
    package var committedEnd: Offset { driver.publishedImage.endOffset }

    /// The leader of the quorum has changed. Waiting attempts start at once, those in flight to the former leader soon
    /// after.
    package func controllerChanged() {
        for (number, pending) in pendingRequests.sorted(by: { $0.key < $1.key })
        where pending.leader != driver.quorum.leader {
            _ = loop.schedule(at: loop.now + ControllerClient.formerLeaderTimeout) {
                guard pending.leader != self.driver.quorum.leader,
                    self.pendingRequests.removeValue(forKey: number) != nil
                else {
                    return
                }
                // Drop undelivered requests: the former leader could be reelected and then execute them.
                self.peers.close(pending.address, lane: pending.lane)
                pending.retry()
            }
        }
        let due = pendingRetries
        pendingRetries = []
        for entry in due {
            loop.cancel(entry.timer)
            entry.attempt()
        }
    }

    /// Sends no more requests. All that wait fail.
    package func close() {
        isClosed = true
        controllerChanged()
    }
}
