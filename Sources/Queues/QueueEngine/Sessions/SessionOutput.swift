// Passes a session's events to its front end, and applies backpressure to the queue leaders. A leader delivers a limited
// number of bytes to each connection, and the connection returns that credit only while the client keeps reading.
//
// Owner: the connection's event loop.

import Basics
import Bytes
import Environment
import MetadataService

final class SessionOutput {
    /// Unsent bytes at which leaders get no more credit.
    private static let creditPauseBytes = 256 << 10
    /// Parked bytes at which leaders get no more credit.
    private static let maxParkedBytes = 16 << 20

    private unowned let client: QueueSession
    private let engine: LoopEngine
    /// Nil unless a flush is scheduled.
    private var pending: SessionStatus?
    /// Bytes for the client that the front end has not reported as sent.
    private var unsentBytes = 0
    /// Bytes of deliveries that channels hold back because their global prefetch limit is reached.
    private var parkedBytes = 0
    /// Delivered bytes not yet credited back to each leader.
    private var pendingCredit: [NodeId: Int] = [:]
    /// The part of `unsentBytes` that counts against the memory budget here, because no leader has counted it.
    private var uncreditedBytes = 0 {
        didSet { engine.node.memory.reserve(uncreditedBytes - oldValue, for: .deliveries) }
    }
    private var isClosed = false

    init(of client: QueueSession) {
        self.client = client
        engine = client.engine
    }

    /// Whether command processing must pause. Deliveries alone rarely reach the limit, so a client that writes before
    /// it reads does not deadlock.
    var isBackedUp: Bool { unsentBytes >= max(40 << 20, 2 * engine.maxMessageBytes + (8 << 20)) }

    // MARK: Events

    func send(_ event: SessionEvent, on channel: UInt16) {
        unsentBytes += client.delegate.enqueue(event, on: channel)
        scheduleFlush()
    }

    /// Accounts for output that the front end has not reported in `SessionDelegate.enqueue`.
    func countUnsent(_ byteCount: Int) { unsentBytes += byteCount }

    func countHandled(_ byteCount: Int) {
        scheduleFlush()
        pending?.handledBytes += byteCount
    }

    /// Returns all credit, and tells the front end why the connection has ended.
    func close(_ reason: SessionStatus.End?) {
        isClosed = true
        uncreditedBytes = 0
        returnCredit(atLeast: 1)
        guard let reason else { return }
        scheduleFlush()
        pending?.end = reason
    }

    func scheduleFlush() {
        guard pending == nil else { return }
        pending = SessionStatus()
        engine.markDirty(client)
    }

    /// Returns the status since the last call.
    func take() -> SessionStatus {
        returnCredit(atLeast: DeliveryCredit.step)
        return pending.take() ?? SessionStatus()
    }

    // MARK: Flow control

    func countSent(_ byteCount: Int) {
        unsentBytes -= byteCount
        if uncreditedBytes > 0 { uncreditedBytes = max(0, min(uncreditedBytes, unsentBytes - DeliveryCredit.step)) }
        returnCredit(atLeast: DeliveryCredit.step)
    }

    /// Records a delivery whose bytes must be credited back to the leader.
    func addPendingCredit(_ memoryBytes: Int, to leader: NodeId) {
        pendingCredit[leader, default: 0] += memoryBytes
        scheduleFlush()
    }

    /// Accounts for a message that is sent without credit: the response to a get, or a return.
    func countUncredited(_ memoryBytes: Int) {
        if memoryBytes > 2 * DeliveryCredit.step, !client.isInternal, !isClosed { uncreditedBytes += memoryBytes }
    }

    func countParked(_ memoryBytes: Int) {
        parkedBytes += memoryBytes
        scheduleFlush()
    }

    /// Returns credit to each leader that is owed at least `minimum` bytes, unless output is backed up.
    private func returnCredit(atLeast minimum: Int) {
        guard
            unsentBytes < SessionOutput.creditPauseBytes && parkedBytes < SessionOutput.maxParkedBytes
                || isClosed,
            pendingCredit.values.contains(where: { $0 >= minimum })
        else { return }
        for (leader, count) in pendingCredit.sorted(by: { $0.key < $1.key }) where count >= minimum {
            pendingCredit[leader] = nil
            engine.peers.send(.credit(client: client.id, byteCount: count), to: leader)
        }
    }
}
