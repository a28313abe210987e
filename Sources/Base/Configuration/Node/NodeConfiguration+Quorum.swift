// Metadata quorum settings: the node's process roles and the controller addresses.

/// A controller's address and, if configured, its node ID.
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

    /// The addresses in `controller.quorum.bootstrap.servers`, excluding this node.
    package var quorumBootstrapServers: [QuorumAddress] {
        let servers = (try? quorumAddresses("controller.quorum.bootstrap.servers")) ?? []
        guard isController, let localEndpoint = controllerEndpoint else { return servers }
        return servers.filter { $0.port != localEndpoint.port || $0.host != localEndpoint.host }
    }

    /// The number of configured controllers, including this node.
    package var configuredControllerCount: Int {
        max(configuredVoters.count, (try? quorumAddresses("controller.quorum.bootstrap.servers"))?.count ?? 0)
    }

    /// Whether the configuration refers to controllers other than this node.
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

    /// Validates the process roles and controller addresses.
    func checkRoles() -> [ConfigurationProblem] {
        var problems: [ConfigurationProblem] = []
        func report(_ key: String, _ reason: String, if isInvalid: Bool) {
            if isInvalid { problems.append(ConfigurationProblem(key: key, reason: reason)) }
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
        let isVoter = voters.contains { $0.id == nodeId }
        report(
            votersKey, "must contain this controller, whose node.id is \(nodeId)",
            if: isController && !voters.isEmpty && !isVoter)
        report(votersKey, "contains this node, which is not a controller", if: !isController && isVoter)
        report(
            serversKey, "a broker without the controller role needs the address of a controller",
            if: !isController && voters.isEmpty && servers.isEmpty)
        let isReachable = listeners.contains { controllerListenerNames.contains($0.name) }
        report(
            "controller.listener.names", "must contain a listener, so that other controllers can reach this node",
            if: isController && (voters.count > 1 || servers.count > 1) && !isReachable)
        return problems
    }
}
