// The connection limits that single clients have by `max.connections.per.ip.overrides`. Host names are resolved on the pool, when the setting
// is new and then once a minute, so that no connection waits for a name server.

import Basics
import Configuration
package import Environment
import Synchronization

/// Any thread may call.
package final class ClientLimits: Sendable {
    static let key = "max.connections.per.ip.overrides"
    /// The time after which the addresses of the host names are looked up again.
    private static let refreshInterval: Duration = .seconds(60)

    private struct State: Sendable {
        /// The text of the setting, from which the rest was made.
        var text = ""
        var overrides = ConnectionOverrides("")
        /// The addresses of the host names. Those of a name that cannot be resolved stay.
        var addresses: [String: [HostAddress]] = [:]
        /// When to look up the host names again; nil for now.
        var refreshesAt: Instant?
        /// A name server that does not respond keeps one thread of the pool, and not one more each minute.
        var isResolving = false
    }

    private let clock: any Clock
    private let network: any Network
    private let pool: any Pool
    private let logger: Logger
    private let state = Mutex(State())

    package init(_ network: any Network, _ pool: any Pool, _ clock: any Clock, _ logger: Logger) {
        self.network = network
        self.pool = pool
        self.clock = clock
        self.logger = logger
    }

    /// Returns the limit that `setting` has for the client at `host`; nil if it has none.
    package func limit(of host: String, _ setting: String) -> Int? {
        guard !setting.isEmpty else { return nil }
        update(setting)
        guard let address = HostAddress(host) else { return nil }
        return state.withLock { state in
            state.overrides?.byAddress[address]
                ?? state.overrides?.byName.last { state.addresses[$0.name]?.contains(address) ?? false }?.count
        }
    }

    /// Reads the setting if it is new, and has its host names resolved when that is due.
    package func update(_ setting: String) {
        let now = clock.now
        let names = state.withLock { state -> [String] in
            if state.text != setting {
                (state.text, state.overrides, state.refreshesAt) = (setting, ConnectionOverrides(setting), nil)
            }
            guard let names = state.overrides?.byName.map(\.name), !names.isEmpty, !state.isResolving,
                state.refreshesAt.map({ $0 <= now }) ?? true
            else { return [] }
            (state.refreshesAt, state.isResolving) = (now + ClientLimits.refreshInterval, true)
            state.addresses = state.addresses.filter { names.contains($0.key) }
            return names
        }
        if !names.isEmpty { pool.run { self.resolve(names) } }
    }

    /// Blocks for a name server.
    private func resolve(_ names: [String]) {
        for name in names {
            do throws(NetworkError) {
                let found = try network.addresses(of: name).compactMap { HostAddress($0) }
                state.withLock { $0.addresses[name] = found }
            } catch {
                logger.warning(
                    "connection", "\(ClientLimits.key) names a host that cannot be found; the limit for others counts",
                    [("host", name), ("reason", "\(error)")])
            }
        }
        let next = clock.now + ClientLimits.refreshInterval
        state.withLock { state in
            state.isResolving = false
            // It is nil if the setting has changed meanwhile.
            if state.refreshesAt != nil { state.refreshesAt = next }
        }
    }
}
