// Periodic elections by the active controller: it makes preferred replicas leaders again, and elects out-of-sync
// leaders for partitions without a leader whose topic allows unclean elections.

import ClusterImage
import Configuration
import Controller
import Environment

extension MetadataDriver {
    /// Begins the periodic elections. Inside the controller's loop, once the node serves.
    package func startElections(of context: NodeContext) {
        context.every(.milliseconds(node[BrokerKeys.uncleanLeaderElectionIntervalMs])) {
            self.elect { $0.electUncleanLeaders() }
        }
        guard node[BrokerKeys.autoLeaderRebalanceEnable] else { return }
        context.every(.seconds(node[BrokerKeys.leaderImbalanceCheckIntervalSeconds])) {
            self.elect { $0.balanceLeaders() }
        }
    }

    /// Repeats the election until it changes nothing, since each round is limited.
    private func elect(_ decide: @escaping (Controller) -> [VersionedRecord]) {
        guard isActive else { return }
        let records = decide(controller)
        guard !records.isEmpty else { return }
        append(records) { failure in
            guard let failure else { return self.elect(decide) }
            self.logger.warning(
                "controller",
                message: "an election of partition leaders failed; the next one is tried at the usual time",
                fields: [("reason", "\(failure)")])
        }
    }
}
