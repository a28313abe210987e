// A TLS connection layered on another transport.
//
// OpenSSL never touches the socket. It reads directly from the underlying transport's receive buffers and writes into
// the buffers that are sent, so an idle connection holds no buffer. File regions are read in chunks, so a connection
// buffers at most `maxUnsentCiphertext` bytes of them. If kernel TLS is available, it takes over sending at the first
// large file region, which enables `sendfile`.
//
// Owner: the transport's event loop.

import Basics
import Bytes
import COpenSsl
import Environment

@safe
final class SecureTransport: Transport, TransportHandler {
    enum Side {
        /// The payload is the host name that the server's certificate must match.
        case client(of: String)
        case server(CertificatePrincipalMapper, HandshakeScheduler)
    }

    private enum State {
        case handshake, open, closed
    }

    /// The component that encrypts outgoing data. `libraryOnly` means OpenSSL, after enabling kernel TLS has failed.
    private enum Sender {
        /// OpenSSL; kernel TLS has not been tried yet.
        case library
        case libraryOnly
        case kernel
    }

    private static let handshakeTimeout: Duration = .seconds(10)
    /// Encryption pauses while the underlying transport has this many unsent bytes.
    private static let maxUnsentCiphertext = 256 << 10
    /// TLS generates replies of its own. A peer that triggers this many bytes of them without reading is disconnected.
    private static let maxUnreadBytes = 1 << 20
    /// The maximum number of bytes encrypted with one key, as in Java. AES-GCM is safe for several times as many.
    private static let maxBytesPerKey = 1 << 37
    /// The maximum plaintext size of a TLS record. Encryption adds at most `recordOverhead`.
    private static let recordSize = 16 << 10
    private static let recordOverhead = 128
    /// The chunk size for encrypting, and for receiving large requests.
    private static let chunkSize = 4 * recordSize
    /// The most that a client may send before the server's first handshake message.
    private static let maxClientHelloBytes = 32 << 10

    private let inner: any Transport
    // Safety: owned exclusively by this object and freed in `deinit`.
    private let session: OpaquePointer
    private let context: TlsContext
    private let side: Side
    private let onFailure: (SocketAddress, NetworkError) -> Void
    private(set) var principal = Principal.anonymous
    private var state = State.handshake
    /// Whether the peer has sent anything. A silent peer is treated as a port probe and is not reported.
    private var hasReceived = false
    /// Received ciphertext that OpenSSL has not consumed.
    private var input = ByteSlice.empty
    /// Whether the last read was large, which suggests that more data follows.
    private var expectsMore = false
    /// When the handshake was queued in `HandshakeScheduler`. Nil if it is not queued.
    private var waitingSince: Instant?
    private var hasStartedHandshake = false
    private var deadline = Instant.distantFuture
    /// The number of bytes encrypted with the current key.
    private var bytesWithCurrentKey = 0
    private var sender = Sender.library
    private var handler: (any TransportHandler)?
    private var timer: TimerToken?
    private var queue: [Outgoing] = []
    private var queuedBytes = 0
    private var isReading = true
    private var isDraining = false
    /// The reason to report if this layer initiated the close.
    private var reason: CloseReason?

    init?(
        _ inner: any Transport, context: TlsContext, side: Side,
        onFailure: @escaping (SocketAddress, NetworkError) -> Void = { _, _ in }
    ) {
        let server: String? = if case .client(let name) = side { name } else { nil }
        let host = context.verifiesHostName ? server : nil
        let isAddress = host.map(TlsContext.isAddress) ?? false
        guard
            let session = unsafe martlet_tls_session_new(context.handle, server == nil ? 1 : 0, host, isAddress ? 1 : 0)
        else {
            return nil
        }
        unsafe self.session = unsafe session
        self.inner = inner
        self.context = context
        self.side = side
        self.onFailure = onFailure
    }

    deinit { unsafe martlet_tls_session_free(session) }

    var loop: any EventLoop { inner.loop }
    var localAddress: SocketAddress { inner.localAddress }
    var remoteAddress: SocketAddress { inner.remoteAddress }
    var unsentBytes: Int { queuedBytes + inner.unsentBytes }

    func start(_ handler: any TransportHandler) {
        self.handler = handler
        setHandshakeDeadline(to: loop.now + SecureTransport.handshakeTimeout)
        inner.start(self)
        // On the client side, this sends the ClientHello.
        advance()
    }

