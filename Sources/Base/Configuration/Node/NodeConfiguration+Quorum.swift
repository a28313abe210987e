// The node's part in the metadata quorum: its roles and the addresses of the controllers.

/// The address of a controller, with its node id if the configuration contains it.
package struct QuorumAddress: Hashable, Sendable {
    package var id: Int32?
    package var host: String
    package var port: UInt16
}

extension NodeConfiguration {
    package var isBroker: Bool { roles.contains("broker") }
    package var isController: Bool { roles.contains("controller") }

    /// The voters of a static quorum (`controller.quorum.voters`). Empty for a dynamic quorum, whose log contains the
    /// voters.
    package var configuredVoters: [QuorumAddress] { (try? quorumAddresses("controller.quorum.voters")) ?? [] }

    /// The controllers of `controller.quorum.bootstrap.servers` except the node's own.
    package var quorumBootstrapServers: [QuorumAddress] {
        let servers = (try? quorumAddresses("controller.quorum.bootstrap.servers")) ?? []
        guard isController, let own = controllerEndpoint else { return servers }
        return servers.filter { $0.port != own.port || $0.host != own.host }
    }

    /// The number of controllers in the configuration, including the node's own.
    package var namedControllerCount: Int {
        max(configuredVoters.count, (try? quorumAddresses("controller.quorum.bootstrap.servers"))?.count ?? 0)
    }

    /// Whether the configuration contains other nodes of the quorum.
    package var hasQuorumPeers: Bool {
        !isController || configuredVoters.count > 1 || !quorumBootstrapServers.isEmpty
    }

    /// Parses addresses of the form HOST:PORT or ID@HOST:PORT.
    private func quorumAddresses(_ key: String) throws(ConfigurationProblem) -> [QuorumAddress] {
        var addresses: [QuorumAddress] = []
        for text in list(key) {
            let at = text.firstIndex(of: "@")
            let id = at.flatMap { Int32(trimmed(text[..<$0])) }
            let rest = at.map { text[text.index(after: $0)...] } ?? text[...]
            guard at == nil || id != nil, let colon = rest.lastIndex(of: ":"), colon > rest.startIndex,
                let port = UInt16(rest[rest.index(after: colon)...]), TypingMistake(in: text) == nil,
                !rest.contains("/")
            else {
                let form = key == BrokerKeys.controllerQuorumVoters.name ? "ID@HOST:PORT" : "HOST:PORT"
                let cause = TypingMistake(in: text).map { " (\($0.cause))" } ?? ""
                throw ConfigurationProblem(
                    key: key, reason: "'\(text)' must be the address of a controller, \(form)\(cause)")
            }
            var host = trimmed(rest[..<colon])
            if host.hasPrefix("["), host.hasSuffix("]") { host = String(host.dropFirst().dropLast()) }
            addresses.append(QuorumAddress(id: id, host: host, port: port))
        }
        return addresses
    }

    /// Returns the problems of the node's roles and of the addresses of controllers.
    func checkRoles() -> [ConfigurationProblem] {
        var problems: [ConfigurationProblem] = []
        func report(_ key: String, _ reason: String, if isWrong: Bool) {
            if isWrong { problems.append(ConfigurationProblem(key: key, reason: reason)) }
        }
        guard isBroker || isController else {
            return [ConfigurationProblem(key: "process.roles", reason: "must contain broker or controller")]
        }
        if !isBroker, configured["listeners"] != nil, let other = brokerListeners.first {
            report(
                "listeners",
                "contains \(other.name), which is not in controller.listener.names, but this node is not a broker",
                if: true)
        }
        report("listeners", "has no listener for clients", if: isBroker && brokerListeners.isEmpty)
        let votersKey = BrokerKeys.controllerQuorumVoters.name
        let serversKey = BrokerKeys.controllerQuorumBootstrapServers.name
        let voters: [QuorumAddress]
        let servers: [QuorumAddress]
        do throws(ConfigurationProblem) {
            voters = try quorumAddresses(votersKey)
            servers = try quorumAddresses(serversKey)
        } catch {
            return problems + [error]
        }
        if let voter = voters.first(where: { $0.id == nil }) {
            report(votersKey, "'\(voter.host):\(voter.port)' must be ID@HOST:PORT", if: true)
            return problems
        }
        let isNamed = voters.contains { $0.id == nodeId }
        report(
            votersKey, "must contain this controller, whose node.id is \(nodeId)",
            if: isController && !voters.isEmpty && !isNamed)
        report(votersKey, "contains this node, which is not a controller", if: !isController && isNamed)
        report(
            serversKey, "a broker without the role controller needs the address of a controller",
            if: !isController && voters.isEmpty && servers.isEmpty)
        let isReachable = listeners.contains { controllerListenerNames.contains($0.name) }
        report(
            "controller.listener.names", "must contain a listener, so that other controllers can reach this node",
            if: isController && (voters.count > 1 || servers.count > 1) && !isReachable)
        return problems
    }
}
