// An in-memory transport pair and a manually driven event loop for single-threaded TLS tests.

import Basics
import Bytes
import Environment

/// An event loop that runs posted tasks only when the test drives it. Its clock advances only in `advance`.
///
/// Proof of `@unchecked Sendable`: a test uses its loop only on its own thread.
final class ManualTestLoop: EventLoop, @unchecked Sendable {
    let index = 0
    private(set) var now = Instant(nanoseconds: 0)
    let buffers = BufferPool(maxIdleBytes: 1 << 20)
    private var pending: [() -> Void] = []
    private var timers: [(instant: Instant, action: () -> Void)] = []

    var isInside: Bool { true }
    func assertInside() {}
    func post(_ message: @escaping @Sendable () -> Void) { pending.append(message) }
    func post(within delay: Duration, _ message: @escaping @Sendable () -> Void) { pending.append(message) }
    func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken {
        timers.append((instant, action))
        return TimerToken(rawValue: 0)
    }
    func cancel(_ token: TimerToken) {}
    func runNext(_ action: @escaping () -> Void) { pending.append(action) }

    func run() {
        while !pending.isEmpty { pending.removeFirst()() }
    }

    /// Advances the clock by `time`, then runs due timers and posted tasks.
    func advance(after time: Duration = .microseconds(1)) {
        now = now + time
        let due = timers.filter { $0.instant <= now }
        timers.removeAll { $0.instant <= now }
        for timer in due { timer.action() }
        run()
    }
}

/// One end of an in-memory connection. Unread bytes are queued, as in a kernel socket buffer.
final class InMemoryTransport: Transport {
    let loop: any EventLoop
    let localAddress = SocketAddress(host: "127.0.0.1", port: 1)
    let remoteAddress = SocketAddress(host: "127.0.0.1", port: 2)
    private weak var other: InMemoryTransport?
    private var handler: (any TransportHandler)?
    private var pending: [ByteSlice] = []
    private(set) var isReading = true
    private(set) var isClosed = false
    /// Simulates a peer that has stopped reading, so all sent bytes remain unsent.
    var isSendBlocked = false
    private(set) var unsentBytes = 0
    private(set) var receivedCount = 0

    private init(_ loop: any EventLoop) { self.loop = loop }

    /// Returns two connected ends. The second runs on `other` if given.
    static func pair(_ loop: any EventLoop, _ other: (any EventLoop)? = nil) -> (InMemoryTransport, InMemoryTransport) {
        let one = InMemoryTransport(loop)
        let two = InMemoryTransport(other ?? loop)
        (one.other, two.other) = (two, one)
        return (one, two)
    }

    func start(_ handler: any TransportHandler) {
        self.handler = handler
        deliver()
    }

    func send(_ pieces: [Outgoing]) {
        for case .bytes(let bytes) in pieces {
            if isSendBlocked {
                unsentBytes += bytes.count
            } else {
                other?.pending.append(bytes)
            }
        }
        other?.deliver()
    }

    private func deliver() {
        while isReading, !isClosed, let handler, !pending.isEmpty {
            let next = pending.removeFirst()
            receivedCount += next.count
            handler.received(next, isInTarget: false)
        }
    }

    func setReading(_ isReading: Bool) {
        self.isReading = isReading
        deliver()
    }

    func setDeferred(_ isDeferred: Bool) {}

    func closeAfterSending() {
        isReading = false
        if !isSendBlocked { close() }
    }

    func close() {
        guard !isClosed else { return }
        isClosed = true
        handler?.closed(.closedHere)
        handler = nil
    }

    /// Closes both ends, simulating a client disconnect.
    func hangUp() {
        close()
        guard let other, !other.isClosed else { return }
        other.isClosed = true
        other.handler?.closed(.endOfStream)
        other.handler = nil
    }
}

/// A transport handler that records received bytes and the close reason.
final class RecordingTransportHandler: TransportHandler {
    private(set) var received: [UInt8] = []
    private(set) var reason: CloseReason?

    func receiveTarget() -> ReceiveTarget? { nil }
    func received(_ bytes: ByteSlice, isInTarget: Bool) { received += bytes.array }
    func sent() {}
    func closed(_ reason: CloseReason) { self.reason = reason }
}
