// The cluster as a loop sees it: the committed image, and the replicas of this node by topic. A view never changes. A
// newer one shares all topics without changes, and every loop gets it by a message.

package import Basics
package import ClusterImage
package import Configuration
package import Partitions

/// A topic with its configuration and the replicas on this node.
package final class TopicView: Sendable {
    package let image: TopicImage
    package let configuration: TopicConfiguration
    /// Replicas on this node, by partition index.
    package let replicas: [Int32: Partition]

    package init(image: TopicImage, configuration: TopicConfiguration, replicas: [Int32: Partition]) {
        self.image = image
        self.configuration = configuration
        self.replicas = replicas
    }

    package var name: String { image.name }
    package var id: Uuid { image.id }

    /// Returns the replica of a partition on `node`, which is this node. There is none in service if its log has
    /// failed.
    package func replica(_ index: Int32, at node: NodeId) throws(PartitionError) -> Partition {
        guard let partition = image.partitions[index] else { throw .unknownPartition }
        guard let replica = replicas[index] else { throw partition.replicas.contains(node) ? .storage : .notLeader }
        return replica
    }
}

/// The cluster at one committed offset.
package final class ClusterView: Sendable {
    package let image: ClusterImage
    /// The end offset of `image`. Another one means another image.
    package let endOffset: Offset
    /// The last registration of this broker in any image.
    let localBroker: BrokerImage?
    package let byId: SharedDictionary<Uuid, TopicView>
    /// Topics that may differ from the previous view.
    package let changed: Set<Uuid>
    /// What differs from the image of the previous view.
    package let changes: ImageChanges

    init(
        image: ClusterImage, after previous: ClusterView? = nil, byId: SharedDictionary<Uuid, TopicView> = [:],
        changed: Set<Uuid> = [], own: BrokerImage? = nil
    ) {
        self.image = image
        changes = ImageChanges(from: previous?.image ?? image, to: image)
        endOffset = image.endOffset
        self.localBroker = own
        self.byId = byId
        self.changed = changed
    }

    package func topic(_ name: String) -> TopicView? { image.topicIds[name].flatMap { byId[$0] } }
    package func topic(_ id: Uuid) -> TopicView? { byId[id] }

    /// All replicas on this node, unsorted.
    package var replicas: [Partition] { byId.values.flatMap(\.replicas.values) }

    /// Returns the broker epoch of `broker` if it may be in sync: it is unfenced and does not shut down (KIP-841).
    package func eligibleEpoch(of broker: NodeId) -> Int64? {
        guard let registered = image.brokers[broker], !registered.isFenced, !registered.isShuttingDown else {
            return nil
        }
        return registered.epoch
    }

    /// Broker epochs of all brokers that may be in sync.
    package var eligibleEpochs: [NodeId: Int64] {
        image.brokers.compactMapValues { $0.isFenced || $0.isShuttingDown ? nil : $0.epoch }
    }

    /// The broker that responses name as the controller. Any broker forwards requests to the active controller, so this
    /// is the one that responds.
    package func contact(for broker: NodeId) -> NodeId {
        let live = liveBrokers
        return live.contains { $0.id == broker } ? broker : live.first?.id ?? .none
    }

    /// The brokers in metadata responses, by id: all unfenced ones and this one. librdkafka forgets each broker that a
    /// response does not name, and with the last one it may stop for good.
    package var liveBrokers: [BrokerImage] {
        var live = image.brokers.values.filter { !$0.isFenced }
        if let localBroker, !live.contains(where: { $0.id == localBroker.id }) { live.append(localBroker) }
        return live.sorted { $0.id < $1.id }
    }
}
