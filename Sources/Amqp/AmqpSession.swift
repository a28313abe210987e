// AMQP 0-9-1 on a connection: frames, the handshake and heartbeats. Whole commands go to `AmqpHost`, which says what to send.
//
// The connection reads nothing while too many of its commands are not handled, or while the host has no memory for its messages.
//
// Owner: the loop of its connection.

import Basics
import Bytes
import Configuration
import Environment
import Listeners
import Log
import Metadata

final class AmqpSession: Session {
    private static let handshakeTimeout = Duration.seconds(10)
    /// Time for the client to agree that the connection is closed, and to read what is left.
    private static let closeTimeout = Duration.seconds(3)
    /// Bytes of commands that are not handled. One queue needs a batch in flight and the next one; several ones need more to fill theirs.
    private static let unhandledMax = (usual: 448 << 10, spread: 1 << 20)
    /// The host learns of sent bytes in steps of this size.
    private static let sentStep = 64 << 10

    private enum State {
        /// Has these bytes of the protocol header.
        case beginning([UInt8])
        case handshake
        case open
        /// The broker has sent connection.close, and drops all but the response.
        case closing
        /// Drops all bytes.
        case over
    }

    private let connection: Connection
    private let server: AmqpServer
    let transport: any Transport
    private var state = State.beginning([])
    private var handshake: Handshake
    private var frames = FrameReader(frameMax: Handshake.frameMin)
    private var assembler = CommandAssembler()
    /// Bytes of commands that the host has and has not handled. The loop counts them.
    private var unhandledCount = 0
    /// Bytes of incomplete commands that the connection knows of.
    private var expectedCount = 0
    /// Bytes from the host that it has not been told are sent.
    private var unreportedCount = 0
    private var isBlocked = false
    private var isSpread = false
    /// For the end of the handshake, the next heartbeat, or the end of the connection.
    private var timer: TimerToken?
    private var hasSent = false
    /// Halves of the heartbeat interval in which nothing was received.
    private var silentCount = 0

    init(_ connection: Connection, _ server: AmqpServer) {
        (self.connection, self.server, transport) = (connection, server, connection.transport)
        let source = AuditSource(host: connection.transport.remoteAddress.host, listener: connection.listener.name)
        handshake = Handshake(Accounts(server.replicas), auditLog: server.node.audit, source: source)
        setTimer(AmqpSession.handshakeTimeout) { $0.connection.close("its AMQP handshake took too long") }
    }

    var principal: Principal { handshake.terms.user.isEmpty ? .anonymous : Principal(user: handshake.terms.user.description) }
    var software: ClientSoftware? { handshake.software }
    private var loop: any EventLoop { connection.owner.loop }

    // MARK: Receiving