    func send(_ chunks: [Outgoing]) {
        guard state != .closed, !isDraining else { return }
        if sender == .library, state == .open, unsentBytes == 0 { tryEnableKernelTls(for: chunks) }
        guard sender != .kernel else { return sendWithKernelTls(chunks) }
        queue += chunks.filter { $0.count > 0 }
        queuedBytes += chunks.reduce(0) { $0 + $1.count }
        encryptQueue()
    }

    func setReading(_ isReading: Bool) {
        let resumes = isReading && !self.isReading
        self.isReading = isReading
        guard state != .handshake else { return }
        inner.setReading(isReading)
        // Decrypt any input that was buffered while reading was paused.
        if resumes { loop.runNext { [weak self] in self?.decrypt() } }
    }

    func setDeferred(_ isDeferred: Bool) { inner.setDeferred(isDeferred) }
    func prioritizeSends() { inner.prioritizeSends() }

    func closeAfterSending() {
        guard state != .closed, !isDraining else { return }
        isDraining = true
        isReading = false
        guard state == .open else { return inner.closeAfterSending() }
        // Further input would never be decrypted and would only consume memory.
        inner.setReading(false)
        encryptQueue()
    }

    func close() {
        reason = reason ?? .closedHere
        inner.close()
    }

    // MARK: Events

