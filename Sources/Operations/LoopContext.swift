// What all work in one event loop begins with: its view of the cluster, the replicas of this node in it, and the way to other brokers.
//
// Owner: the loop.

package import Basics
package import Bytes
import ClusterImage
package import Environment
package import Log
package import Metadata
package import Peers
import Records
package import Replicas
package import Replication

package final class LoopContext {
    package let loop: any EventLoop
    package let node: NodeContext
    package let replicas: ReplicaService
    package let logger: Logger
    package var view: ClusterView {
        didSet { lastTopic = nil }
    }
    package private(set) lazy var peers = node.makePeers(on: loop, clientId: "broker-\(node.nodeId)") { [unowned self] in view.image
    }
    /// Is called with a topic whose share groups have work though no member asks: its first record with an expiry has come, or records were
    /// deleted.
    package var onQueueChange: (Uuid) -> Void = { _ in }
    /// Brings delayed records to their waiting log within a time. The closure learns whether they are committed there.
    package var storeDelayed: (Parcel, Duration, @escaping (Bool) -> Void) -> Void = { $2(false) }
    /// For the batch headers that reads in this loop look at.
    let headerScratch = Memory(capacity: BatchHeader.size)
    let parcelMemory = ParcelMemory()
    /// The topic that was looked up last: most clients write to, or read, one topic again and again.
    private var lastTopic: TopicView?

    package init(_ loop: any EventLoop, _ replicas: ReplicaService) {
        (self.loop, self.replicas) = (loop, replicas)
        (node, logger, view) = (replicas.node, replicas.node.logger, replicas.view)
    }

    /// The topic that a request for records names, by name or by id.
    package func topic(_ name: String, _ id: Uuid, usesIds: Bool) -> TopicView? {
        if let lastTopic, usesIds ? lastTopic.id == id : lastTopic.name == name { return lastTopic }
        lastTopic = usesIds ? view.topic(id) : view.topic(name)
        return lastTopic
    }

    /// The topic that a request names by `name`, in UTF-8, or by id if there is no name.
    package func topic(_ name: ByteSlice?, _ id: Uuid) -> TopicView? {
        guard let name else { return topic("", id, usesIds: true) }
        if let lastTopic, name.isText(lastTopic.name) { return lastTopic }
        return name.validString.flatMap { topic($0, id, usesIds: false) }
    }

    /// Returns this node's replica of a partition. `topic` is nil if the topic is unknown.
    package func replica(_ index: Int32, of topic: TopicView?) throws(PartitionError) -> Partition {
        guard let topic else { throw .unknownTopic }
        if let replica = topic.replicas[index] { return replica }
        return try topic.replica(index, at: node.nodeId)
    }

    /// Runs `work` on the pool, then `then` in this loop.
    package func runOnPool<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void) {
        let back = Confined(then, to: loop)
        node.environment.pool.run {
            let value = work()
            back.confinement.post { back.value(value) }
        }
    }

    /// Finds the first record of `replica` with `time` or a later one, on the pool. It waits for the bucket as long as `isWanted` says so.
    package func findOffset(
        at time: Timestamp, in replica: Partition, limit: Offset, while isWanted: @escaping () -> Bool,
        then: @escaping (Result<Offset?, StorageError>) -> Void
    ) {
        runOnPool {
            Result { () throws(StorageError) in try replica.log.firstOffset(atOrAfter: time, limit: limit, .mayBlock)?.offset }
        } then: { [self] found in
            guard isWanted() else { return }
            guard case .failure(.inBucket) = found else { return then(found) }
            _ = loop.schedule(at: loop.now + LoopContext.bucketDelay) {
                self.findOffset(at: time, in: replica, limit: limit, while: isWanted, then: then)
            }
        }
    }

    /// The time after which work on the pool is repeated that has lacked records from the bucket.
    package static let bucketDelay = Duration.milliseconds(50)
}

extension Partition {
    /// Returns the state of the leader, if this node leads the partition and the client knows it in this epoch.
    package func leader(knownIn epoch: LeaderEpoch) throws(PartitionError) -> PartitionLeader {
        guard let leader else { throw .notLeader }
        try leader.epoch.check(epoch)
        return leader
    }
}

extension LeaderEpoch {
    /// Throws for a client that knows another epoch than this one as the present one. One that knows none names a negative one.
    func check(_ known: LeaderEpoch) throws(PartitionError) {
        guard known.rawValue >= 0, known != self else { return }
        throw known < self ? .formerLeaderEpoch : .futureLeaderEpoch
    }
}
