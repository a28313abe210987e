// Flow control for the sends of a JMS connection. A send waits here while the broker is low on memory or disk space, or
// while one of its temporary queues is full. The client gets no response or `ProducerAck` meanwhile, but the connection is
// still read: applications share it among sessions, and its acknowledgements may be what frees the space.
//
// The sends of one session to one destination stay in order, also across a reconnect to this broker. The application takes asynchronous sends for done, so they
// outlive the connection, and a graceful stop stores them at once.
//
// Owner: the connection's event loop.

import Basics
import Environment
import MetadataService
import OpenWire
import QueueEngine

final class HeldSends {
    /// How the client learns of a send's outcome, which also decides what limits the number of its sends.
    enum Kind {
        case awaited
        /// Asynchronous, within the producer's window.
        case windowed
        case unbounded
    }

    struct Send {
        let publishes: [JmsPublish]
        let kind: Kind
        let start: () -> Void
        /// Set once the send must proceed without its connection.
        fileprivate(set) var routed: [RoutedRun]?

        fileprivate var memoryBytes: Int { publishes.reduce(0) { $0 + $1.message.memoryBytes } }
    }

    struct Line: Hashable, Sendable {
        let session: Int64
        let destination: JmsDestination
    }

    /// The limit on a connection's held sends that neither a response nor a window bounds.
    static let maxUnboundedBytes = 8 << 20
    /// A queue reports that it is full only after a delay, so each line proceeds in steps.
    private static let bytesPerStep = 1 << 20
    private static let pollInterval = Duration.milliseconds(20)
    /// Shorter than a graceful stop's wait, so that the client is still connected to hear of a failure.
    private static let stopPatience = Duration.seconds(8)

    private unowned let connection: JmsConnection
    private let engine: LoopEngine
    private let server: JmsServer
    private var sends: [Line: Deque<Send>] = [:]
    /// The keys of `sends`, oldest first.
    private var lines: [Line] = []
    private var unboundedBytes = 0
    /// The sends that proceed without their connection, and are not stored yet.
    private var detachedCount = 0
    private var isStopping = false
    /// The client's name for its connection, and whether it has had one before. Nil until the first send.
    private var client: (name: String, isReconnect: Bool)?
    private var isPolling = false
    private var hasConnection = true
    private var onEmpty: (() -> Void)?

    init(_ connection: JmsConnection) {
        self.connection = connection
        engine = connection.engine
        server = connection.server
    }

    /// Starts the send now or later. Throws if it would have to wait, and there is no memory for that.
    func submit(_ send: Send, in line: Line) throws(JavaException) {
        client = client ?? (connection.info.connection.name, connection.info.isReconnect)
        guard !sends.isEmpty && sends[line] != nil || mustWait(send, in: line) else { return send.start() }
        guard hasMemory(for: send.kind) else { throw refuse(send, to: line.destination) }
        if sends[line] == nil { lines.append(line) }
        sends[line, default: []].append(send)
        account(for: send, count: 1)
        if engine.alarms.current != nil { engine.alarms.logAlarm() }
        schedulePoll()
    }

    /// Unbounded sends leave half of the broker's share to the senders that can wait.
    private func hasMemory(for kind: Kind) -> Bool {
        let memory = server.heldSendMemory
        guard kind == .unbounded else { return !memory.isExceeded }
        return !memory.isExceeded && memory.used < memory.max / 2 && unboundedBytes < HeldSends.maxUnboundedBytes
    }

    private func refuse(_ send: Send, to destination: JmsDestination) -> JavaException {
        let remedy =
            send.kind == .unbounded
            ? "set jms.producerWindowSize in the client, so that the sender waits"
            : "raise martlet.amqp.queues.max.bytes"
        let cause = "too many sends are waiting for a slow subscriber or for disk space; \(remedy)"
        engine.logger.warning(
            "connection", message: "refused a JMS send: \(cause)", fields: [("destination", destination.url)],
            atMostEvery: .seconds(10))
        return .resourceLimit("the message for \(destination.url) was not stored: \(cause)")
    }

    private func key(of line: Line) -> DetachedSends.Key { .init(connection: client?.name ?? "", line: line) }

