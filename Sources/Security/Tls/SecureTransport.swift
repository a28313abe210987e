// One connection with TLS, on top of another connection. Used only inside its event loop.
//
// OpenSSL never sees the socket: it reads what the other connection has received from there, and writes what is for the peer into the block
// that is sent. So an idle connection has no buffer. Ranges of files are read piece by piece, so that a connection holds no more than
// `encryptedMax` bytes of them. Where the kernel can encrypt, it takes over sending with the first long range, which then goes by `sendfile`.

import Basics
import Bytes
import COpenSsl
import Environment

@safe
final class SecureTransport: Transport, TransportHandler {
    enum Side {
        /// Connects to the server that must have a certificate for this name.
        case client(of: String)
        case server(Identification, HandshakeTurns)
    }

    private enum State {
        case handshake, open, closed
    }

    /// Who encrypts.
    private enum Sender {
        /// OpenSSL, until the kernel is asked.
        case library
        case libraryForGood
        case kernel
    }

    /// The time that a peer has for its handshake.
    private static let handshakeTimeout: Duration = .seconds(10)
    /// While the other connection has so many unsent bytes, nothing more is encrypted.
    private static let encryptedMax = 256 << 10
    /// TLS has responses of its own. A peer that asks for so many bytes of them and does not read them is closed.
    private static let unreadMax = 1 << 20
    /// A key encrypts no more than this, as in Java. AES-GCM is safe for some times as much.
    private static let keyMax = 1 << 37
    /// The greatest number of bytes in one record of TLS, and what encryption adds to them at most.
    private static let recordSize = 16 << 10
    private static let recordOverhead = 128
    /// So many bytes are received at once while the peer sends a large request, and encrypted at once.
    private static let partSize = 4 * recordSize
    /// No client sends more before the server has said something.
    private static let greetingMax = 32 << 10

    private let plain: any Transport
    // Safety: freed in `deinit`, and used by this object alone.
    private let session: OpaquePointer
    private let context: TlsContext
    private let side: Side
    private let onFailure: (SocketAddress, NetworkError) -> Void
    private(set) var principal = Principal.anonymous
    private var state = State.handshake
    /// Whether the peer has sent anything. One that has not is no client: something looks whether the port is open.
    private var hasReceived = false
    /// What the peer has sent and OpenSSL has not read.
    private var input = ByteSlice.empty
    /// The last receive was long, so that more is expected.
    private var expectsMore = false
    /// The first bytes of the client wait for their turn since then; nil if they have not come, or had it.
    private var waitingSince: Instant?
    private var hadTurn = false
    private var deadline = Instant.distantFuture
    /// The bytes that the present key has encrypted.
    private var keyCount = 0
    private var sender = Sender.library
    private var handler: (any TransportHandler)?
    private var timer: TimerToken?
    private var queue: [Outgoing] = []
    private var queuedCount = 0
    private var isReading = true
    private var isDraining = false
    /// Why this end has closed the connection, if not by `close`.
    private var reason: CloseReason?

    init?(
        _ plain: any Transport, _ context: TlsContext, side: Side,
        onFailure: @escaping (SocketAddress, NetworkError) -> Void = { _, _ in }
    ) {
        let server: String? = if case .client(let name) = side { name } else { nil }
        let host = context.checksHostName ? server : nil
        let isAddress = host.map { $0.contains(":") || $0.allSatisfy { $0.isNumber || $0 == "." } } ?? false
        guard let session = unsafe martlet_tls_session_new(context.handle, server == nil ? 1 : 0, host, isAddress ? 1 : 0) else {
            return nil
        }
        unsafe self.session = unsafe session
        self.plain = plain
        self.context = context
        self.side = side
        self.onFailure = onFailure
    }

    deinit { unsafe martlet_tls_session_free(session) }

    var loop: any EventLoop { plain.loop }
    var localAddress: SocketAddress { plain.localAddress }
    var remoteAddress: SocketAddress { plain.remoteAddress }
    var unsentCount: Int { queuedCount + plain.unsentCount }

    func start(_ handler: any TransportHandler) {
        self.handler = handler
        limitHandshake(to: loop.now + SecureTransport.handshakeTimeout)
        plain.start(self)
        // A client speaks first.
        advance()
    }

