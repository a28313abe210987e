// The context shared by all operations on one event loop: its view of the cluster, the local replicas, and connections
// to other brokers.
//
// Owner: the event loop.

package import Basics
package import Bytes
import ClusterImage
package import Environment
package import Log
package import MetadataService
package import Partitions
package import Peers
import Records
package import ReplicaManagement

package final class LoopContext {
    package let loop: any EventLoop
    package let node: NodeContext
    package let replicas: ReplicaService
    package let logger: Logger
    package var view: ClusterView {
        didSet { lastTopic = nil }
    }
    package private(set) lazy var peers = node.makePeers(on: loop, clientId: "broker-\(node.nodeId)") {
        [unowned self] in view.image
    }
    /// Called when a topic's share groups have work without a member request: the first record with a TTL arrived, or
    /// records were deleted.
    package var onQueueChange: (Uuid) -> Void = { _ in }
    /// Stores a batch in its delay log within a timeout, and reports whether it committed.
    package var storeDelayed: (DelayedBatch, Duration, @escaping (Bool) -> Void) -> Void = { $2(false) }
    /// A scratch buffer for reading batch headers.
    let headerScratch = Memory(capacity: BatchHeader.size)
    let delayedBatchMemory = DelayedBatchMemory()
    /// The topic that was looked up last: most clients write to, or read, one topic again and again.
    private var lastTopic: TopicView?

    package init(_ loop: any EventLoop, replicas: ReplicaService) {
        self.loop = loop
        self.replicas = replicas
        node = replicas.node
        logger = replicas.node.logger
        view = replicas.view
    }

    /// The topic that a request for records names, by name or by id.
    package func topic(_ name: String, id: Uuid, usesIds: Bool) -> TopicView? {
        if let lastTopic, usesIds ? lastTopic.id == id : lastTopic.name == name { return lastTopic }
        lastTopic = usesIds ? view.topic(id) : view.topic(name)
        return lastTopic
    }

    /// The topic that a request names by `name`, in UTF-8, or by id if there is no name.
    package func topic(_ name: ByteSlice?, id: Uuid) -> TopicView? {
        guard let name else { return topic("", id: id, usesIds: true) }
        if let lastTopic, name.isText(lastTopic.name) { return lastTopic }
        return name.validString.flatMap { topic($0, id: id, usesIds: false) }
    }

    /// Returns this node's replica of a partition. `topic` is nil if the topic is unknown.
    package func replica(_ index: Int32, of topic: TopicView?) throws(PartitionError) -> Partition {
        guard let topic else { throw .unknownTopic }
        if let replica = topic.replicas[index] { return replica }
        return try topic.replica(index, at: node.nodeId)
    }

    /// Runs `work` on the pool, then `completion` in this loop.
    package func runOnPool<Value: Sendable>(
        _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
    ) {
        let back = Confined(completion, to: loop)
        node.environment.pool.run {
            let value = work()
            back.confinement.post { back.value(value) }
        }
    }

    /// Finds the first record at or after `time`, on the thread pool. Waits for remote storage while `isWanted` returns
    /// true.
    package func findOffset(
        at time: Timestamp, in replica: Partition, limit: Offset, while isWanted: @escaping () -> Bool,
        completion: @escaping (Result<Offset?, StorageError>) -> Void
    ) {
        runOnPool {
            Result { () throws(StorageError) in
                try replica.log.firstOffset(atOrAfter: time, limit: limit, access: .mayBlock)?.offset
            }
        } completion: { [self] found in
            guard isWanted() else { return }
            guard case .failure(.notDownloaded) = found else { return completion(found) }
            _ = loop.schedule(at: loop.now + LoopContext.remoteRetryDelay) {
                self.findOffset(at: time, in: replica, limit: limit, while: isWanted, completion: completion)
            }
        }
    }

    /// The retry interval for reads that are waiting for remote storage.
    package static let remoteRetryDelay = Duration.milliseconds(50)
}

extension Partition {
    /// Returns the leader state. Throws if this node is not the leader or the client's epoch does not match.
    package func leader(knownIn epoch: LeaderEpoch) throws(PartitionError) -> PartitionLeader {
        guard let leader else { throw .notLeader }
        try leader.epoch.check(epoch)
        return leader
    }
}

extension LeaderEpoch {
    /// Throws if the client's leader epoch differs from this one. A negative epoch skips the check.
    func check(_ known: LeaderEpoch) throws(PartitionError) {
        guard known.rawValue >= 0, known != self else { return }
        throw known < self ? .formerLeaderEpoch : .futureLeaderEpoch
    }
}
