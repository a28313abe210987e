// Two ends of a connection in one thread, and the loop that both run in.

import Basics
import Bytes
import Environment

/// Runs what is posted when the test says so. Its time stands still between two turns.
///
/// Proof of `@unchecked Sendable`: a test uses its loop only on its own thread.
final class StillLoop: EventLoop, @unchecked Sendable {
    let index = 0
    private(set) var now = Instant(nanoseconds: 0)
    let buffers = BufferPool(maxIdleBytes: 1 << 20)
    private var waiting: [() -> Void] = []
    private var timers: [(instant: Instant, action: () -> Void)] = []

    var isInside: Bool { true }
    func assertInside() {}
    func post(_ message: @escaping @Sendable () -> Void) { waiting.append(message) }
    func post(within delay: Duration, _ message: @escaping @Sendable () -> Void) { waiting.append(message) }
    func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken {
        timers.append((instant, action))
        return TimerToken(rawValue: 0)
    }
    func cancel(_ token: TimerToken) {}
    func runNext(_ action: @escaping () -> Void) { waiting.append(action) }

    func run() {
        while !waiting.isEmpty { waiting.removeFirst()() }
    }

    /// The next turn, `time` later.
    func turn(after time: Duration = .microseconds(1)) {
        now = now + time
        let due = timers.filter { $0.instant <= now }
        timers.removeAll { $0.instant <= now }
        for timer in due { timer.action() }
        run()
    }
}

/// One end. Bytes that it does not read wait at the other one, as in the buffers of a kernel.
final class Wire: Transport {
    let loop: any EventLoop
    let localAddress = SocketAddress(host: "127.0.0.1", port: 1)
    let remoteAddress = SocketAddress(host: "127.0.0.1", port: 2)
    private weak var other: Wire?
    private var handler: (any TransportHandler)?
    private var waiting: [ByteSlice] = []
    private(set) var isReading = true
    private(set) var isClosed = false
    /// The other end takes nothing, so that all that is sent stays here.
    var isStuck = false
    private(set) var unsentCount = 0
    private(set) var receivedCount = 0

    private init(_ loop: any EventLoop) { self.loop = loop }

    /// The second end runs in `other`, if that is given.
    static func pair(_ loop: any EventLoop, _ other: (any EventLoop)? = nil) -> (Wire, Wire) {
        let one = Wire(loop)
        let two = Wire(other ?? loop)
        (one.other, two.other) = (two, one)
        return (one, two)
    }

    func start(_ handler: any TransportHandler) {
        self.handler = handler
        deliver()
    }

    func send(_ pieces: [Outgoing]) {
        for case .bytes(let bytes) in pieces {
            if isStuck {
                unsentCount += bytes.count
            } else {
                other?.waiting.append(bytes)
            }
        }
        other?.deliver()
    }

    private func deliver() {
        while isReading, !isClosed, let handler, !waiting.isEmpty {
            let next = waiting.removeFirst()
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
        if !isStuck { close() }
    }

    func close() {
        guard !isClosed else { return }
        isClosed = true
        handler?.closed(.closedHere)
        handler = nil
    }

    /// Closes both ends, as a client does that goes away.
    func hangUp() {
        close()
        guard let other, !other.isClosed else { return }
        other.isClosed = true
        other.handler?.closed(.endOfStream)
        other.handler = nil
    }
}

/// Keeps what it hears.
final class Listener: TransportHandler {
    private(set) var received: [UInt8] = []
    private(set) var reason: CloseReason?

    func receiveTarget() -> ReceiveTarget? { nil }
    func received(_ bytes: ByteSlice, isInTarget: Bool) { received += bytes.array }
    func sent() {}
    func closed(_ reason: CloseReason) { self.reason = reason }
}
