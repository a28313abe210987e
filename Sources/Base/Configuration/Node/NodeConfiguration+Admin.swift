// Settings for the HTTP admin listener, which serves metrics, health checks and the web console.

extension NodeConfiguration {
    package static let adminListenerKey = BrokerKeys.adminListener.name

    /// The listener for metrics and health checks, or nil if disabled.
    package var adminListener: Listener? { self[NodeConfiguration.adminListenerKey].flatMap(Listener.init) }

    /// Whether the configuration or the container image sets the admin listener. If not, the node skips the listener
    /// when its default port is in use.
    package var isAdminListenerConfigured: Bool { configured[NodeConfiguration.adminListenerKey] != nil }

    package static let consoleKey = BrokerKeys.console.name

    /// Returns the reason the console is not allowed on `listener`, or nil if it is allowed. The caller checks for
    /// `off`.
    package func consoleRejection(at listener: Listener) -> String? {
        guard self[NodeConfiguration.consoleKey] != "all", !listener.isLoopback else { return nil }
        let address = listener.host.isEmpty ? "0.0.0.0" : listener.host
        return """
            This listener is bound to \(address), which may be reachable from other hosts. To serve the console \
            on it, set \(NodeConfiguration.consoleKey)=all and put it behind an HTTPS proxy, because this \
            listener does not encrypt passwords.
            """
    }

    package func servesConsole(at listener: Listener) -> Bool {
        isBroker && self[NodeConfiguration.consoleKey] != "off" && consoleRejection(at: listener) == nil
    }

    package static let consoleListenerKey = BrokerKeys.consoleListener.name

    /// The Kafka listener the console uses to connect to its broker. Prefers a listener with password authentication,
    /// then an unauthenticated one. Nil if neither exists or `martlet.console.listener` names an unsuitable listener.
    package var consoleListener: Listener? {
        // The inter-broker listener comes first: its addresses work from inside the cluster.
        var candidates =
            brokerListeners.filter { $0.name == interBrokerListener }
            + brokerListeners.filter { $0.name != interBrokerListener }
        if let name = self[NodeConfiguration.consoleListenerKey]?.uppercased(), !name.isEmpty {
            candidates.removeAll { $0.name != name }
        }
        let passwordListener = candidates.first { listener in
            saslListeners.contains(listener.name)
                && mechanisms(of: listener.name).contains { $0 == "PLAIN" || $0.hasPrefix("SCRAM-") }
        }
        return passwordListener
            ?? candidates.first { !saslListeners.contains($0.name) && sslClientAuth(for: $0.name) != "required" }
    }

    func checkHttpListeners() -> [ConfigurationProblem] {
        [(NodeConfiguration.adminListenerKey, 9644), (NodeConfiguration.managementListenerKey, 15672)].compactMap {
            key, port in
            guard let text = self[key], !text.isEmpty, Listener(text)?.name != "HTTP" else { return nil }
            return ConfigurationProblem(
                key: key,
                reason:
                    """
                    '\(text)' is not http://HOST:PORT, such as http://127.0.0.1:\(port); an empty value turns the \
                    listener off
                    """
            )
        }
    }
}
