// Settings for the HTTP admin listener, which serves metrics, health checks and the web console.

extension NodeConfiguration {
    package static let adminListenerKey = BrokerKeys.adminListener.name

    /// Where the node serves metrics and health; nil if it does not.
    package var adminListener: Listener? { self[NodeConfiguration.adminListenerKey].flatMap(Listener.init) }

    /// Whether the configuration or the image sets the admin listener. The node starts without the default one if its
    /// port is in use.
    package var isAdminListenerConfigured: Bool { configured[NodeConfiguration.adminListenerKey] != nil }

    package static let consoleKey = BrokerKeys.console.name

    /// Why the console must not be served at `listener`; nil if it may. The caller checks for `off`.
    package func consoleRejection(at listener: Listener) -> String? {
        guard self[NodeConfiguration.consoleKey] != "all", !listener.isLocal else { return nil }
        let address = listener.host.isEmpty ? "0.0.0.0" : listener.host
        return "This listener has the address \(address), which other machines may reach."
            + " Set \(NodeConfiguration.consoleKey)=all if they shall have the console, too, and let a proxy give them"
            + " HTTPS: this listener does not encrypt passwords."
    }

    package func servesConsole(at listener: Listener) -> Bool {
        isBroker && self[NodeConfiguration.consoleKey] != "off" && consoleRejection(at: listener) == nil
    }

    package static let consoleListenerKey = BrokerKeys.consoleListener.name

    /// The Kafka listener through which the console reaches its broker: one that takes passwords, or else one without
    /// authentication. Nil if there is none, or if `martlet.console.listener` names an unsuitable one.
    package var consoleListener: Listener? {
        // The inter-broker listener comes first: its addresses work from inside the cluster.
        var candidates =
            brokerListeners.filter { $0.name == interBrokerListener }
            + brokerListeners.filter { $0.name != interBrokerListener }
        if let name = self[NodeConfiguration.consoleListenerKey]?.uppercased(), !name.isEmpty {
            candidates.removeAll { $0.name != name }
        }
        let withPasswords = candidates.first { listener in
            saslListeners.contains(listener.name)
                && mechanisms(of: listener.name).contains { $0 == "PLAIN" || $0.hasPrefix("SCRAM-") }
        }
        return withPasswords
            ?? candidates.first { !saslListeners.contains($0.name) && sslClientAuth(for: $0.name) != "required" }
    }

    func checkHttpListeners() -> [ConfigurationProblem] {
        [(NodeConfiguration.adminListenerKey, 9644), (NodeConfiguration.managementListenerKey, 15672)].compactMap {
            key, port in
            guard let text = self[key], !text.isEmpty, Listener(text)?.name != "HTTP" else { return nil }
            return ConfigurationProblem(
                key: key,
                reason:
                    "'\(text)' is not http://HOST:PORT, such as http://127.0.0.1:\(port); an empty value turns the listener off"
            )
        }
    }
}
