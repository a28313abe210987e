// Server-side SASL authentication. This layer sits between the transport and the connection. It handles ApiVersions,
// SaslHandshake and SaslAuthenticate itself, and passes bytes through only after authentication succeeds.
//
// If the session has a lifetime, the client reauthenticates on the open connection (KIP-368), and the connection
// forwards those requests to `handleReauthentication`.
//
// Owner: the transport's event loop.

package import Basics
package import Bytes
package import Environment
package import KafkaProtocol

/// A listener's SASL mechanisms, credentials and limits.
package struct SaslListenerSettings: Sendable {
    package var mechanisms: [SaslMechanism]
    package var users: SaslUsers
    /// The maximum message size before authentication.
    package var maxMessageBytes: Int
    /// The delay before reporting an authentication failure, which slows down password guessing.
    package var rejectionDelay: Duration
    /// The time after which a client must reauthenticate.
    package var maxSessionLifetime: [SaslMechanism: Duration] = [:]

    package init(mechanisms: [SaslMechanism], users: SaslUsers, maxMessageBytes: Int, rejectionDelay: Duration) {
        self.mechanisms = mechanisms
        self.users = users
        self.maxMessageBytes = maxMessageBytes
        self.rejectionDelay = rejectionDelay
    }
}

/// The server's response to one SASL message.
package struct SaslStep: Sendable {
    var bytes: [UInt8] = []
    /// The session lifetime, or zero for unlimited.
    var lifetime: Duration = .zero
    /// Set if authentication failed. The connection closes after the response.
    package var error: String?

    package var response: SaslAuthenticateResponse {
        SaslAuthenticateResponse {
            $0.errorCode = error == nil ? .none : .saslAuthenticationFailed
            $0.errorMessage = error
            $0.authBytes = ByteSlice(bytes)
            $0.sessionLifetimeMs = lifetime.wholeMilliseconds
        }
    }
}