    private func mustWait(_ send: Send, in line: Line) -> Bool {
        if client?.isReconnect == true || send.routed != nil,
            server.detachedSends.hasEarlierSends(key(of: line), than: ObjectIdentifier(self))
        {
            return true
        }
        if send.routed != nil, engine.node.isStopping { return false }
        guard engine.alarms.current == nil else { return true }
        guard !engine.shared.blockingQueues.isEmpty else { return false }
        return (send.routed ?? route(send)).contains { $0.route.queues.contains(where: engine.blocksPublishers) }
    }

    /// Omits the messages that cannot be routed, which the channel reports.
    private func route(_ send: Send) -> [RoutedRun] { send.publishes.compactMap { try? connection.route($0) } }

    private func account(for send: Send, count: Int) {
        server.heldSendMemory.add(count * send.memoryBytes)
        if send.kind == .unbounded { unboundedBytes += count * send.memoryBytes }
        guard send.kind != .awaited else { return }
        if count > 0 { engine.acceptedWrites.add() } else { engine.acceptedWrites.remove() }
    }

    private func schedulePoll() {
        if hasConnection { connection.queues.session.isHoldingSends = !lines.isEmpty }
        guard !lines.isEmpty else { return onEmpty.take()?() ?? () }
        guard !isPolling else { return }
        isPolling = true
        engine.after(HeldSends.pollInterval) { [self] in
            isPolling = false
            if engine.node.isStopping { prepareStop() }
            for line in lines { advance(line) }
            lines.removeAll { sends[$0] == nil }
            schedulePoll()
        }
    }

    private func advance(_ line: Line) {
        var byteCount = 0
        while byteCount < HeldSends.bytesPerStep, let send = sends[line]?.first, !mustWait(send, in: line) {
            sends[line]?.removeFirst()
            if sends[line]?.isEmpty == true { sends[line] = nil }
            byteCount += send.memoryBytes
            guard let routed = send.routed else {
                account(for: send, count: -1)
                send.start()
                continue
            }
            gather(routed) { [engine] each, done in
                engine.publish(each, completion: done)
            } completion: { [self] (outcomes: [PublishOutcome]) in
                account(for: send, count: -1)
                detachedCount -= 1
                server.detachedSends.removeOldest(key(of: line))
                guard outcomes.contains(where: { $0 != .stored }) else { return }
                engine.logger.warning(
                    "connection", message: "a queue has not stored an asynchronous send of a closed JMS connection",
                    fields: [("destination", line.destination.url)], atMostEvery: .seconds(10))
            }
        }
    }

    // MARK: Closing

    /// Calls back once all sends have started, so that an application with short connections is slowed down too.
    func whenEmpty(_ completion: @escaping () -> Void) {
        onEmpty = completion
        schedulePoll()
    }

    func close() {
        detachSends()
        hasConnection = false
        onEmpty = nil
    }

    private func prepareStop() {
        detachSends()
        guard !isStopping else { return }
        isStopping = true
        engine.after(HeldSends.stopPatience) { [self] in
            guard detachedCount > 0 else { return }
            let cause = "the broker is stopping, and a queue is unavailable or out of disk space"
            engine.logger.error(
                "connection", message: "cannot store asynchronous JMS sends: \(cause)",
                fields: [("count", "\(detachedCount)")])
            guard hasConnection else { return }
            connection.report(.resourceLimit("\(detachedCount) asynchronous sends were not stored: \(cause)"))
        }
    }

    /// Drops the awaited sends, which the client repeats if it needs them, and routes the others.
    private func detachSends() {
        for line in lines {
            var kept: Deque<Send> = []
            for var send in sends[line] ?? [] {
                guard send.kind != .awaited else {
                    account(for: send, count: -1)
                    continue
                }
                if send.routed == nil {
                    send.routed = route(send)
                    detachedCount += 1
                    server.detachedSends.add(key(of: line), owner: ObjectIdentifier(self))
                }
                kept.append(send)
            }
            sends[line] = kept.isEmpty ? nil : kept
        }
        lines.removeAll { sends[$0] == nil }
    }
}
