// One outgoing connection to a broker or controller. It connects, negotiates API versions, sends requests and matches
// the responses to them.
//
//     connecting -> negotiating -> ready -> closed      (each state may change to closed directly)
//
// Requests wait until the channel is ready. The numbers of waiting and in-flight requests and the unsent bytes have
// limits. A channel is one connection: when it has closed, its owner makes a new channel after a backoff. Owner: its
// event loop. The negotiation is in `Channel+Setup`.

import Basics
package import Bytes
package import Environment
package import KafkaProtocol

/// A connection to one broker or controller.
package final class Channel: TransportHandler {
    package enum State: Hashable, Sendable {
        case connecting, negotiating, ready, closed
    }

    /// How long a closed channel may keep flushing requests that expect no response.
    private static let flushTimeout: Duration = .seconds(10)

    /// A request that was not sent yet.
    struct Queued {
        var deadline: Instant
        var apiKey: ApiKey
        var begin: (Channel, AnnouncedVersions) -> Void
        var fail: (ChannelError) -> Void
    }

    package let address: SocketAddress
    package let loop: any EventLoop
    package internal(set) var state = State.connecting
    /// The versions that the peer announces. Nil until the channel is ready.
    package internal(set) var announced: AnnouncedVersions?
    /// Called once, when the channel is ready.
    package var onReady: (() -> Void)?
    /// Called once, on the first response after the channel is ready. A listener that requires authentication responds
    /// to version negotiation even without it, so readiness alone does not prove access.
    package var onFirstResponse: (() -> Void)?
    package private(set) var hasResponse = false
    /// Called once, when the channel has closed, before its requests fail.
    package var onClose: ((ChannelError) -> Void)?
    let network: any Network
    let settings: ChannelSettings
    var transport: (any Transport)?
    var inFlight = InFlightRequests()
    private var queue: [Queued] = []
    private var assembler: FrameAssembler
    /// Fires at the earliest deadline of a request.
    private lazy var timer = EarliestTimer(on: loop) { [weak self] in self?.failOverdue() }
    private var isScheduled = false
    /// Closes the channel when the setup takes too long. Nil after the setup.
    var setupTimer: TimerToken?

    package init(
        _ address: SocketAddress, on loop: any EventLoop, network: any Network, settings: ChannelSettings
    ) {
        self.address = address
        self.loop = loop
        self.network = network
        self.settings = settings
        assembler = FrameAssembler(maxLength: settings.maxResponseBytes, buffers: loop.buffers)
    }

    /// Requests that were not sent yet or have no response.
    package var pendingCount: Int { inFlight.count + queue.count }

    // MARK: Sending

    /// Sends `request` and calls `completion` with the response, never before this function returns. A response with an
    /// error code is a success here.
    ///
    /// - Parameter idleTimeout: The longest time without bytes from the peer. A large response may still take up to
    ///   `timeout`.
    /// - Parameter requiresAllFields: If true and the negotiated version lacks a field that the request needs, the
    ///   request fails as `unsupported` without being sent.
    /// - Parameter carriedKey: The API of a request embedded in this one. If the peer does not support it, the request
    ///   fails as `unsupported` without being sent.
    package func send<Request: RequestMessage>(
        _ request: Request, timeout: Duration, idleTimeout: Duration? = nil, requiresAllFields: Bool = false,
        carriedKey: ApiKey? = nil, completion: @escaping (Result<Request.Response, ChannelError>) -> Void
    ) {
        let deadline = loop.now + timeout
        enqueue(
            Queued(deadline: deadline, apiKey: Request.apiKey) { channel, announced in
                if let carriedKey, announced[carriedKey] == nil {
                    return completion(.failure(.unsupported(carriedKey)))
                }
                guard let version = announced.pick(Request.self),
                    !requiresAllFields || request.unsupportedField(version: version) == nil
                else { return completion(.failure(.unsupported(Request.apiKey))) }
                channel.transmit(
                    request, version: version, deadline: deadline, idleTimeout: idleTimeout, completion: completion)
            } fail: {
                completion(.failure($0))
            })
    }

    /// Sends a request that has no response, such as Produce with acks=0. `completion` is called when the connection
    /// has taken the request, with nil or an error.
    package func sendWithoutResponse<Request: RequestMessage>(
        _ request: Request, timeout: Duration, completion: @escaping (ChannelError?) -> Void
    ) {
        enqueue(
            Queued(deadline: loop.now + timeout, apiKey: Request.apiKey) { channel, announced in
                guard let version = announced.pick(Request.self) else {
                    return completion(.unsupported(Request.apiKey))
                }
                let id = channel.inFlight.makeCorrelationId()
                let clientId = channel.settings.clientId
                channel.transmit(request.frame(version: version, correlationId: id, clientId: clientId))
                completion(nil)
            } fail: {
                completion($0)
            })
    }

    private func enqueue(_ queued: Queued) {
        loop.assertInside()
        if state == .closed {
            return loop.runNext { queued.fail(.closed(self.address, .closedHere)) }
        }
        guard queue.count < settings.maxQueued else { return loop.runNext { queued.fail(.full) } }
        queue.append(queued)
        wake(at: queued.deadline)
        scheduleSending()
    }

    private func scheduleSending() {
        guard !isScheduled, state == .ready else { return }
        isScheduled = true
        loop.runNext { self.sendQueued() }
    }

    /// Sends waiting requests up to the limits.
    private func sendQueued() {
        isScheduled = false
        while !queue.isEmpty, state == .ready, let announced, inFlight.count < settings.maxInFlight,
            (transport?.unsentCount ?? 0) < settings.maxUnsent
        {
            // The request leaves the queue first: its completion may close the channel, and that fails all queued
            // requests.
            queue.removeFirst().begin(self, announced)
        }
    }

    func transmit<Request: RequestMessage>(
        _ request: Request, version: Int16, deadline: Instant, idleTimeout: Duration?,
        completion: @escaping (Result<Request.Response, ChannelError>) -> Void
    ) {
        let id = inFlight.makeCorrelationId()
        let address = address
        inFlight.add(
            Request.apiKey, version: version, correlationId: id, deadline: deadline, idleTimeout: idleTimeout,
            now: loop.now
        ) { [weak self] frame, version in
            switch frame {
            case .failure(let error): completion(.failure(error))
            case .success(let frame):
                do throws(DecodeError) {
                    completion(.success(try Channel.decode(Request.Response.self, frame: frame, version: version)))
                } catch {
                    let failure = ChannelError.malformed(address, error: error)
                    completion(.failure(failure))
                    self?.close(failure)
                }
            }
        }
        wake(at: min(deadline, idleTimeout.map { loop.now + $0 } ?? deadline))
        transmit(request.frame(version: version, correlationId: id, clientId: settings.clientId))
    }

    static func decode<Response: ResponseMessage>(
        _ type: Response.Type, frame: ByteSlice, version: Int16
    ) throws(DecodeError) -> Response {
        var reader = ByteReader(frame)
        _ = try ResponseHeader(from: &reader, version: Response.apiKey.responseHeaderVersion(version))
        return try Response(checking: &reader, version: version)
    }

    private func transmit(_ frame: [Outgoing]) {
        settings.traffic?.countRequest(frame.reduce(0) { $0 + $1.count })
        transport?.send(frame)
    }

    // MARK: Receiving

    package func receiveTarget() -> ReceiveTarget? { assembler.receiveTarget() }

    package func received(_ bytes: ByteSlice, isInTarget: Bool) {
        var failure: ChannelError?
        inFlight.recordReceived(at: loop.now)
        settings.traffic?.countReceived(bytes.count)
        do {
            try assembler.receive(bytes, isInTarget: isInTarget) { frame in
                if failure == nil { failure = handleFrame(frame) }
            }
        } catch {
            failure = .malformed(address, "\(error)")
        }
        if let failure { close(failure) } else { scheduleSending() }
    }

    /// Completes the request of a response. Returns an error if the response does not fit; the stream is unusable then.
    private func handleFrame(_ frame: ByteSlice) -> ChannelError? {
        guard state != .closed else { return nil }
        settings.traffic?.countResponse()
        guard frame.count >= 4 else { return .malformed(address, "a response has only \(frame.count) bytes") }
        let id = frame.load(Int32.self, at: 0)
        guard let entry = inFlight.remove(id) else {
            return .malformed(address, "a response has correlation id \(id), which is not that of the oldest request")
        }
        if !hasResponse, state == .ready {
            hasResponse = true
            let notify = onFirstResponse
            onFirstResponse = nil
            notify?()
        }
        entry.handler(.success(frame), entry.version)
        return nil
    }

    package func sent() { scheduleSending() }

    // MARK: Timeouts

    func wake(at instant: Instant) {
        if state != .closed { timer.set(instant) }
    }

    /// The error for a request that timed out before being sent. It names the stage that stalled, such as connecting or
    /// version negotiation.
    private func timeoutError(of key: ApiKey) -> ChannelError {
        guard transport != nil else { return .unreachable(address, NetworkError(.timedOut, operation: "connect")) }
        return .timedOut(address, state == .negotiating ? .apiVersions : key)
    }

    /// Fails the requests whose deadline has passed.
    private func failOverdue() {
        let now = loop.now
        while let index = queue.firstIndex(where: { $0.deadline <= now }) {
            let late = queue.remove(at: index)
            late.fail(timeoutError(of: late.apiKey))
        }
        if let late = inFlight.removeOverdue(at: now) {
            // Responses arrive in order, so later requests on this connection would fail, too.
            late.handler(.failure(.timedOut(address, late.apiKey)), late.version)
            return close(.timedOut(address, late.apiKey))
        }
        let next = min(inFlight.nextDeadline ?? .distantFuture, queue.lazy.map(\.deadline).min() ?? .distantFuture)
        if next < .distantFuture { wake(at: next) }
    }

    // MARK: Closing

    package func closed(_ reason: CloseReason) {
        guard !hasResponse, reason.isByPeer, let first = inFlight.oldestKey else {
            return end(.closed(address, reason))
        }
        end(.unanswered(address, first))
    }

    /// Closes the connection at once. All requests fail with `error`.
    package func close(_ error: ChannelError? = nil) {
        guard state != .closed else { return }
        end(error ?? .closed(address, .closedHere))
    }

    func end(_ error: ChannelError) {
        guard state != .closed else { return }
        state = .closed
        timer.cancel()
        if let setupTimer { loop.cancel(setupTimer) }
        setupTimer = nil
        // Don't flush while requests await responses: the owner may retry them on another connection, and the originals
        // must not arrive afterward.
        let mayFlush = inFlight.count == 0 && error == .closed(address, .closedHere)
        if mayFlush, let transport {
            transport.closeAfterSending()
            // The peer may have stopped reading.
            if transport.unsentCount > 0 {
                _ = loop.schedule(at: loop.now + Channel.flushTimeout) { transport.close() }
            }
        } else {
            transport?.close()
        }
        transport = nil
        // The owner learns of the closing first, so that a repeated request does not get this channel.
        let notify = onClose
        onClose = nil
        onReady = nil
        onFirstResponse = nil
        notify?(error)
        for entry in inFlight.removeAll() { entry.handler(.failure(error), entry.version) }
        let waiting = queue
        queue = []
        for queued in waiting { queued.fail(error) }
    }

    func becomeReady(_ announced: AnnouncedVersions) {
        self.announced = announced
        state = .ready
        if let setupTimer { loop.cancel(setupTimer) }
        setupTimer = nil
        let notify = onReady
        onReady = nil
        notify?()
        scheduleSending()
    }
}

extension CloseReason {
    /// Whether the peer has ended the connection, without an error that has a reason of its own.
    fileprivate var isByPeer: Bool {
        switch self {
        case .closedHere: false
        case .endOfStream: true
        case .failed(let error): error.kind == .reset
        }
    }
}
