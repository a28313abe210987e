// Admits new connections within the limits of the configuration and the quotas of addresses. `ConnectionGate` decides.

import Basics
import ClusterImage
import Configuration
import Environment
import Metadata
import Quotas
import Replicas
import Synchronization

extension Listeners {
    /// Decides about a connection of `host` to `listener`. One that is admitted must be released at its end.
    func admitConnection(from host: String, on listener: Entrance, at now: Instant) -> ConnectionGate.Verdict {
        let limits = ConnectionLimits(
            countMax: replicas.dynamicInt("max.connections"), listenerCountMax: limit("max.connections", of: listener.name),
            hostCountMax: connectionsMax(of: host), rate: rate(replicas.dynamicInt("max.connection.creation.rate")),
            listenerRate: rate(limit("max.connection.creation.rate", of: listener.name)),
            hostRate: replicas.image.quotas.connectionRate(of: host),
            isForNodes: listener.isForNodes)
        return connectionGate.withLock { $0.admit(from: host, on: listener.name, limits, at: now) }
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

    /// Whether the process may open files for another client; if not, logs it.
    func hasFilesForClients() -> Bool {
        guard let files = node.environment.fileSystem.openFiles, !files.hasRoomForClients else { return true }
        node.logger.warning(
            "connection",
            "refused a connection: the process has nearly all files open that the system allows; raise the limit (ulimit -n, LimitNOFILE)",
            [("open", "\(files.count)"), ("limit", "\(files.limit)")], atMostEvery: .seconds(60))
        return false
    }

    /// Logs a connection that is closed since it is beyond a limit.
    func logExcess(of host: String, on listener: Entrance, beyond limit: ConnectionGate.Limit) {
        node.logger.warning(
            "connection", "closed a new connection beyond \(limit.rawValue)", [("address", host), ("listener", listener.name)],
            atMostEvery: .seconds(10))
    }

    /// A connection that had to wait does so no more.
    func endConnectionDelay() { connectionGate.withLock { $0.endWait() } }

    func releaseConnection(from host: String, on listener: Entrance) {
        connectionGate.withLock { $0.release(host: host, listener: listener.name) }
    }

    /// Closes the connection of a client that has been silent for longest, in the first loop from `index` on that has one.
    func makeRoom(from index: Int, loopsLeft: Int? = nil) {
        let all = loops.all
        let loopsLeft = loopsLeft ?? all.count
        guard loopsLeft > 0 else { return }
        let next = all[index % all.count]
        next.confinement.post {
            if !next.value.closeIdlest() { self.makeRoom(from: index + 1, loopsLeft: loopsLeft - 1) }
        }
    }
}
