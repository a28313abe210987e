// Client-side SASL authentication: SaslHandshake, then SaslAuthenticate until the exchange completes. Data sent
// meanwhile is buffered. If the server sets a session lifetime, the transport reauthenticates before it expires
// (KIP-368).
//
// Owner: the transport's event loop.

import Basics
import Bytes
import Environment
import KafkaProtocol

final class SaslClientTransport: Transport, TransportHandler {
    private enum State {
        /// Waiting for an OAUTHBEARER token.
        case start
        case handshake
        case exchange
        case open
    }

    /// The maximum response size before authentication.
    private static let maxResponseBytes = 1 << 20
    /// The fraction of the session lifetime after which to reauthenticate.
    private static let renewalFraction = 0.9
    /// The minimum time reserved for reauthentication. The server first responds to earlier requests, which may be
    /// waiting for records.
    private static let renewalMargin: Duration = .seconds(2)
    /// Servers reject reauthentications that are less than a second apart.
    private static let minReauthenticationInterval: Duration = .milliseconds(1100)
    /// Identifies reauthentication responses; no normal request uses this ID.
    private static let correlationId: Int32 = -2

    private let inner: any Transport
    private let account: SaslAccount
    private var client: SaslClient?
    private var state = State.start
    private var handler: (any TransportHandler)?
    private var assembler: FrameAssembler
    private var pendingSends: [Outgoing] = []
    private var failure: NetworkError?
    private var timer: TimerToken?
    /// Tracks incoming frames if the session will expire, because reauthentication must start between two frames.
    private var boundaries: FrameBoundaries?
    /// Whether to reauthenticate at the next frame boundary.
    private var isReauthenticationDue = false
    /// Whether initial authentication has completed.
    private var hasAuthenticated = false
    /// Whether the handler wants data. Reauthentication reads regardless.
    private var isReading = true

    init(_ inner: any Transport, account: SaslAccount) {
        self.inner = inner
        self.account = account
        assembler = FrameAssembler(maxLength: SaslClientTransport.maxResponseBytes, buffers: inner.loop.buffers)
    }

    var loop: any EventLoop { inner.loop }
    var localAddress: SocketAddress { inner.localAddress }
    var remoteAddress: SocketAddress { inner.remoteAddress }
    var unsentBytes: Int { inner.unsentBytes + pendingSends.reduce(0) { $0 + $1.count } }

    func start(_ handler: any TransportHandler) {
        self.handler = handler
        inner.start(self)
        beginAuthentication()
    }

    func send(_ chunks: [Outgoing]) { if state == .open { inner.send(chunks) } else { pendingSends += chunks } }

    func setReading(_ isReading: Bool) {
        self.isReading = isReading
        if state == .open { inner.setReading(isReading) }
    }

    func setDeferred(_ isDeferred: Bool) { inner.setDeferred(isDeferred) }
    func closeAfterSending() { if state == .open { inner.closeAfterSending() } else { inner.close() } }
    func close() { inner.close() }

    // MARK: Events

    func receiveTarget() -> ReceiveTarget? { state == .open ? handler?.receiveTarget() : nil }

