// The state of a node at one moment, as metrics read it. It is made on the pool, so that no event loop waits for it.

import Basics
import ClusterImage
import Configuration
import Environment
import Groups
import Log
package import Metadata
import Raft
package import Replicas
import Replication

package struct NodeSample: Sendable {
    let node: NodeContext
    let replicas: ReplicaService
    let loops: [LoopSample]
    /// The sums of all loops.
    let counters: LoopCounters
    /// Nil until the node has joined the quorum.
    let quorum: QuorumStatus?
    var partitions: PartitionSums
    let cluster: ClusterSums
    let lags: [GroupLag]
    let now: Instant
    let openFiles: OpenFiles?
    let usage: ProcessUsage?
    /// What happened since the last sample.
    let recent: RecentChanges

    /// Makes a sample from those of all loops, and calls `completion` with it on the pool.
    package static func make(
        _ replicas: ReplicaService, _ loops: [LoopSample], _ quorum: QuorumStatus?, _ history: SampleHistory,
        completion: @escaping @Sendable (NodeSample) -> Void
    ) {
        let pool = replicas.node.environment.pool
        pool.run {
            let view = replicas.view
            let places = GroupLagCache.places(loops.flatMap(\.groups), view.image)
            let remote = Set(places.map(\.partition).filter { view.topic($0.topic)?.replicas[$0.partition] == nil })
            RemoteLogEnds.fetch(remote, replicas) { bounds in
                pool.run { completion(NodeSample(replicas, loops, quorum, history, places, bounds)) }
            }
        }
    }

    private init(
        _ replicas: ReplicaService, _ loops: [LoopSample], _ quorum: QuorumStatus?, _ history: SampleHistory,
        _ places: [GroupPlace], _ bounds: [TopicPartition: RemoteLogEnds.Bounds]
    ) {
        self.replicas = replicas
        self.loops = loops
        self.quorum = quorum
        node = replicas.node
        var sums = LoopCounters()
        for loop in loops { sums.add(loop.counters) }
        counters = sums
        let (view, clock) = (replicas.view, node.environment.clock)
        now = clock.now
        // The coordinator ends a transaction in time, unless it does not know of it.
        let timeoutMax = Duration.milliseconds(Int64(node.configuration.int("transaction.max.timeout.ms")))
        partitions = PartitionSums(view, now: clock.wallClock, lateAfter: timeoutMax + .seconds(300))
        cluster = ClusterSums(view.image)
        lags = history.lags.lags(of: places, view, remote: bounds, now: now, wallClock: clock.wallClock)
        openFiles = node.environment.fileSystem.openFiles
        usage = node.environment.usage()
        recent = history.changes(sums, loopCount: loops.count, quorum, at: now)
    }
}

/// What the metadata tell of the whole cluster.
struct ClusterSums: Sendable {
    private(set) var partitionsWithoutLeader = 0
    /// The number of partitions whose replica on a broker is not in sync.
    private(set) var missingReplicas: [NodeId: Int] = [:]
    private(set) var brokers = ["active": 0, "fenced": 0, "stopping": 0]

    init(_ image: ClusterImage) {
        for topic in image.topics.values {
            for partition in topic.partitions.values {
                guard partition.leader != .none else {
                    partitionsWithoutLeader += 1
                    continue
                }
                for node in Basics.missingReplicas(partition.replicas, inSync: partition.inSync, adding: partition.adding) {
                    missingReplicas[node, default: 0] += 1
                }
            }
        }
        for broker in image.brokers.values {
            brokers[broker.isFenced ? "fenced" : broker.isShuttingDown ? "stopping" : "active", default: 0] += 1
        }
    }
}
