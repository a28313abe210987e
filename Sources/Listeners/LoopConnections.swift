// The connections of one event loop, of all protocols: admits them, shares the loop's memory for messages among them, closes idle ones, and
// drains them when the node stops.
//
// Owner: the loop.

import Basics
import Bytes
import Configuration
package import Environment
import Metadata
package import Monitoring
import Quotas

package final class LoopConnections {
    /// Time that peers have to read the last bytes when the node stops.
    private static let drainTimeout: Duration = .seconds(5)

    package let loop: any EventLoop
    package let logger: Logger
    private let listeners: Listeners
    let clientMemory: RequestMemory
    let brokerMemory: RequestMemory
    private let idleMax: Duration
    private var connections: [ObjectIdentifier: Connection] = [:]
    private var lastIdleCheck: Instant
    private var isDraining = false
    private var onDrained: (() -> Void)?
    /// Open connections by listener.
    package private(set) var counts: [String: Int] = [:]
    package private(set) var acceptedCount = 0
    /// Connections that waited to be read or closed, since they came too fast.
    package private(set) var delayedCount = 0
    /// Connections that were closed at once, by the limit that they exceeded.
    package private(set) var refusedCounts: [String: Int] = [:]

    /// Call it inside `loop`.
    package init(_ loop: any EventLoop, _ listeners: Listeners) {
        let node = listeners.node
        (self.loop, self.listeners, logger, lastIdleCheck) = (loop, listeners, node.logger, loop.now)
        let queued = node.configuration.int("queued.max.request.bytes")
        let share = (queued > 0 ? queued : node.environment.memoryBytes / 4) / node.environment.loops.count
        clientMemory = RequestMemory(for: .clients, bytesMax: share, listeners)
        brokerMemory = RequestMemory(for: .brokers, bytesMax: share / 4, listeners)
        let idle = node.configuration.int("connections.max.idle.ms")
        idleMax = idle < 0 ? .seconds(Int64.max / 2_000_000_000) : .milliseconds(idle)
        listeners.loops.set(self, in: loop)
    }

    /// Connections in the order in which they were accepted.
    private var inOrder: [Connection] { connections.values.sorted { $0.number < $1.number } }

    /// The sessions of all connections, unsorted.
    package var sessions: [any Session] { connections.values.compactMap(\.session) }

    /// The connections as people see them.
    package var descriptions: [OpenConnection] {
        connections.values.map { connection in
            OpenConnection(
                number: connection.number, software: connection.session?.software,
                principal: connection.session?.principal ?? .anonymous, address: connection.transport.remoteAddress,
                listener: connection.listener.name, age: loop.now - connection.openedAt,
                silence: loop.now - connection.traffic.lastActive, throttled: connection.mute.map { $0.end - loop.now },
                rates: connection.traffic.rates(at: loop.now, openedAt: connection.openedAt))
        }
    }

    // MARK: Admission

    func accept(_ transport: any Transport, listener: Entrance) {
        guard !isDraining, listeners.hasFilesForClients() else { return transport.close() }
        let host = transport.remoteAddress.host
        switch listeners.admitConnection(from: host, on: listener, at: loop.now) {
        case .closed(let delay, let limit):
            refusedCounts[limit.rawValue, default: 0] += 1
            listeners.logExcess(of: host, on: listener, beyond: limit)
            after(delay) { transport.close() }
        case .admittedInPlaceOfOther(let delay):
            listeners.makeRoom(from: loop.index)
            after(delay) { self.open(transport, host, listener) }
        case .admitted(let delay): after(delay) { self.open(transport, host, listener) }
        }
    }

    /// Runs `action` at once, or when a new connection has waited for `delay`.
    private func after(_ delay: Duration, _ action: @escaping () -> Void) {
        guard delay > .zero else { return action() }
        delayedCount += 1
        _ = loop.schedule(at: loop.now + delay) {
            self.listeners.endConnectionDelay()
            action()
        }
    }

    /// Begins to read an admitted connection.
    private func open(_ transport: any Transport, _ host: String, _ listener: Entrance) {
        guard !isDraining else {
            listeners.releaseConnection(from: host, on: listener)
            return transport.close()
        }
        acceptedCount += 1
        let connection = Connection(transport, listener, self, number: UInt64(loop.index) << 48 | UInt64(acceptedCount))
        connections[ObjectIdentifier(connection)] = connection
        counts[listener.name, default: 0] += 1
        connection.start(listener.makeSession(connection))
    }

    func removed(_ connection: Connection) {
        guard connections.removeValue(forKey: ObjectIdentifier(connection)) != nil else { return }
        counts[connection.listener.name, default: 0] -= 1
        listeners.releaseConnection(from: connection.transport.remoteAddress.host, on: connection.listener)
        if connections.isEmpty { finishDraining() }
    }

    // MARK: Bytes of messages

    package var heldBytes: Int { clientMemory.heldBytes + brokerMemory.heldBytes }

    func admitWaiting() {
        brokerMemory.admitWaiting()
        clientMemory.admitWaiting()
    }

    // MARK: Closing

    /// Closes idle connections, and those that send a request too slowly. Frees the blocks that no request needs.
    func closeIdle() {
        loop.buffers.freeUnneeded()
        let now = loop.now
        // If the process was suspended, the bytes that arrived meanwhile are read before any connection counts as slow.
        let wasRunning = now - lastIdleCheck < Listeners.idleCheckInterval * 2
        lastIdleCheck = now
        let slow = wasRunning ? connections.values.filter(\.isTooSlow) : []
        for connection in slow.sorted(by: { $0.number < $1.number }) {
            connection.close("its request arrived too slowly")
        }
        let idle = connections.values.filter { $0.listener.closesIdleConnections && now - $0.traffic.lastActive > idleMax }
        for connection in idle.sorted(by: { $0.number < $1.number }) { connection.close("idle") }
    }

    /// Closes the connection of a client that has been silent for longest; returns false if there is none.
    func closeIdlest() -> Bool {
        let clients = connections.values.filter { !$0.listener.isForNodes }
        guard let idlest = clients.min(by: { ($0.traffic.lastActive, $0.number) < ($1.traffic.lastActive, $1.number) }) else {
            return false
        }
        idlest.close("a node needs its place (max.connections)")
        return true
    }

    /// Closes the connections with these numbers, and returns how many there were. The clients may connect again.
    package func close(_ numbers: Set<UInt64>) -> Int {
        let named = inOrder.filter { numbers.contains($0.number) }
        for connection in named { connection.close("somebody has closed it by the console or a command") }
        return named.count
    }

    /// Lets all sessions finish what they have, closes all connections, then calls `completion`.
    package func drain(_ completion: @escaping () -> Void) {
        (isDraining, onDrained) = (true, completion)
        guard !connections.isEmpty else { return finishDraining() }
        for connection in inOrder { connection.drain() }
        _ = loop.schedule(at: loop.now + LoopConnections.drainTimeout) {
            for connection in self.inOrder { connection.close("the node stops, and the peer has not read its responses in time") }
        }
    }

    private func finishDraining() {
        let completion = onDrained
        onDrained = nil
        completion?()
    }
}
