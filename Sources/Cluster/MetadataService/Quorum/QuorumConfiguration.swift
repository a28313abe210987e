// Reads the metadata quorum's timeouts, voters and endpoints from the node configuration.

import Basics
package import Configuration
package import Raft

extension QuorumSettings {
    init(_ node: NodeConfiguration) {
        self.init()
        electionTimeout = .milliseconds(node[BrokerKeys.controllerQuorumElectionTimeoutMs])
        maxElectionBackoff = .milliseconds(node[BrokerKeys.controllerQuorumElectionBackoffMaxMs])
        fetchTimeout = .milliseconds(node[BrokerKeys.controllerQuorumFetchTimeoutMs])
        retryBackoff = .milliseconds(max(1, node[BrokerKeys.controllerQuorumRetryBackoffMs]))
        fetchWait = min(.milliseconds(500), fetchTimeout / 4)
        bootstrapCount = node.quorumBootstrapServers.count
    }
}

extension NodeConfiguration {
    /// The voters in `controller.quorum.voters`, which have no directory ids.
    var staticVoters: VoterSet {
        let name = controllerListenerNames.first ?? "CONTROLLER"
        return VoterSet(
            configuredVoters.compactMap { address in
                address.id.map { id in
                    Voter(
                        key: ReplicaKey(id: NodeId(id)),
                        endpoints: [Voter.Endpoint(name: name, host: address.host, port: address.port)])
                }
            })
    }

    /// This controller's advertised quorum endpoints, starting with the listener it uses itself. Empty without a
    /// controller listener.
    package var localQuorumEndpoints: [Voter.Endpoint] {
        guard isController else { return [] }
        return controllerEndpoints.filter { $0.port != 0 }.compactMap { listener in
            // Other controllers connect to this address verbatim, so a wildcard is unusable.
            let isWildcard = listener.host.isEmpty || listener.host == "0.0.0.0"
            if isWildcard, hasQuorumPeers { return nil }
            return Voter.Endpoint(
                name: listener.name, host: isWildcard ? "localhost" : listener.host, port: listener.port)
        }
    }

    /// Selects the endpoint that this node uses to reach a controller, which has several during a listener migration.
    func quorumEndpoint(among endpoints: [Voter.Endpoint]) -> Voter.Endpoint? {
        controllerListenerNames.lazy.compactMap { name in endpoints.first { $0.name == name } }.first ?? endpoints.first
    }
}
