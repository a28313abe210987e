// What others watch a node by: its metrics, and whether it is ready for clients. For the latter its own state counts alone:
// replicas that are missing elsewhere would take healthy nodes out of service.

import Basics
import ClusterImage
import Configuration
import Environment
import Listeners
import Log
import Metadata
package import Monitoring
import Replicas
import Replication
import Serving

extension Broker {
    /// A sync that a topic asks for may be overdue by so much.
    private static let syncDelayMax: Duration = .seconds(30)

    /// Calls `completion`, on any thread, with the reason why clients should not use this node now; nil if they can.
    package func checkReadiness(_ completion: @escaping @Sendable (String?) -> Void) {
        if node.isStopping { return completion("the node stops") }
        guard listeners.isServing, let metadata = node.metadata else {
            return completion("the node starts: it has opened its logs, and waits for the controller")
        }
        if let problem = registrationProblem ?? storageProblem { return completion(problem) }
        metadata.confinement.post {
            completion(metadata.value.status.isCurrent ? nil : "the node does not reach the leader of the metadata quorum")
        }
    }

    /// What will keep clients from using this node unless somebody acts.
    package var warnings: [String] { networks.encrypted.compactMap { $0.warning(at: node.wallClock) } }

    func logWarnings() {
        for warning in warnings { node.logger.warning("broker", "\(warning); replace it, and send SIGHUP", isEvery: true) }
    }

    /// Calls `completion` on the pool with the state that metrics read.
    package func collectMetrics(_ completion: @escaping @Sendable (NodeSample) -> Void) { server.collectMetrics(completion) }

    private var registrationProblem: String? {
        guard node.configuration.isBroker, image.brokers[node.nodeId]?.isFenced ?? true else { return nil }
        return "the controller has fenced this broker"
    }

    private var storageProblem: String? {
        if let full = replicas.local.folders.first(where: \.health.isRejecting) {
            return "the disk of \(full.path) is full: producers are refused"
        }
        let now = node.environment.clock.now
        let overdue = replicas.view.replicas.first { now - ($0.syncDueAt ?? now) > Broker.syncDelayMax }
        return overdue.map { "the disk does not sync: records of \($0.id) wait for it" }
    }
}
