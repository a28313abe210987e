// The leaders of share partitions as the shard of their loop knows them. The room `Sharing` has them.

package import Basics
import Environment
import Metadata
package import Monitoring
package import Replicas

package protocol ShareLeadership: AnyObject {
    func updateView(_ view: ClusterView)
    func close()
    var sample: LoopShares { get }
}

extension Shard {
    /// Returns the shard that leads the partitions of a share group, as far as this node leads them.
    package func shareOwner(of groupId: String) -> Confined<Shard> {
        owner(of: CoordinatorTopic.partition(of: groupId, count: node.environment.loops.count))
    }
}
