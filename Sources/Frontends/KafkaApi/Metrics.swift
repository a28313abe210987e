// Collects a node's metrics: each event loop snapshots its counters, then the thread pool gathers the rest.
// `MetricTable` defines the names.

import Basics
import Environment
import MetadataService
package import Monitoring
import ReplicaManagement

extension Server {
    /// Calls `completion` on the thread pool with the state of the node.
    package func collectMetrics(_ completion: @escaping @Sendable (NodeSample) -> Void) {
        queryShards { shard -> (loop: LoopSample, quorum: QuorumStatus?) in
            let owner = self.node.metadata
            // The controller's event loop also reports the quorum status.
            return (shard.sample, owner?.confinement === shard.loop ? owner?.value.status : nil)
        } completion: { parts in
            let loops = parts.map(\.loop).sorted { $0.index < $1.index }
            NodeSample.make(
                self.replicas, loops: loops, quorum: parts.lazy.compactMap(\.quorum).first, history: self.sampleHistory,
                completion: completion)
        }
    }
}