    /// Passes bytes to the handler, or parses them here during authentication. `isInTarget` means that they were read
    /// directly into the handler's buffer; such a read is never split to start reauthentication.
    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        guard state == .open else { return assemble(bytes) }
        guard boundaries != nil else { return handler?.received(bytes, isInTarget: isInTarget) ?? () }
        let lastBoundary = boundaries?.advance(over: bytes)
        guard isReauthenticationDue, let lastBoundary, lastBoundary == bytes.count || !isInTarget else {
            return handler?.received(bytes, isInTarget: isInTarget) ?? ()
        }
        handler?.received(bytes[0..<lastBoundary], isInTarget: isInTarget)
        beginAuthentication()
        assemble(bytes.dropFirst(lastBoundary))
    }

    private func assemble(_ bytes: ByteSlice) {
        do {
            try assembler.receive(bytes, isInTarget: false) { frame in
                // Responses to earlier requests may arrive during reauthentication.
                guard
                    !hasAuthenticated
                        || frame.count >= 4 && frame.load(Int32.self, at: 0) == SaslClientTransport.correlationId
                else {
                    return handler?.received(ByteSlice(framing: frame.array), isInTarget: false) ?? ()
                }
                do throws(SecurityError) {
                    try advance(frame)
                } catch {
                    fail("\(error)")
                }
            }
        } catch {
            fail("\(error)")
        }
    }

    func sent() { handler?.sent() }

    func closed(_ reason: CloseReason) {
        if let timer { loop.cancel(timer) }
        timer = nil
        let handler = handler
        self.handler = nil
        if let failure { return handler?.closed(.failed(failure)) ?? () }
        handler?.closed(reason)
    }

    private func fail(_ text: String) {
        failure = failure ?? NetworkError(.notAuthenticated, operation: text)
        inner.close()
    }

    // MARK: Authentication

    private func beginAuthentication() {
        state = .start
        isReauthenticationDue = false
        if hasAuthenticated {
            // Responses to earlier requests may have any length. The handler has its own limit.
            assembler = FrameAssembler(maxLength: Int(Int32.max), buffers: loop.buffers)
            if !isReading { inner.setReading(true) }
        }
        guard let tokens = account.tokenSource else { return sendHandshake(token: nil) }
        tokens.obtainToken(on: loop) { [weak self] result in
            guard let self, self.handler != nil else { return }
            switch result {
            case .success(let token): self.sendHandshake(token: token)
            case .failure(let error): self.fail("cannot obtain an OAuth token: \(error)")
            }
        }
    }

    private func sendHandshake(token: String?) {
        client = SaslClient(account, token: token)
        state = .handshake
        let request = SaslHandshakeRequest { $0.mechanism = account.mechanism.name }
        inner.send(request.frame(version: 1, correlationId: SaslClientTransport.correlationId, clientId: nil))
    }

    private func advance(_ frame: ByteSlice) throws(SecurityError) {
        switch state {
        case .handshake:
            let response = try decode(SaslHandshakeResponse.self, frame: frame)
            guard !response.errorCode.isError else {
                let offered = response.mechanisms.joined(separator: ", ")
                throw SecurityError(
                    offered.isEmpty
                        ? "SASL is not enabled on this listener; set security.protocol to PLAINTEXT or SSL"
                        : "the server does not offer \(account.mechanism.name); enabled mechanisms: \(offered)")
            }
            state = .exchange
            if let client { sendMessage(client.initialResponse()) }
        case .exchange:
            let response = try decode(SaslAuthenticateResponse.self, frame: frame)
            guard !response.errorCode.isError else {
                throw SecurityError(response.errorMessage ?? response.errorCode.message)
            }
            guard let next = try client?.respond(to: response.authBytes.array) else {
                return finish(lifetime: .milliseconds(response.sessionLifetimeMs))
            }
            sendMessage(next)
        case .start, .open: throw SecurityError("the server sent an unexpected response")
        }
    }

    private func sendMessage(_ bytes: [UInt8]) {
        let request = SaslAuthenticateRequest { $0.authBytes = ByteSlice(bytes) }
        inner.send(request.frame(version: 1, correlationId: SaslClientTransport.correlationId, clientId: nil))
    }

    private func decode<Response: ResponseMessage>(_ type: Response.Type, frame: ByteSlice) throws(SecurityError)
        -> Response
    {
        do throws(DecodeError) {
            var reader = ByteReader(frame)
            _ = try ResponseHeader(from: &reader, version: Response.apiKey.responseHeaderVersion(1))
            return try Response(checking: &reader, version: 1)
        } catch {
            throw SecurityError("the server sent a malformed response: \(error)")
        }
    }

    /// Completes authentication. `lifetime` is the session lifetime, or zero for unlimited.
    private func finish(lifetime: Duration) {
        state = .open
        client = nil
        hasAuthenticated = true
        if !isReading { inner.setReading(false) }
        boundaries = lifetime > .zero ? FrameBoundaries() : nil
        if lifetime > .zero {
            let latest = min(
                lifetime * SaslClientTransport.renewalFraction, lifetime - SaslClientTransport.renewalMargin)
            timer = loop.schedule(at: loop.now + max(latest, SaslClientTransport.minReauthenticationInterval)) {
                [weak self] in
                self?.reauthenticate()
            }
        }
        let chunks = pendingSends
        pendingSends = []
        if !chunks.isEmpty { inner.send(chunks) }
    }

    private func reauthenticate() {
        timer = nil
        if boundaries?.isBetweenFrames ?? false { beginAuthentication() } else { isReauthenticationDue = true }
    }
}
