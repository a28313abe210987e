// Admits new connections within the limits of the configuration and the quotas of addresses. `ConnectionGate` decides.

import Basics
import ClusterImage
import Configuration
import Environment
import Metadata
package import Monitoring
import Quotas
import Replicas
import Synchronization
import WireProtocol

extension Server {
    /// Decides about a connection of `host` to `listener`. One that is admitted must be released at its end.
    func admitConnection(from host: String, on listener: String, at now: Instant) -> ConnectionGate.Verdict {
        let limits = ConnectionLimits(
            countMax: replicas.dynamicInt("max.connections"), listenerCountMax: limit("max.connections", of: listener),
            hostCountMax: connectionsMax(of: host), rate: rate(replicas.dynamicInt("max.connection.creation.rate")),
            listenerRate: rate(limit("max.connection.creation.rate", of: listener)),
            hostRate: replicas.image.quotas.connectionRate(of: host),
            isForNodes: isForNodes(listener))
        return connectionGate.withLock { $0.admit(from: host, on: listener, limits, at: now) }
    }

    /// The value of `key` for one listener, or for the node.
    private func limit(_ key: String, of listener: String) -> Int {
        guard let own = node.configuration.value(key, for: listener), own.name != key else { return replicas.dynamicInt(key) }
        return wholeNumber(own.value) ?? .max
    }

    /// The highest value of the key stands for no limit.
    private func rate(_ limit: Int) -> Double? { limit < Int(Int32.max) ? Double(limit) : nil }

    /// Returns the connection limit of one address: its own, else the limit for every address.
    private func connectionsMax(of host: String) -> Int {
        let own = replicas.setting(ClientLimits.key).flatMap { clientLimits.limit(of: host, $0) }
        return own ?? replicas.dynamicInt("max.connections.per.ip")
    }

    /// Logs a connection that is closed since it is beyond a limit.
    func logExcess(of host: String, on listener: String, beyond limit: ConnectionGate.Limit) {
        node.logger.warning(
            "connection", "closed a new connection beyond \(limit.rawValue)", [("address", host), ("listener", listener)],
            atMostEvery: .seconds(10))
    }

    /// A connection that had to wait does so no more.
    func endConnectionDelay() { connectionGate.withLock { $0.endWait() } }

    func releaseConnection(from host: String, on listener: String) {
        connectionGate.withLock { $0.release(host: host, listener: listener) }
    }

    /// Whether clients have other listeners than `listener`, so that connections to it are those of nodes.
    func isForNodes(_ listener: String) -> Bool {
        kind(of: listener) == .controller
            || (node.configuration.interBrokerListener == listener && node.configuration.brokerListeners.count > 1)
    }

    /// Closes the connection of a client that has been silent for longest, in the first loop from `index` on that has one.
    func makeRoom(from index: Int, loopsLeft: Int? = nil) {
        let shards = shards
        let loopsLeft = loopsLeft ?? shards.count
        guard loopsLeft > 0 else { return }
        let shard = shards[index % shards.count]
        shard.confinement.post {
            if !shard.value.closeIdlest() { self.makeRoom(from: index + 1, loopsLeft: loopsLeft - 1) }
        }
    }
}

extension Shard {
    /// The open connections of this loop.
    package var openConnections: [OpenConnection] {
        connections.values.map { connection in
            OpenConnection(
                number: number(of: connection), software: connection.software, principal: connection.origin.principal,
                address: connection.origin.remoteAddress, listener: connection.listener, age: loop.now - connection.openedAt,
                silence: loop.now - connection.traffic.lastActive, throttled: connection.mutedUntil.map { $0 - loop.now },
                rates: connection.traffic.rates(at: loop.now, openedAt: connection.openedAt))
        }
    }

    /// Closes the connections of this loop with these numbers, and returns how many there were. The clients may connect again.
    package func closeConnections(_ numbers: Set<UInt64>) -> Int {
        let named = connections.values.filter { numbers.contains(number(of: $0)) }.sorted { $0.number < $1.number }
        for connection in named { connection.close("somebody has closed it by the console or a command") }
        return named.count
    }

    /// The number of a connection on this node.
    func number(of connection: Connection) -> UInt64 { UInt64(loop.index) << 48 | UInt64(connection.number) }
}
