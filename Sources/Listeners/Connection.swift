// A client's connection, whatever it speaks: when it reads, for how long it is throttled, how much of the loop's memory its messages have,
// and how it ends. Its `Session` gets the bytes, and knows the protocol.
//
// The bytes of a message count from its first part on, and the connection closes when a message arrives too slowly.
//
// Owner: the loop of its transport.

package import Basics
import Bytes
package import Environment

/// The protocol of a connection. It gets the events of the transport, and tells the connection of them.
package protocol Session: TransportHandler {
    /// What the session reads and writes: the transport of its connection, or one on top of that.
    var transport: any Transport { get }
    /// Who the client is.
    var principal: Principal { get }
    /// What the client has said of itself; nil if nothing.
    var software: ClientSoftware? { get }
    /// What has held the connection up may be over. The session goes on with what waits, and calls `adjustReading`.
    func resume()
    /// The connection reads nothing more. The session finishes what it has, and closes it.
    func drain()
    /// The connection has ended. The session gives back the bytes that it holds.
    func end()
}

package final class Connection {
    /// Unsent bytes at which a session should make no more: more than a response of 1 MiB, the size that consumers request by default.
    package static var unsentMax: Int { (1 << 20) + (64 << 10) }
    /// Longer messages are read only while the loop has room for them.
    private static let smallMax = 64 << 10
    /// Bytes that are read at once while the loop has no room: enough for most messages, and little of one that has to wait.
    private static let firstPartMax = 4 << 10
    /// A message has this time to arrive, and one second more for each `slowestBytesPerSecond` of its length.
    private static let arrivalTime = Duration.seconds(30)
    private static let slowestBytesPerSecond = 128 << 10

    enum State {
        case reading
        /// Reads nothing until the session can go on, or until the loop has room.
        case paused
        /// Reads nothing, and the session begins nothing, until a timer fires: the client is throttled (KIP-219).
        case muted
        /// Reads nothing any more.
        case draining
        case closed
    }

    package var isReading: Bool { state == .reading }
    package var isMuted: Bool { state == .muted }
    package var isDraining: Bool { state == .draining }
    package var isClosed: Bool { state == .closed }

    /// A message whose first part has arrived.
    private enum Partial {
        case none
        /// The loop has no room for a message of `byteCount` bytes, so the rest is not read yet.
        case awaitingRoom(byteCount: Int)
        /// The loop counts `byteCount` bytes for the message, which must be complete at the deadline.
        case arriving(byteCount: Int, deadline: Instant)
    }

    package private(set) var transport: any Transport
    package let listener: Entrance
    /// Differs from those of all other connections since the start of the node, and rises within a loop.
    package let number: UInt64
    package let owner: LoopConnections
    package private(set) var memory: RequestMemory
    private(set) var state = State.reading
    /// Nil before `start`, and after the end.
    private(set) var session: (any Session)?
    let openedAt: Instant
    private(set) var traffic: ConnectionTraffic
    private var partial = Partial.none
    /// Set in the state `muted`.
    private(set) var mute: (timer: TimerToken, end: Instant)?
    /// The loop will call `roomReturned` when it has room.
    private var isAwaitingRoom = false

    init(_ transport: any Transport, _ listener: Entrance, _ owner: LoopConnections, number: UInt64) {
        (self.transport, self.listener, self.owner, self.number) = (transport, listener, owner, number)
        memory = owner.clientMemory
        openedAt = owner.loop.now
        traffic = ConnectionTraffic(openedAt: openedAt)
    }

    func start(_ session: any Session) {
        (self.session, transport) = (session, session.transport)
        transport.start(session)
    }

    // MARK: Bytes

    package var isFromBroker: Bool { memory === owner.brokerMemory }

    /// Moves the connection to the brokers' budget. Call it before its first message is complete, and `expect` that message again.
    package func markAsFromBroker() {
        let counted = countedPartialBytes
        partial = .none
        isAwaitingRoom = false
        exchange(&memory, with: owner.brokerMemory).release(counted)
    }

    /// Memory for the next bytes while the loop has no room for long messages.
    package func smallReceiveTarget() -> ReceiveTarget {
        ReceiveTarget(owner.loop.buffers.allocate(capacity: Connection.firstPartMax), offset: 0, capacity: Connection.firstPartMax)
    }

    package func countReceived(_ count: Int, at now: Instant) { traffic.received(count, at: now) }

    /// Counts bytes that the transport gets.
    package func countSent(_ count: Int, at now: Instant) { traffic.sent(count, at: now) }

    /// The peer has taken bytes.
    package func countProgress(at now: Instant) { traffic.advance(to: now) }

    /// The first part of a message of `byteCount` bytes has arrived. Returns false if the connection knows that.
    package func expect(_ byteCount: Int) -> Bool {
        if case .arriving = partial { return false }
        partial = .awaitingRoom(byteCount: byteCount)
        admitPartial()
        return true
    }

    /// A message has arrived whole. The loop counts its bytes until the session calls `memory.release`.
    package func hold(_ byteCount: Int) {
        memory.heldBytes += byteCount - countedPartialBytes
        partial = .none
    }

    /// Counts the message that has arrived in part, if it is small or if the loop has room.
    package func admitPartial() {
        guard case .awaitingRoom(let byteCount) = partial, state != .closed, state != .draining else { return }
        guard byteCount <= Connection.smallMax || memory.admits(byteCount) else { return }
        memory.heldBytes += byteCount
        partial = .arriving(byteCount: byteCount, deadline: arrivalDeadline(byteCount))
    }

    private var countedPartialBytes: Int { if case .arriving(let byteCount, _) = partial { byteCount } else { 0 } }

    private func arrivalDeadline(_ byteCount: Int) -> Instant {
        owner.loop.now + Connection.arrivalTime + .seconds(Int64(byteCount / Connection.slowestBytesPerSecond))
    }

    /// Whether the peer has missed the deadline of a message.
    var isTooSlow: Bool {
        guard state == .reading, case .arriving(_, let deadline) = partial else { return false }
        return owner.loop.now > deadline
    }

    // MARK: Back-pressure

    /// Reads if the session `canTakeMore` and the loop has room, and pauses else. Without room the connection may finish a message that
    /// has begun to arrive, and may read a small one if its session `isIdle`.
    package func adjustReading(canTakeMore: Bool, isIdle: Bool) {
        guard state == .reading || state == .paused else { return }
        let lacksRoom =
            switch partial {
            case .arriving: false
            case .awaitingRoom: true
            case .none: !isIdle && !memory.hasRoom
            }
        if lacksRoom, !isAwaitingRoom {
            isAwaitingRoom = true
            memory.awaitRoom(self)
        }
        let mayRead = canTakeMore && !lacksRoom
        guard mayRead != (state == .reading) else { return }
        state = mayRead ? .reading : .paused
        // The pause does not count against the time that the message has to arrive.
        if mayRead, case .arriving(let byteCount, _) = partial {
            partial = .arriving(byteCount: byteCount, deadline: arrivalDeadline(byteCount))
        }
        transport.setReading(mayRead)
    }

    /// The loop has room again. Any other message may have taken it before this call.
    func roomReturned() {
        isAwaitingRoom = false
        session?.resume()
    }

    /// Reads nothing for `delay`, or for longer if it is muted for longer already.
    package func mute(for delay: Duration) {
        let end = owner.loop.now + delay
        guard state != .draining, state != .closed, mute.map({ $0.end < end }) ?? true else { return }
        stopReading(.muted)
        let timer = owner.loop.schedule(at: end) { [weak self] in
            guard let self, state == .muted else { return }
            (state, mute) = (.paused, nil)
            session?.resume()
        }
        mute = (timer, end)
    }

    private func stopReading(_ next: State) {
        if state == .reading, next != .closed { transport.setReading(false) }
        if let mute { owner.loop.cancel(mute.timer) }
        (state, mute) = (next, nil)
    }

    // MARK: End

    /// Reads nothing more, and has the session finish what has arrived.
    package func drain() {
        guard state != .draining, state != .closed else { return }
        stopReading(.draining)
        session?.drain()
    }

    /// Logs why, and closes the connection at once.
    package func close(_ reason: String) {
        guard state != .closed else { return }
        owner.logger.info("connection", "closed", [("peer", "\(transport.remoteAddress)"), ("reason", reason)])
        end()
        transport.close()
    }

    /// The transport has closed, or is about to.
    package func end() {
        guard state != .closed else { return }
        stopReading(.closed)
        let (ended, counted) = (session, countedPartialBytes)
        (session, partial) = (nil, .none)
        owner.removed(self)
        memory.release(counted)
        ended?.end()
    }
}