    /// Starts with a small buffer, to avoid reading far into a request that has to wait.
    func receiveTarget() -> ReceiveTarget? {
        let capacity = expectsMore ? SecureTransport.chunkSize : SecureTransport.recordSize
        return ReceiveTarget(loop.buffers.allocate(capacity: capacity), offset: 0, capacity: capacity)
    }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        hasReceived = true
        expectsMore = bytes.count >= SecureTransport.recordSize
        input = input.isEmpty ? bytes : input.joined(bytes)
        if case .server(_, let scheduler) = side, state == .handshake, !hasStartedHandshake {
            guard waitingSince == nil else {
                if input.count > SecureTransport.maxClientHelloBytes {
                    fail("the client sent too much data before the server's handshake response")
                }
                return
            }
            waitingSince = loop.now
            scheduler.run { [weak self] in self?.startQueuedHandshake() ?? false }
        } else {
            advance()
        }
        // Copy a small remainder, so that it does not retain a whole buffer.
        if !input.isEmpty, input.count < input.memory.capacity / 2 { input = input.joined(.empty) }
    }

    /// Starts the queued handshake. Returns false if the connection has closed.
    private func startQueuedHandshake() -> Bool {
        hasStartedHandshake = true
        guard state == .handshake, reason == nil, let waitingSince else { return false }
        self.waitingSince = nil
        // Don't count time in the queue against the handshake timeout.
        setHandshakeDeadline(to: deadline + (loop.now - waitingSince))
        advance()
        return true
    }

    func sent() {
        encryptQueue()
        handler?.sent()
    }

    func closed(_ reason: CloseReason) {
        let closedDuringHandshake = state == .handshake && self.reason == nil && reason != .closedHere
        state = .closed
        stopTimer()
        input = .empty
        queue = []
        queuedBytes = 0
        guard let handler else { return }
        self.handler = nil
        if closedDuringHandshake, hasReceived {
            onFailure(
                remoteAddress, NetworkError(.insecure, operation: "the peer closed the connection during the handshake")
            )
        }
        handler.closed(self.reason ?? reason)
    }

    private func setHandshakeDeadline(to deadline: Instant) {
        stopTimer()
        self.deadline = deadline
        timer = loop.schedule(at: deadline) { [weak self] in
            self?.timer = nil
            if self?.waitingSince == nil { self?.fail("the handshake timed out") }
        }
    }

    private func stopTimer() {
        if let timer { loop.cancel(timer) }
        timer = nil
    }

    /// Continues the handshake, then decrypts any input. The C function returns 1 when the handshake is complete, 0 if
    /// it needs more input, and a negative value on failure.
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
            inner.setReading(isReading)
            encryptQueue()
        }
        decrypt()
    }

    /// Describes a handshake failure. After a hostname mismatch, includes the names in the server's certificate.
    private func handshakeError() -> String {
        let text = TlsContext.lastError()
        guard case .client = side, text.hasSuffix("mismatch"),
            let refused = unsafe TlsCertificate({ unsafe martlet_tls_refused_certificate(session, $0) })
        else { return text }
        let names = refused.readableHostNames
        return text
            + (names.isEmpty
                ? "; the certificate has no host names" : "; the certificate is for \(names.joined(separator: ", "))")
    }

    private func identifyPeer() throws(SecurityError) {
        guard case .server(let mapPrincipal, _) = side,
            let certificate = unsafe TlsCertificate({ unsafe martlet_tls_peer_certificate(session, $0) })
        else { return }
        principal = try mapPrincipal(certificate.subject)
    }

    /// Sends any pending TLS alert, then closes the connection.
    private func fail(_ text: String) {
        guard state != .closed, reason == nil else { return }
        let error = NetworkError(.insecure, operation: text)
        reason = .failed(error)
        if state == .handshake, hasReceived { onFailure(remoteAddress, error) }
        sendEncrypted()
        inner.closeAfterSending()
    }

    // MARK: Receiving

    /// Runs `call` with the pending input available to OpenSSL, and keeps the unconsumed bytes.
    private func withInput<Result>(_ call: () -> Result) -> Result {
        let pending = input
        let (result, rest) = unsafe pending.withUnsafeBytes { bytes in
            unsafe martlet_tls_give(session, bytes.baseAddress, bytes.count)
            let result = call()
            return (result, unsafe martlet_tls_take_back(session))
        }
        input = rest == 0 ? .empty : pending.dropFirst(pending.count - rest)
        return result
    }

    private func decrypt() {
        while state == .open, isReading, reason == nil {
            let handlerTarget = handler?.receiveTarget()
            let memory =
                handlerTarget?.memory
                ?? loop.buffers.allocate(capacity: expectsMore ? SecureTransport.chunkSize : SecureTransport.recordSize)
            let start = handlerTarget?.offset ?? 0
            let capacity = min(handlerTarget?.capacity ?? memory.capacity, SecureTransport.chunkSize)
            var status: Int32 = 0
            // Safety: the range was either supplied by the handler or newly allocated.
            let count = withInput {
                unsafe memory.withMutableBytes(in: start..<start + capacity) {
                    unsafe martlet_tls_read(session, $0.baseAddress, $0.count, &status)
                }
            }
            // Read the error before the handler can clear OpenSSL's error queue.
            let failure = status == MARTLET_TLS_FAILED ? TlsContext.lastError() : nil
            if count > 0 {
                handler?.received(ByteSlice(memory, offset: start, count: count), isInTarget: handlerTarget != nil)
            }
            if let failure { fail(failure) }
            // The handler may have paused reading to finish earlier requests. The next read reports the end of stream
            // again.
            if status == MARTLET_TLS_ENDED, count > 0 { continue }
            if status == MARTLET_TLS_ENDED {
                reason = .endOfStream
                inner.close()
            }
            guard status == MARTLET_TLS_MORE else { break }
        }
        guard state == .open else { return }
        sendEncrypted()
        // With kernel TLS, the unsent bytes are whole application responses rather than OpenSSL output, so the limit
        // does not apply.
        guard sender != .kernel, inner.unsentBytes > SecureTransport.maxUnreadBytes else { return }
        reason = .failed(NetworkError(.insecure, operation: "the peer is not reading TLS responses"))
        inner.close()
    }

    // MARK: Sending

    /// Encrypts queued data while the underlying transport has capacity.
    private func encryptQueue() {
        guard state == .open, reason == nil else { return }
        guard sender != .kernel else { return closeKernelTls() }
        var next = 0
        while next < queue.count, inner.unsentBytes < SecureTransport.maxUnsentCiphertext {
            guard let plaintext = nextPlaintext(&next) else { break }
            guard let encrypted = encrypt(plaintext) else { return fail(TlsContext.lastError()) }
            if !encrypted.isEmpty { inner.send([.bytes(encrypted)]) }
            queuedBytes -= plaintext.count
            bytesWithCurrentKey += plaintext.count
            if bytesWithCurrentKey > SecureTransport.maxBytesPerKey {
                unsafe martlet_tls_renew_key(session)
                bytesWithCurrentKey = 0
            }
            sendEncrypted()
        }
        queue.removeFirst(next)
        if isDraining, queue.isEmpty {
            unsafe martlet_tls_end(session)
            sendEncrypted()
            inner.closeAfterSending()
        }
    }

    /// Returns the ciphertext, or nil on failure. Any overflow is left for `sendEncrypted`.
    private func encrypt(_ plaintext: ByteSlice) -> ByteSlice? {
        let records = plaintext.count / SecureTransport.recordSize + 1
        let capacity = plaintext.count + records * SecureTransport.recordOverhead
        let memory = loop.buffers.allocate(capacity: capacity)
        // Safety: the buffer is newly allocated, and OpenSSL stays within both ranges.
        let count = unsafe memory.withMutableBytes(in: 0..<capacity) { target in
            unsafe plaintext.withUnsafeBytes { source in
                unsafe martlet_tls_write(session, source.baseAddress, source.count, target.baseAddress, target.count)
            }
        }
        return count < 0 ? nil : ByteSlice(memory, offset: 0, count: count)
    }

    /// Takes the next plaintext from the queue, starting at `index` and coalescing small chunks. Returns nil on
    /// failure.
    private func nextPlaintext(_ index: inout Int) -> ByteSlice? {
        // Leave space for record overhead, so that the ciphertext fits in one buffer.
        let whole = take(&index, limit: SecureTransport.chunkSize - 4 * SecureTransport.recordOverhead)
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

    /// Takes up to `limit` bytes from the chunk at `index`, and advances `index` if the chunk is exhausted.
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
                reason = .failed(NetworkError(.shortFile, operation: "read"))
                inner.close()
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

    /// Sends OpenSSL's pending output, such as handshake messages and alerts.
    private func sendEncrypted() {
        let pendingBytes = unsafe Int(martlet_tls_waiting(session))
        guard pendingBytes > 0 else { return }
        let memory = loop.buffers.allocate(capacity: pendingBytes)
        // Safety: the buffer is newly allocated and large enough.
        unsafe memory.withMutableBytes(in: 0..<pendingBytes) { unsafe martlet_tls_drain(session, $0.baseAddress) }
        // With kernel TLS, drop OpenSSL's alerts: the kernel has already used their sequence numbers.
        if sender != .kernel { inner.send([.bytes(ByteSlice(memory, offset: 0, count: pendingBytes))]) }
    }

    // MARK: Kernel TLS

    /// Tries to enable kernel TLS if `chunks` includes a large enough file region. There must be no unsent data.
    private func tryEnableKernelTls(for chunks: [Outgoing]) {
        guard
            chunks.contains(where: {
                if case .file(let region) = $0 { region.count >= SecureTransport.recordSize } else { false }
            }
            ),
            unsafe martlet_tls_waiting(session) == 0
        else { return }
        let isEnabled = inner.descriptor.map { unsafe martlet_tls_hand_over(session, $0) == 1 } ?? false
        sender = isEnabled ? .kernel : .libraryOnly
    }

    /// The kernel is never rekeyed, so the connection closes at the key's byte limit and the client reconnects.
    private func sendWithKernelTls(_ chunks: [Outgoing]) {
        guard reason == nil else { return }
        inner.send(chunks)
        bytesWithCurrentKey += chunks.reduce(0) { $0 + $1.count }
        if bytesWithCurrentKey > SecureTransport.maxBytesPerKey { closeAfterSending() }
    }

    /// If the connection is draining, sends the closing alert and closes it, retrying for up to five seconds while the
    /// socket buffer is full. Until then the kernel may hold part of the last record, which closing would discard.
    private func closeKernelTls(attemptsLeft: Int = 250) {
        guard isDraining, timer == nil, inner.unsentBytes == 0, let socket = inner.descriptor else { return }
        guard martlet_tls_end_in_kernel(socket) == 0, attemptsLeft > 0 else { return inner.closeAfterSending() }
        timer = loop.schedule(at: loop.now + .milliseconds(20)) { [weak self] in
            self?.timer = nil
            self?.closeKernelTls(attemptsLeft: attemptsLeft - 1)
        }
    }
}

extension ByteSlice {
    /// Returns a copy of this slice with `more` appended.
    fileprivate func joined(_ more: ByteSlice) -> ByteSlice {
        let memory = Memory(capacity: count + more.count)
        memory.copy(self, to: 0)
        memory.copy(more, to: count)
        return ByteSlice(memory, offset: 0, count: count + more.count)
    }
}
