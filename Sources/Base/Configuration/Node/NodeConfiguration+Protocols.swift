// Maps listener names to security protocols. A missing mapping fails startup, so that no listener is accidentally left
// insecure.

extension NodeConfiguration {
    private static let protocolNames = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
    private static let mapKey = BrokerKeys.listenerSecurityProtocolMap.name

    /// Returns the security protocol for each listener name.
    func protocolMap(_ problems: inout [ConfigurationProblem]) -> [String: String] {
        var map: [String: String] = [:]
        for entry in list(NodeConfiguration.mapKey) {
            let parts = TypingMistake.corrected(entry).split(separator: ":").map { trimmed($0).uppercased() }
            guard parts.count == 2, NodeConfiguration.protocolNames.contains(parts[1]) else {
                let known = NodeConfiguration.protocolNames.joined(separator: ", ")
                problems.append(
                    ConfigurationProblem(
                        key: NodeConfiguration.mapKey,
                        reason: "'\(entry)' must be NAME:PROTOCOL, where PROTOCOL is one of \(known)"))
                continue
            }
            map[parts[0]] = parts[1]
        }
        // As in Kafka, controller listeners default to PLAINTEXT only if no listener is named after a secure protocol.
        let names =
            controllerListenerNames + self[BrokerKeys.listeners].map { trimmed($0.prefix { $0 != ":" }).uppercased() }
        let isPlaintextOnly = names.allSatisfy { $0 == "PLAINTEXT" || !NodeConfiguration.protocolNames.contains($0) }
        if configured[NodeConfiguration.mapKey] == nil, isPlaintextOnly {
            for name in controllerListenerNames where map[name] == nil { map[name] = "PLAINTEXT" }
        }
        return map
    }

    /// Reports controller listeners with no security protocol, which would otherwise be open to anyone.
    func controllerProtocolProblems(_ protocols: [String: String]) -> [ConfigurationProblem] {
        controllerListenerNames.filter { protocols[$0] == nil }.map { name in
            ConfigurationProblem(
                key: "controller.listener.names",
                reason:
                    "\(NodeConfiguration.mapKey) has no protocol for \(name); add \(name):SSL or use another protocol from "
                    + NodeConfiguration.protocolNames.joined(separator: ", ")
                    + ". With PLAINTEXT, anyone who can reach the port can change everything")
        }
    }

    /// Reports a `security.inter.broker.protocol` that the inter-broker listener does not use.
    func interBrokerProtocolProblem() -> ConfigurationProblem? {
        let key = BrokerKeys.securityInterBrokerProtocol.name
        guard isBroker, let configuredProtocol = configured[key]?.value, configuredProtocol != "PLAINTEXT",
            let used = brokerListeners.first(where: { $0.name == interBrokerListener }),
            used.protocolName != configuredProtocol
        else { return nil }
        return ConfigurationProblem(
            key: key,
            reason:
                """
                is \(configuredProtocol), but brokers would connect to \(used.name), which uses \
                \(used.protocolName); set inter.broker.listener.name to a listener that uses \
                \(configuredProtocol), and remove this setting
                """)
    }
}