    func send(_ pieces: [Outgoing]) {
        guard state != .closed, !isDraining else { return }
        if sender == .library, state == .open, unsentCount == 0 { handOver(for: pieces) }
        guard sender != .kernel else { return sendByKernel(pieces) }
        queue += pieces.filter { $0.count > 0 }
        queuedCount += pieces.reduce(0) { $0 + $1.count }
        encryptQueue()
    }

    func setReading(_ isReading: Bool) {
        let resumes = isReading && !self.isReading
        self.isReading = isReading
        guard state != .handshake else { return }
        plain.setReading(isReading)
        // Bytes that were received before are decrypted now.
        if resumes { loop.runNext { [weak self] in self?.decrypt() } }
    }

    func setDeferred(_ isDeferred: Bool) { plain.setDeferred(isDeferred) }

    func closeAfterSending() {
        guard state != .closed, !isDraining else { return }
        isDraining = true
        isReading = false
        guard state == .open else { return plain.closeAfterSending() }
        // Nobody decrypts what comes now, so that it would only fill the memory.
        plain.setReading(false)
        encryptQueue()
    }

    func close() {
        reason = reason ?? .closedHere
        plain.close()
    }

    // MARK: Events

    /// Little at first: of a request that has to wait nothing more is received.
    func receiveTarget() -> ReceiveTarget? {
        let capacity = expectsMore ? SecureTransport.partSize : SecureTransport.recordSize
        return ReceiveTarget(loop.buffers.allocate(capacity: capacity), offset: 0, capacity: capacity)
    }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        hasReceived = true
        expectsMore = bytes.count >= SecureTransport.recordSize
        input = input.isEmpty ? bytes : input.joined(bytes)
        if case .server(_, let turns) = side, state == .handshake, !hadTurn {
            guard waitingSince == nil else {
                if input.count > SecureTransport.greetingMax { fail("the client does not wait for an answer") }
                return
            }
            waitingSince = loop.now
            turns.run { [weak self] in self?.takeTurn() ?? false }
        } else {
            advance()
        }
        // The rest must not hold a whole block.
        if !input.isEmpty, input.count < input.memory.capacity / 2 { input = input.joined(.empty) }
    }

    /// Begins the handshake with a client. Returns false if it has gone.
    private func takeTurn() -> Bool {
        hadTurn = true
        guard state == .handshake, reason == nil, let waitingSince else { return false }
        self.waitingSince = nil
        // The client is not to blame for this time.
        limitHandshake(to: deadline + (loop.now - waitingSince))
        advance()
        return true
    }

    func sent() {
        encryptQueue()
        handler?.sent()
    }

    func closed(_ reason: CloseReason) {
        let isEarly = state == .handshake && self.reason == nil && reason != .closedHere
        state = .closed
        stopTimer()
        input = .empty
        (queue, queuedCount) = ([], 0)
        guard let handler else { return }
        self.handler = nil
        if isEarly, hasReceived {
            onFailure(remoteAddress, NetworkError(.insecure, "the peer closed the connection during the handshake"))
        }
        handler.closed(self.reason ?? reason)
    }

    private func limitHandshake(to deadline: Instant) {
        stopTimer()
        self.deadline = deadline
        timer = loop.schedule(at: deadline) { [weak self] in
            self?.timer = nil
            if self?.waitingSince == nil { self?.fail("the handshake took too long") }
        }
    }

    private func stopTimer() {
        if let timer { loop.cancel(timer) }
        timer = nil
    }

    private func advance() {
        if state == .handshake {
            let result = withInput { unsafe martlet_tls_handshake(session) }
            guard result >= 0 else { return fail(handshakeError()) }
            sendEncrypted()
            guard result == 1 else { return }
            do throws(SecurityError) {
                try identifyPeer()
            } catch {
                return fail("\(error)")
            }
            state = .open
            stopTimer()
            plain.setReading(isReading)
            encryptQueue()
        }
        decrypt()
    }

    /// Returns why the handshake has failed. Where a server has another name, its certificate has those by which it can be reached.
    private func handshakeError() -> String {
        let text = TlsContext.lastError()
        guard case .client = side, text.hasSuffix("mismatch"),
            let refused = unsafe TlsCertificate({ unsafe martlet_tls_refused_certificate(session, $0) })
        else { return text }
        let names = refused.readableHostNames
        return text + (names.isEmpty ? "; it has no host names" : "; it is for \(names.joined(separator: ", "))")
    }

    private func identifyPeer() throws(SecurityError) {
        guard case .server(let identify, _) = side,
            let certificate = unsafe TlsCertificate({ unsafe martlet_tls_peer_certificate(session, $0) })
        else { return }
        principal = try identify(certificate.subject)
    }

    /// Closes the connection after the alert for the peer, if there is one.
    private func fail(_ text: String) {
        guard state != .closed, reason == nil else { return }
        let error = NetworkError(.insecure, text)
        reason = .failed(error)
        if state == .handshake, hasReceived { onFailure(remoteAddress, error) }
        sendEncrypted()
        plain.closeAfterSending()
    }

    // MARK: Receiving

    /// Runs `call` with what the peer has sent, and keeps what it does not read.
    private func withInput<Result>(_ call: () -> Result) -> Result {
        let given = input
        let (result, rest) = unsafe given.withUnsafeBytes { bytes in
            unsafe martlet_tls_give(session, bytes.baseAddress, bytes.count)
            let result = call()
            return (result, unsafe martlet_tls_take_back(session))
        }
        input = rest == 0 ? .empty : given.dropFirst(given.count - rest)
        return result
    }

    private func decrypt() {
        while state == .open, isReading, reason == nil {
            let asked = handler?.receiveTarget()
            let memory =
                asked?.memory
                ?? loop.buffers.allocate(capacity: expectsMore ? SecureTransport.partSize : SecureTransport.recordSize)
            let (start, room) = (asked?.offset ?? 0, min(asked?.capacity ?? memory.capacity, SecureTransport.partSize))
            var end: Int32 = 0
            // Safety: the bytes belong to the handler that asked for them, or to the new block.
            let count = withInput {
                unsafe memory.withMutableBytes(in: start..<start + room) {
                    unsafe martlet_tls_read(session, $0.baseAddress, $0.count, &end)
                }
            }
            // Before the handler makes OpenSSL forget it.
            let failure = end == MARTLET_TLS_FAILED ? TlsContext.lastError() : nil
            if count > 0 { handler?.received(ByteSlice(memory, offset: start, count: count), isInTarget: asked != nil) }
            if let failure { fail(failure) }
            // The handler may have stopped reading, to finish the requests that came before. The next read finds the end again.
            if end == MARTLET_TLS_ENDED, count > 0 { continue }
            if end == MARTLET_TLS_ENDED {
                reason = .endOfStream
                plain.close()
            }
            guard end == MARTLET_TLS_MORE else { break }
        }
        guard state == .open else { return }
        sendEncrypted()
        // When the kernel encrypts, the other connection has whole responses, and nothing of OpenSSL.
        guard sender != .kernel, plain.unsentCount > SecureTransport.unreadMax else { return }
        reason = .failed(NetworkError(.insecure, "the peer does not read what it asks for"))
        plain.close()
    }

    // MARK: Sending

    /// Encrypts queued data while the other connection has room.
    private func encryptQueue() {
        guard state == .open, reason == nil else { return }
        guard sender != .kernel else { return endByKernel() }
        var next = 0
        while next < queue.count, plain.unsentCount < SecureTransport.encryptedMax {
            guard let plaintext = nextPart(&next) else { break }
            guard let encrypted = encrypt(plaintext) else { return fail(TlsContext.lastError()) }
            if !encrypted.isEmpty { plain.send([.bytes(encrypted)]) }
            queuedCount -= plaintext.count
            keyCount += plaintext.count
            if keyCount > SecureTransport.keyMax {
                unsafe martlet_tls_renew_key(session)
                keyCount = 0
            }
            sendEncrypted()
        }
        queue.removeFirst(next)
        if isDraining, queue.isEmpty {
            unsafe martlet_tls_end(session)
            sendEncrypted()
            plain.closeAfterSending()
        }
    }

    /// Returns what the peer gets; nil after a failure. The rest, if there is any, is left for `sendEncrypted`.
    private func encrypt(_ plaintext: ByteSlice) -> ByteSlice? {
        let records = plaintext.count / SecureTransport.recordSize + 1
        let room = plaintext.count + records * SecureTransport.recordOverhead
        let memory = loop.buffers.allocate(capacity: room)
        // Safety: the block is new, and OpenSSL keeps to both ranges.
        let count = unsafe memory.withMutableBytes(in: 0..<room) { target in
            unsafe plaintext.withUnsafeBytes { source in
                unsafe martlet_tls_write(session, source.baseAddress, source.count, target.baseAddress, target.count)
            }
        }
        return count < 0 ? nil : ByteSlice(memory, offset: 0, count: count)
    }

    /// Takes the next bytes of the queue, from the piece at `index` on; small pieces together. Nil after a failure.
    private func nextPart(_ index: inout Int) -> ByteSlice? {
        // Encrypted they fit into one block.
        let whole = take(&index, limit: SecureTransport.partSize - 4 * SecureTransport.recordOverhead)
        guard let first = whole, first.count < SecureTransport.recordSize, index < queue.count else { return whole }
        let memory = loop.buffers.allocate(capacity: SecureTransport.recordSize)
        memory.copy(first, to: 0)
        var count = first.count
        while index < queue.count, count < SecureTransport.recordSize {
            guard let more = take(&index, limit: SecureTransport.recordSize - count) else { return nil }
            memory.copy(more, to: count)
            count += more.count
        }
        return ByteSlice(memory, offset: 0, count: count)
    }

    /// Takes up to `limit` bytes of the piece at `index`, and steps to the next one at its end.
    private func take(_ index: inout Int, limit: Int) -> ByteSlice? {
        switch queue[index] {
        case .bytes(let slice):
            if slice.count <= limit { index += 1 } else { queue[index] = .bytes(slice.dropFirst(limit)) }
            return slice.prefix(limit)
        case .file(let region):
            let count = min(region.count, limit)
            guard let file = region.source as? any File, let bytes = try? file.read(at: region.position, count: count),
                bytes.count == count
            else {
                reason = .failed(NetworkError(.shortFile, "read"))
                plain.close()
                return nil
            }
            if region.count == count {
                index += 1
            } else {
                queue[index] = .file(
                    FileRegion(source: region.source, position: region.position + count, count: region.count - count))
            }
            return bytes
        }
    }

    /// Sends what OpenSSL has said by itself.
    private func sendEncrypted() {
        let waiting = unsafe Int(martlet_tls_waiting(session))
        guard waiting > 0 else { return }
        let memory = loop.buffers.allocate(capacity: waiting)
        // Safety: the block is new, and has room for all.
        unsafe memory.withMutableBytes(in: 0..<waiting) { unsafe martlet_tls_drain(session, $0.baseAddress) }
        // Its alerts have numbers that the kernel has used.
        if sender != .kernel { plain.send([.bytes(ByteSlice(memory, offset: 0, count: waiting))]) }
    }

    // MARK: Sending by the kernel

    /// Asks the kernel to encrypt from now on, if `pieces` have a range of a file that is worth it. Nothing may be unsent.
    private func handOver(for pieces: [Outgoing]) {
        guard
            pieces.contains(where: { if case .file(let region) = $0 { region.count >= SecureTransport.recordSize } else { false } }
            ),
            unsafe martlet_tls_waiting(session) == 0
        else { return }
        let isTaken = plain.descriptor.map { unsafe martlet_tls_hand_over(session, $0) == 1 } ?? false
        sender = isTaken ? .kernel : .libraryForGood
    }

    /// The kernel gets no further key. So the connection ends with this one, and the client makes another.
    private func sendByKernel(_ pieces: [Outgoing]) {
        guard reason == nil else { return }
        plain.send(pieces)
        keyCount += pieces.reduce(0) { $0 + $1.count }
        if keyCount > SecureTransport.keyMax { closeAfterSending() }
    }

    /// While the kernel has no room for the last alert, it may hold a part of the last record, which a close would drop.
    private func endByKernel(attemptsLeft: Int = 250) {
        guard isDraining, timer == nil, plain.unsentCount == 0, let socket = plain.descriptor else { return }
        guard martlet_tls_end_in_kernel(socket) == 0, attemptsLeft > 0 else { return plain.closeAfterSending() }
        timer = loop.schedule(at: loop.now + .milliseconds(20)) { [weak self] in
            self?.timer = nil
            self?.endByKernel(attemptsLeft: attemptsLeft - 1)
        }
    }
}

extension ByteSlice {
    /// A copy of these bytes and of `more`.
    fileprivate func joined(_ more: ByteSlice) -> ByteSlice {
        let memory = Memory(capacity: count + more.count)
        memory.copy(self, to: 0)
        memory.copy(more, to: count)
        return ByteSlice(memory, offset: 0, count: count + more.count)
    }
}
