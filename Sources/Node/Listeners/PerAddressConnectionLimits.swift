// Per-address connection limits from `max.connections.per.ip.overrides`. Host names are resolved in the background, so
// no connection waits for DNS, and an override by name applies only once it is resolved. There is no timer: a new
// connection triggers the lookup if the setting has changed or the last lookup is a minute old.

import Basics
import Configuration
package import Environment
import Synchronization

/// Thread-safe.
package final class PerAddressConnectionLimits: Sendable {
    static let settingName = BrokerKeys.maxConnectionsPerIpOverrides.name
    /// How often host names are re-resolved.
    private static let refreshInterval: Duration = .seconds(60)

    private struct State: Sendable {
        /// The raw setting that the other fields derive from.
        var text = ""
        var overrides = ConnectionOverrides("")
        /// Resolved addresses by host name. A failed lookup keeps the previous ones.
        var addresses: [String: [HostAddress]] = [:]
        /// When to resolve again. Nil means immediately.
        var refreshesAt: Instant?
        /// Prevents an unresponsive DNS server from blocking one more thread each minute.
        var isResolving = false
    }

    private let clock: any Clock
    private let network: any Network
    private let pool: any Pool
    private let logger: Logger
    private let state = Mutex(State())

    package init(_ network: any Network, pool: any Pool, clock: any Clock, logger: Logger) {
        self.network = network
        self.pool = pool
        self.clock = clock
        self.logger = logger
    }

    /// Returns the override in `setting` for the client at `host`, if any.
    package func limit(of host: String, setting: String) -> Int? {
        guard !setting.isEmpty else { return nil }
        update(setting)
        guard let address = HostAddress(host) else { return nil }
        return state.withLock { state in
            state.overrides?.byAddress[address]
                ?? state.overrides?.byName.last { state.addresses[$0.name]?.contains(address) ?? false }?.count
        }
    }

    /// Parses the setting if it changed, and resolves its host names when due.
    package func update(_ setting: String) {
        let now = clock.now
        let names = state.withLock { state -> [String] in
            if state.text != setting {
                state.text = setting
                state.overrides = ConnectionOverrides(setting)
                state.refreshesAt = nil
            }
            guard let names = state.overrides?.byName.map(\.name), !names.isEmpty, !state.isResolving,
                state.refreshesAt.map({ $0 <= now }) ?? true
            else { return [] }
            state.refreshesAt = now + PerAddressConnectionLimits.refreshInterval
            state.isResolving = true
            state.addresses = state.addresses.filter { names.contains($0.key) }
            return names
        }
        if !names.isEmpty { pool.run { self.resolve(names) } }
    }

    /// Blocks on DNS.
    private func resolve(_ names: [String]) {
        for name in names {
            do throws(NetworkError) {
                let found = try network.addresses(of: name).compactMap { HostAddress($0) }
                state.withLock { $0.addresses[name] = found }
            } catch {
                logger.warning(
                    "connection",
                    message:
                        """
                        cannot resolve a host in \(PerAddressConnectionLimits.settingName); using its last known \
                        addresses, or the default limit if there are none
                        """,
                    fields: [("host", name), ("reason", "\(error)")])
            }
        }
        let next = clock.now + PerAddressConnectionLimits.refreshInterval
        state.withLock { state in
            state.isResolving = false
            // `refreshesAt` is nil if the setting changed during the lookup; keep it so that the new names are resolved
            // at once.
            if state.refreshesAt != nil { state.refreshesAt = next }
        }
    }
}
