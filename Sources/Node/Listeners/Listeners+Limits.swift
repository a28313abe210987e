// Applies the configured connection limits and per-address quotas to new connections. Each event loop's
// `LoopConnections` calls these methods. `ConnectionGate` holds the node-wide counts and rates, and `replicas` serves
// only as the source of dynamic settings and cluster metadata.

import Basics
import ClusterImage
import Configuration
import Environment
import MetadataService
import Quotas
import ReplicaManagement
import Synchronization

extension Listeners {
    /// Decides whether to admit a connection. An admitted one must be released when it closes.
    func admitConnection(from host: String, on listener: ListenerDescriptor, at now: Instant)
        -> ConnectionGate.AdmissionDecision
    {
        let limits = ConnectionLimits(
            maxCount: replicas.setting(BrokerKeys.maxConnections),
            maxListenerCount: limit(BrokerKeys.maxConnections, of: listener.name),
            maxHostCount: maxConnections(of: host), rate: rate(replicas.setting(BrokerKeys.maxConnectionCreationRate)),
            listenerRate: rate(limit(BrokerKeys.maxConnectionCreationRate, of: listener.name)),
            hostRate: replicas.image.quotas.connectionRate(of: host),
            isInterNode: listener.isInterNode)
        return connectionGate.withLock { $0.admit(from: host, on: listener.name, limits: limits, at: now) }
    }

    /// The listener's override of a setting, or else the node-wide value.
    private func limit(_ key: Setting<Int>, of listener: String) -> Int {
        guard let specific = node.configuration.value(key.name, for: listener), specific.name != key.name else {
            return replicas.setting(key)
        }
        return parseInteger(specific.value) ?? .max
    }

    /// `Int32.max` means unlimited.
    private func rate(_ limit: Int) -> Double? { limit < Int(Int32.max) ? Double(limit) : nil }

    /// Returns the connection limit for an address: its override, or else `max.connections.per.ip`.
    private func maxConnections(of host: String) -> Int {
        let specific = clientLimits.limit(of: host, setting: replicas.setting(BrokerKeys.maxConnectionsPerIpOverrides))
        return specific ?? replicas.setting(BrokerKeys.maxConnectionsPerIp)
    }

    /// Whether enough file descriptors remain for another client. Logs a warning if not.
    func hasFileDescriptorsForClients() -> Bool {
        guard let files = node.environment.fileSystem.openFiles, !files.hasCapacityForClients else { return true }
        node.logger.warning(
            "connection",
            message:
                """
                refused a connection: the process is close to its open file limit; raise the limit (ulimit -n, \
                LimitNOFILE)
                """,
            fields: [("open", "\(files.count)"), ("limit", "\(files.limit)")], atMostEvery: .seconds(60))
        return false
    }

    /// Logs that a new connection was closed for exceeding `limit`.
    func logLimitExceeded(of host: String, on listener: ListenerDescriptor, beyond limit: ConnectionGate.Limit) {
        node.logger.warning(
            "connection", message: "closed a new connection that exceeded \(limit.rawValue)",
            fields: [("address", host), ("listener", listener.name)], atMostEvery: .seconds(10))
    }

    /// Called when a throttled connection's delay ends.
    func endConnectionDelay() { connectionGate.withLock { $0.endWait() } }

    func releaseConnection(from host: String, on listener: ListenerDescriptor) {
        connectionGate.withLock { $0.release(host: host, listener: listener.name) }
    }

    /// Frees a slot for an inter-node connection that was admitted above `max.connections`. Closes the longest-idle
    /// client connection on the first event loop, starting at `index`, that has one.
    func evictIdleConnection(from index: Int, loopsLeft: Int? = nil) {
        let all = loops.all
        let loopsLeft = loopsLeft ?? all.count
        guard loopsLeft > 0 else { return }
        let next = all[index % all.count]
        next.confinement.post {
            if !next.value.closeLongestIdle() { self.evictIdleConnection(from: index + 1, loopsLeft: loopsLeft - 1) }
        }
    }
}
