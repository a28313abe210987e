// A connection that logs in before it carries anything else: SaslHandshake, then SaslAuthenticate until both sides agree. What is sent
// meanwhile waits. Where the server sets an end to the login, the connection logs in again before (KIP-368). Used only inside its event
// loop.

import Basics
import Bytes
import Environment
import WireProtocol

final class LoginTransport: Transport, TransportHandler {
    private enum State {
        /// Waits for a token.
        case start
        case handshake
        case exchange
        case open
    }

    /// A reply of a server before the login is never longer.
    private static let replyMax = 1 << 20
    /// The part of a session after which the connection logs in again.
    private static let renewalPart = 0.9
    /// The time that a further login has at least. The server answers earlier requests first, which may wait for records.
    private static let renewalTime: Duration = .seconds(2)
    /// Servers refuse further logins that follow each other within a second.
    private static let shortestInterval: Duration = .milliseconds(1100)
    /// No request of a client has this id, by which responses to a further login are known.
    private static let correlationId: Int32 = -2

    private let plain: any Transport
    private let account: SaslAccount
    private var client: SaslClient?
    private var state = State.start
    private var handler: (any TransportHandler)?
    private var assembler: FrameAssembler
    private var waiting: [Outgoing] = []
    private var failure: NetworkError?
    private var timer: TimerToken?
    /// Where the frames of the server end, while a further login is to come: it begins between two of them.
    private var boundaries: FrameBoundaries?
    /// The time for a further login has come.
    private var isDue = false
    /// The first login is complete.
    private var wasOpen = false
    /// Whether the handler wants to receive. A further login does so in any case.
    private var isReading = true

    init(_ plain: any Transport, _ account: SaslAccount) {
        self.plain = plain
        self.account = account
        assembler = FrameAssembler(lengthMax: LoginTransport.replyMax, buffers: plain.loop.buffers)
    }

    var loop: any EventLoop { plain.loop }
    var localAddress: SocketAddress { plain.localAddress }
    var remoteAddress: SocketAddress { plain.remoteAddress }
    var unsentCount: Int { plain.unsentCount + waiting.reduce(0) { $0 + $1.count } }

    func start(_ handler: any TransportHandler) {
        self.handler = handler
        plain.start(self)
        begin()
    }

    func send(_ pieces: [Outgoing]) { if state == .open { plain.send(pieces) } else { waiting += pieces } }

    func setReading(_ isReading: Bool) {
        self.isReading = isReading
        if state == .open { plain.setReading(isReading) }
    }

    func setDeferred(_ isDeferred: Bool) { plain.setDeferred(isDeferred) }
    func closeAfterSending() { if state == .open { plain.closeAfterSending() } else { plain.close() } }
    func close() { plain.close() }

    // MARK: Events

    func receiveTarget() -> ReceiveTarget? { state == .open ? handler?.receiveTarget() : nil }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        guard state == .open else { return assemble(bytes) }
        guard boundaries != nil else { return handler?.received(bytes, isInTarget: isInTarget) ?? () }
        let last = boundaries?.advance(over: bytes)
        guard isDue, let last, last == bytes.count || !isInTarget else {
            return handler?.received(bytes, isInTarget: isInTarget) ?? ()
        }
        handler?.received(bytes[0..<last], isInTarget: isInTarget)
        begin()
        assemble(bytes.dropFirst(last))
    }

    private func assemble(_ bytes: ByteSlice) {
        do {
            try assembler.receive(bytes, isInTarget: false) { frame in
                // Responses to earlier requests may come while the connection logs in again.
                guard !wasOpen || frame.count >= 4 && frame.load(Int32.self, at: 0) == LoginTransport.correlationId else {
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
        failure = failure ?? NetworkError(.notAuthenticated, text)
        plain.close()
    }

    // MARK: Logins

    private func begin() {
        (state, isDue) = (.start, false)
        if wasOpen {
            // Responses to earlier requests may have any length. The handler has its own limit.
            assembler = FrameAssembler(lengthMax: Int(Int32.max), buffers: loop.buffers)
            if !isReading { plain.setReading(true) }
        }
        guard let tokens = account.tokens else { return shakeHands(token: nil) }
        tokens.find(on: loop) { [weak self] result in
            guard let self, self.handler != nil else { return }
            switch result {
            case .success(let token): self.shakeHands(token: token)
            case .failure(let error): self.fail("there is no token: \(error)")
            }
        }
    }

    private func shakeHands(token: String?) {
        client = SaslClient(account, token: token)
        state = .handshake
        let request = SaslHandshakeRequest { $0.mechanism = account.mechanism.name }
        plain.send(request.frame(version: 1, correlationId: LoginTransport.correlationId, clientId: nil))
    }

    private func advance(_ frame: ByteSlice) throws(SecurityError) {
        switch state {
        case .handshake:
            let response = try decode(SaslHandshakeResponse.self, frame)
            guard !response.errorCode.isError else {
                let offered = response.mechanisms.joined(separator: ", ")
                throw SecurityError(
                    offered.isEmpty
                        ? "the listener takes no logins; expected security.protocol PLAINTEXT or SSL"
                        : "the server does not offer \(account.mechanism.name), but \(offered)")
            }
            state = .exchange
            if let client { sendMessage(client.begin()) }
        case .exchange:
            let response = try decode(SaslAuthenticateResponse.self, frame)
            guard !response.errorCode.isError else {
                throw SecurityError(response.errorMessage ?? response.errorCode.message)
            }
            guard let next = try client?.respond(to: response.authBytes.array) else {
                return finish(lifetime: .milliseconds(response.sessionLifetimeMs))
            }
            sendMessage(next)
        case .start, .open: throw SecurityError("the server answered more than it was asked")
        }
    }

    private func sendMessage(_ bytes: [UInt8]) {
        let request = SaslAuthenticateRequest { $0.authBytes = ByteSlice(bytes) }
        plain.send(request.frame(version: 1, correlationId: LoginTransport.correlationId, clientId: nil))
    }

    private func decode<Response: ResponseMessage>(_ type: Response.Type, _ frame: ByteSlice) throws(SecurityError) -> Response {
        do throws(DecodeError) {
            var reader = ByteReader(frame)
            _ = try ResponseHeader(from: &reader, version: Response.apiKey.responseHeaderVersion(1))
            return try Response(checking: &reader, version: 1)
        } catch {
            throw SecurityError("the server sent a malformed response: \(error)")
        }
    }

    /// `lifetime` is the time until the login ends; zero if it has no end.
    private func finish(lifetime: Duration) {
        (state, client, wasOpen) = (.open, nil, true)
        if !isReading { plain.setReading(false) }
        boundaries = lifetime > .zero ? FrameBoundaries() : nil
        if lifetime > .zero {
            let latest = min(lifetime * LoginTransport.renewalPart, lifetime - LoginTransport.renewalTime)
            timer = loop.schedule(at: loop.now + max(latest, LoginTransport.shortestInterval)) { [weak self] in self?.renew() }
        }
        let pieces = waiting
        waiting = []
        if !pieces.isEmpty { plain.send(pieces) }
    }

    private func renew() {
        timer = nil
        if boundaries?.isBetweenFrames ?? false { begin() } else { isDue = true }
    }
}