    func receiveTarget() -> ReceiveTarget? {
        connection.memory.hasRoom || expectedCount > 0 ? nil : connection.smallReceiveTarget()
    }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        connection.countReceived(bytes.count, at: loop.now)
        silentCount = 0
        var rest = bytes
        readProtocolHeader(&rest)
        readFrames(&rest)
        // The client's response to an error lies behind whatever it was sending.
        if case .closing = state { readFrames(&rest) }
    }

    private func readFrames(_ rest: inout ByteSlice) {
        var commands: [Command] = []
        do throws(AmqpError) {
            while readsFrames, let frame = try frames.next(from: &rest) {
                if let command = try handle(frame) { commands.append(command) }
            }
            pass(commands)
        } catch {
            pass(commands)
            // Where the next frame begins is not known any more.
            fail(error, awaitsResponse: error.code != .frameError)
        }
    }

    private var readsFrames: Bool {
        switch state {
        case .handshake, .open, .closing: true
        case .beginning, .over: false
        }
    }

    private func readProtocolHeader(_ bytes: inout ByteSlice) {
        guard case .beginning(let first) = state else { return }
        let header = first + bytes.prefix(Frame.protocolHeader.count - first.count).array
        bytes = bytes.dropFirst(header.count - first.count)
        guard header.count == Frame.protocolHeader.count else { return state = .beginning(header) }
        guard header == Frame.protocolHeader.array else {
            log("a client of the AMQP listener speaks another protocol; expected AMQP 0-9-1 without TLS")
            send([.bytes(Frame.protocolHeader)])
            return closeAfterSending()
        }
        state = .handshake
        send([.bytes(Handshake.start(cluster: server.node.identity.clusterId, hasCertificate: transport.principal != .anonymous))])
    }

    /// Returns a command for the host.
    private func handle(_ frame: Frame) throws(AmqpError) -> Command? {
        if case .closing = state {
            guard frame.kind == .method, frame.channel == 0, let method = try? ClientMethod(frame.payload) else { return nil }
            if case .close = method.kind { send([.bytes(Frame.method(method.responseId, on: 0))]) }
            if method.id == MethodId(10, 50) || method.id == MethodId(10, 51) { closeAfterSending() }
            return nil
        }
        guard handshake.isComplete || frame.channel == 0 && frame.kind != .contentHeader else {
            throw AmqpError(.unexpectedFrame, "a frame for a channel before the connection is open")
        }
        guard let command = try assembler.add(frame) else { return nil }
        guard case .handshake = state else { return command }
        switch try handshake.handle(command) {
        case .send(let response):
            if handshake.isComplete, server.node.sessionEnd <= loop.now {
                throw AmqpError(.connectionForced, "this broker is out of contact with the cluster: connect to another one")
            }
            send([.bytes(response)])
        case .check(let claim): check(claim)
        case .nothing: break
        }
        frames.frameMax = handshake.terms.frameMax
        if handshake.isComplete, case .handshake = state { open() }
        return nil
    }

    private func check(_ claim: Accounts.Claim?) {
        guard let claim else { return refuse("expected the mechanism PLAIN, AMQPLAIN or EXTERNAL, with a response of its form") }
        let isLocal = HostAddress(transport.remoteAddress.host)?.isLoopback ?? false
        switch Accounts(server.replicas).check(claim, principal: transport.principal, isLocal: isLocal) {
        case .accepted(let user): send([.bytes(handshake.logIn(user))])
        case .refused(let reason): refuse(reason)
        case .slow(let user, let isRight):
            let session = Confined(self, to: loop)
            server.node.environment.pool.run {
                let isAccepted = isRight()
                session.confinement.post {
                    guard case .handshake = session.value.state else { return }
                    guard isAccepted else { return session.value.refuse(Accounts.wrongPassword) }
                    session.value.send([.bytes(session.value.handshake.logIn(user))])
                }
            }
        }
    }

    /// The delay slows down who guesses passwords.
    private func refuse(_ reason: String) {
        let (error, delay) = (handshake.refuse(reason), server.node.configuration.int("connection.failed.authentication.delay.ms"))
        state = .over
        setTimer(.milliseconds(delay)) { session in
            session.state = .handshake
            session.fail(error)
        }
    }

    private func open() {
        state = .open
        var terms = handshake.terms
        terms.origin = ClientOrigin(
            peer: transport.remoteAddress, own: transport.localAddress, isEncrypted: connection.listener.name != "AMQP",
            mechanism: handshake.mechanism, heartbeatSeconds: Int(handshake.heartbeat.components.seconds),
            properties: handshake.properties,
            time: server.node.wallClock)
        let (id, session) = (connection.number, Confined(self, to: loop))
        server.post { [terms] host in
            host.add(AmqpClient(id: id, terms, host) { output in session.confinement.post { session.value.take(output) } })
        }
        scheduleHeartbeat()
    }

    private func tellHost(_ step: @escaping @Sendable (AmqpClient) -> Void) {
        let id = connection.number
        server.post { $0.client(id).map(step) }
    }

    /// Gives the host the commands that have arrived, and tells the connection of those that have begun to.
    private func pass(_ commands: [Command]) {
        guard !connection.isClosed else { return }
        let byteCount = commands.reduce(0) { $0 + $1.byteCount }
        // A message that is not read for now keeps no room from others.
        let expected = readsFrames && !isBlocked ? max(assembler.awaitedCount, frames.awaitedCount) : 0
        if !commands.isEmpty { tellHost { $0.receive(commands) } }
        if byteCount > 0 || expected != expectedCount {
            (unhandledCount, expectedCount) = (unhandledCount + byteCount, expected)
            connection.hold(byteCount)
            if expected > 0 { _ = connection.expect(expected) }
            connection.memory.release(0)
        }
        resume()
    }

    func resume() {
        connection.admitPartial()
        let limit = isSpread ? AmqpSession.unhandledMax.spread : AmqpSession.unhandledMax.usual
        connection.adjustReading(canTakeMore: unhandledCount < limit && !isBlocked, isIdle: unhandledCount == 0)
    }

    // MARK: Sending

    private func take(_ output: ClientOutput) {
        guard case .open = state else { return }
        (unhandledCount, isBlocked, isSpread) = (unhandledCount - output.handledCount, output.isBlocked, output.isSpread)
        connection.memory.release(output.handledCount)
        unreportedCount += output.pieces.reduce(0) { $0 + $1.count }
        send(output.pieces)
        switch output.end {
        case .closed: closeAfterSending()
        case .failed(let error): fail(error)
        case nil: sent()
        }
        pass([])
    }

    private func send(_ pieces: [Outgoing]) {
        guard !pieces.isEmpty, !connection.isClosed else { return }
        connection.countSent(pieces.reduce(0) { $0 + $1.count }, at: loop.now)
        hasSent = true
        transport.send(pieces)
    }

    func sent() {
        let count = unreportedCount - transport.unsentCount
        guard count >= AmqpSession.sentStep, case .open = state else { return }
        connection.countProgress(at: loop.now)
        unreportedCount -= count
        tellHost { $0.countSent(count) }
    }

    // MARK: Time

    private func setTimer(_ delay: Duration?, _ action: @escaping (AmqpSession) -> Void = { _ in }) {
        if let timer { loop.cancel(timer) }
        guard let delay, !connection.isClosed else { return timer = nil }
        timer = loop.schedule(at: loop.now + delay) { [weak self] in self.map(action) }
    }

    /// Sends a heartbeat in each half of the interval in which nothing else was sent, and ends a connection that was silent for two.
    private func scheduleHeartbeat() {
        hasSent = false
        setTimer(handshake.heartbeat > .zero ? handshake.heartbeat / 2 : nil) { session in
            // What the broker does not read is no silence of the client.
            if session.connection.isReading { session.silentCount += 1 }
            guard session.silentCount <= 4 else { return session.connection.close("the AMQP client has sent no heartbeats") }
            if !session.hasSent, session.transport.unsentCount == 0 { session.send([.bytes(Frame.heartbeat)]) }
            session.scheduleHeartbeat()
        }
    }

    // MARK: End

    private func log(_ text: String, _ pairs: [(String, String)] = []) {
        connection.owner.logger.warning(
            "connection", text, [("peer", "\(transport.remoteAddress)")] + pairs, atMostEvery: .seconds(10))
    }

    private func fail(_ error: AmqpError, awaitsResponse: Bool = true) {
        if case .closing = state { return closeAfterSending() }
        guard readsFrames else { return }
        log("closed an AMQP connection", [("reason", handshake.loginProblem ?? error.text)])
        if handshake.takesErrors { send([.bytes(Frame.close(error, on: 0))]) }
        guard handshake.takesErrors, awaitsResponse, !connection.isClosed else { return closeAfterSending() }
        leaveHost(.closing)
        (isBlocked, assembler) = (false, CommandAssembler())
        connection.memory.release(exchange(&unhandledCount, with: 0))
        pass([])
    }

    private func closeAfterSending() {
        guard !connection.isClosed else { return }
        leaveHost(.over)
        transport.closeAfterSending()
    }

    private func leaveHost(_ next: State) {
        if case .open = state { tellHost { $0.end() } }
        state = next
        setTimer(AmqpSession.closeTimeout) { $0.connection.close("the AMQP client has not finished closing it in time") }
    }

    func drain() {
        if case .open = state {
            send([
                .bytes(Frame.close(AmqpError(.connectionForced, "broker forced connection closure with reason 'shutdown'"), on: 0))
            ])
        }
        closeAfterSending()
    }

    func closed(_ reason: CloseReason) { connection.end() }

    func end() {
        leaveHost(.over)
        connection.memory.release(exchange(&unhandledCount, with: 0))
    }
}
