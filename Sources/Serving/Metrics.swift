// Collects the metrics of a node: each loop gives a copy of what it counts, then the pool reads the rest. `MetricTable` names them.

import Basics
import Environment
import Metadata
package import Monitoring
import Replicas

extension Server {
    /// Calls `completion` on the pool with the state of the node.
    package func collectMetrics(_ completion: @escaping @Sendable (NodeSample) -> Void) {
        askShards { shard -> (loop: LoopSample, quorum: QuorumStatus?) in
            let owner = self.node.metadata
            // The loop of the controller has the state of the quorum, too.
            return (shard.sample, owner?.confinement === shard.loop ? owner?.value.status : nil)
        } _: { parts in
            let loops = parts.map(\.loop).sorted { $0.index < $1.index }
            NodeSample.make(
                self.replicas, loops, parts.lazy.compactMap(\.quorum).first, self.sampleHistory, completion: completion)
        }
    }
}