package final class SaslServerTransport: Transport, TransportHandler {
    private enum State {
        case start
        /// If `isBare` is true, SASL messages have no Kafka request header, as after SaslHandshake version 0.
        case exchange(isBare: Bool)
        case refused
        case open
    }

    /// A SASL exchange in progress.
    struct Exchange {
        var server: SaslServer
        let mechanism: SaslMechanism
        /// Whether the client's last message is still being processed.
        var isBusy = false
        /// Whether the failure has already been logged.
        var isLogged = false
        /// The client is reauthenticating with a different mechanism and will be rejected.
        var hasMechanismMismatch = false
    }

    /// The time limit for initial authentication.
    private static let timeout: Duration = .seconds(10)
    /// No supported mechanism needs more client messages than this.
    private static let maxMessages = 8

    private let inner: any Transport
    private let listener: String
    let settings: SaslListenerSettings
    private let logger: Logger
    /// Returns the ApiVersions response and the client's reported software, or nil for a malformed request.
    package typealias ApiVersionsResponder = (inout ByteReader, RequestHeader) -> (
        response: [Outgoing], software: ClientSoftware?
    )?
    private let apiVersionsResponder: ApiVersionsResponder
    /// The software name and version that the client reported.
    package private(set) var software: ClientSoftware?
    private var state = State.start
    var exchange: Exchange?
    /// The authenticated user and mechanism.
    private(set) var authenticated: (user: SaslUser, mechanism: SaslMechanism)?
    private var handler: (any TransportHandler)?
    private var assembler: FrameAssembler
    private var timer: TimerToken?
    private var messageCount = 0
    /// When the last reauthentication began.
    var lastReauthentication: Instant?
    /// The session lifetime sent to the client, or nil for unlimited.
    private(set) var lifetime: Duration?
    /// Whether the peer has sent anything. A silent peer is treated as a port probe and is not logged.
    private var hasReceived = false
    /// Called after each authentication attempt. `mechanism` is nil if the requested one is not offered.
    package var onAuthentication: ((_ mechanism: SaslMechanism?, _ isAccepted: Bool) -> Void)?
    /// Called with true when the session expires, and with false after reauthentication. This layer does not close an
    /// expired connection; its handler does so on the next request other than reauthentication.
    package var onSessionExpiryChange: ((Bool) -> Void)?

    package init(
        _ inner: any Transport, listener: String, settings: SaslListenerSettings, logger: Logger,
        apiVersionsResponder: @escaping ApiVersionsResponder
    ) {
        self.inner = inner
        self.listener = listener
        self.settings = settings
        self.logger = logger
        self.apiVersionsResponder = apiVersionsResponder
        assembler = FrameAssembler(maxLength: settings.maxMessageBytes, buffers: inner.loop.buffers)
    }

    private var isOpen: Bool { if case .open = state { true } else { false } }

    package var loop: any EventLoop { inner.loop }
    package var localAddress: SocketAddress { inner.localAddress }
    package var remoteAddress: SocketAddress { inner.remoteAddress }
    package var unsentBytes: Int { inner.unsentBytes }
    package private(set) var principal = Principal.anonymous
    package var hasDelegationToken: Bool { authenticated?.user.hasDelegationToken ?? false }

    package func start(_ handler: any TransportHandler) {
        self.handler = handler
        timer = loop.schedule(at: loop.now + SaslServerTransport.timeout) { [weak self] in
            self?.timer = nil
            self?.handleTimeout()
        }
        inner.start(self)
    }

    package func send(_ chunks: [Outgoing]) { inner.send(chunks) }
    package func setReading(_ isReading: Bool) { inner.setReading(isReading) }
    package func setDeferred(_ isDeferred: Bool) { inner.setDeferred(isDeferred) }
    package func prioritizeSends() { inner.prioritizeSends() }
    package func closeAfterSending() { inner.closeAfterSending() }
    package func close() { inner.close() }

    // MARK: Events

    package func receiveTarget() -> ReceiveTarget? { isOpen ? handler?.receiveTarget() : nil }

    package func received(_ bytes: ByteSlice, isInTarget: Bool) {
        guard !isOpen else { return handler?.received(bytes, isInTarget: isInTarget) ?? () }
        hasReceived = true
        do {
            try assembler.receive(bytes, isInTarget: false) { frame in
                do throws(SecurityError) {
                    try handle(frame)
                } catch {
                    close("\(error)")
                }
            }
        } catch {
            close("\(error)")
        }
    }

    package func sent() { if isOpen { handler?.sent() } }

    package func closed(_ reason: CloseReason) {
        stopTimer()
        let handler = handler
        self.handler = nil
        onAuthentication = nil
        onSessionExpiryChange = nil
        handler?.closed(reason)
    }

    private func stopTimer() {
        if let timer { loop.cancel(timer) }
        timer = nil
    }

    private func handleTimeout() { if hasReceived { close("authentication timed out") } else { inner.close() } }

    private func close(_ reason: String) {
        logger.warning(
            "connection", message: "a client did not complete authentication",
            fields: [("listener", listener), ("peer", remoteAddress.host), ("reason", reason)], atMostEvery: .seconds(1)
        )
        inner.close()
    }

    // MARK: Initial authentication

    private func handle(_ frame: ByteSlice) throws(SecurityError) {
        messageCount += 1
        guard messageCount <= SaslServerTransport.maxMessages else {
            throw SecurityError("too many messages before authentication")
        }
        switch state {
        case .refused: break
        case .open: throw SecurityError("received a request before the authentication response was sent")
        case .exchange(isBare: true):
            advance(frame.array) { [inner] step in
                guard step.error == nil else { return inner.closeAfterSending() }
                inner.send([.bytes(ByteSlice(framing: step.bytes))])
            }
        case .start, .exchange: try handleRequest(frame)
        }
    }

    private func handleRequest(_ frame: ByteSlice) throws(SecurityError) {
        var reader = ByteReader(frame)
        do throws(DecodeError) {
            let header = try RequestHeader(from: &reader)
            let version = header.requestApiVersion
            switch (header.apiKey, state) {
            case (.apiVersions, .start):
                guard let result = apiVersionsResponder(&reader, header) else {
                    throw reader.failure(.invalidValue("version"), "ApiVersions")
                }
                software = result.software
                inner.send(result.response)
            case (.saslHandshake, .start) where SaslHandshakeRequest.versions.contains(version):
                let request = try SaslHandshakeRequest(checking: &reader, version: version)
                let response = beginExchange(request.mechanism)
                state = exchange == nil ? .refused : .exchange(isBare: version == 0)
                inner.send(response.frame(version: version, correlationId: header.correlationId))
                if exchange == nil { inner.closeAfterSending() }
            case (.saslAuthenticate, .exchange) where SaslAuthenticateRequest.versions.contains(version):
                let request = try SaslAuthenticateRequest(checking: &reader, version: version)
                advance(request.authBytes.array) { [inner] step in
                    inner.send(step.response.frame(version: version, correlationId: header.correlationId))
                    if step.error != nil { inner.closeAfterSending() }
                }
            default:
                let name = header.apiKey.map { "\($0)" } ?? "a request with unknown API key \(header.requestApiKey)"
                return close("received \(name) before authentication; check the client's security.protocol")
            }
        } catch {
            throw SecurityError("malformed request: \(error)")
        }
    }

    // MARK: SASL exchange

    /// Starts an exchange with the mechanism `name`. Leaves `exchange` nil if that mechanism is not offered.
    func beginExchange(_ name: String) -> SaslHandshakeResponse {
        let mechanism = SaslMechanism(name).flatMap { settings.mechanisms.contains($0) ? $0 : nil }
        exchange = mechanism.map { Exchange(server: SaslServer($0, users: settings.users), mechanism: $0) }
        if mechanism == nil { onAuthentication?(nil, false) }
        return SaslHandshakeResponse {
            $0.errorCode = mechanism == nil ? .unsupportedSaslMechanism : .none
            $0.mechanisms = settings.mechanisms.map(\.name)
        }
    }

    /// Passes a client message to the mechanism. `completion` must send the response, and close the connection if it
    /// contains an error.
    func advance(_ message: [UInt8], completion: @escaping (SaslStep) -> Void) {
        guard let exchange else { return }
        guard !exchange.isBusy else {
            return close("received a SASL message while the previous one was still being processed")
        }
        self.exchange?.isBusy = true
        do throws(SecurityError) {
            var server = exchange.server
            let reply = try server.respond(to: message)
            self.exchange?.server = server
            switch reply {
            case .needsKeyRefresh(let keys, let keyId):
                return keys.fetch(for: keyId, on: loop) { [weak self] in
                    self?.exchange?.isBusy = false
                    self?.advance(message, completion: completion)
                }
            case .rejected(let bytes, let reason):
                reportFailure(reason, mechanism: exchange.mechanism)
                completion(SaslStep(bytes: bytes))
            case .challenge(let bytes): completion(SaslStep(bytes: bytes))
            case .done(let bytes, let user):
                let lifetime = try accept(user, mechanism: exchange.mechanism)
                completion(SaslStep(bytes: bytes, lifetime: lifetime))
            }
            self.exchange?.isBusy = false
        } catch {
            reject(error, mechanism: exchange.mechanism, completion: completion)
        }
    }

    /// Marks the client as authenticated as `user`. Returns the session lifetime, or zero for unlimited.
    private func accept(_ user: SaslUser, mechanism: SaslMechanism) throws(SecurityError) -> Duration {
        if let authenticated, !authenticated.user.name.utf8.elementsEqual(user.name.utf8) {
            throw SecurityError(
                "the user cannot change from \(authenticated.user.name) to \(user.name) during reauthentication")
        }
        let isFirst = authenticated == nil
        principal = try Principal(checked: user.name)
        authenticated = (user, mechanism)
        exchange = nil
        state = .open
        stopTimer()
        onAuthentication?(mechanism, true)
        logger.debug(
            "connection", message: isFirst ? "authenticated" : "reauthenticated",
            fields: [
                ("peer", "\(remoteAddress)"), ("listener", listener), ("principal", "\(principal)"),
                ("mechanism", mechanism.name),
            ])
        let remaining = user.expiresAt.map { end in
            Duration.milliseconds(max(0, end.milliseconds - settings.users.now().milliseconds))
        }
        if !isFirst { onSessionExpiryChange?(false) }
        lifetime = [remaining, settings.maxSessionLifetime[mechanism]].compactMap(\.self).min()
        guard let lifetime else { return .zero }
        timer = loop.schedule(at: loop.now + lifetime) { [weak self] in
            self?.timer = nil
            self?.onSessionExpiryChange?(true)
        }
        return lifetime
    }

    private func reportFailure(_ reason: SecurityError, mechanism: SaslMechanism) {
        exchange?.isLogged = true
        onAuthentication?(mechanism, false)
        logger.warning(
            "connection", message: "authentication failed",
            fields: [
                ("listener", listener), ("peer", remoteAddress.host), ("mechanism", mechanism.name),
                ("reason", "\(reason)"),
            ], atMostEvery: logger.isDebugging("connection") ? nil : .seconds(1))
    }

    /// Ends the exchange and completes after `rejectionDelay`. The client gets a generic error; `reason` is only
    /// logged.
    func reject(_ reason: SecurityError, mechanism: SaslMechanism, completion: @escaping (SaslStep) -> Void) {
        if exchange?.isLogged != true { reportFailure(reason, mechanism: mechanism) }
        exchange = nil
        if !isOpen { state = .refused }
        _ = loop.schedule(at: loop.now + settings.rejectionDelay) {
            completion(
                SaslStep(error: "Authentication failed: invalid credentials with SASL mechanism \(mechanism.name)"))
        }
    }
}
