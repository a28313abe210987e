// Describes topics for Metadata responses, and caches their encodings for all event loops.
//
// A topic's encoding lives in its `TopicView`, and the listing of all topics in its `ClusterView`, so neither outlives
// the metadata that it describes. Each holds at most one encoding per layout (`EncodedTopics.layout`), made on first
// use. No lock is held while encoding, so a small request never waits for a large one on another loop.

import Basics
import ClusterImage
import Configuration
import KafkaProtocol
import Synchronization

/// All topics of a view, sorted by name.
package struct TopicListing: Sendable {
    package let names: [String]
    package let topics: [EncodedTopics]
    package let joined: EncodedTopics
}

final class TopicMetadataCache: Sendable {
    fileprivate struct Entry {
        let layout: Int16
        /// Leaders and offline replicas depend on the brokers, which can change while the `TopicView` stays.
        let brokers: [NodeId: BrokerImage]
        let topic: EncodedTopics
    }

    fileprivate let entries = Mutex([Entry]())
}

final class TopicListingCache: Sendable {
    fileprivate final class Order: Sendable {
        let ids = Mutex([Uuid]())
    }

    fileprivate let byLayout = Mutex([Int16: TopicListing]())
    /// The topics of the latest listing in any view, which saves sorting them again.
    fileprivate let lastOrder: Order

    init(after previous: TopicListingCache?) { lastOrder = previous?.lastOrder ?? Order() }
}

extension ClusterView {
    package func metadata(of topic: TopicView, version: Int16) -> EncodedTopics {
        let layout = EncodedTopics.layout(of: version)
        let brokers = image.brokers
        let cached = topic.metadataCache.entries.withLock { $0.first { $0.layout == layout && $0.brokers == brokers } }
        if let cached { return cached.topic }
        let encoded = EncodedTopics(describe(topic.image), version: layout)
        topic.metadataCache.entries.withLock { entries in
            entries.removeAll { $0.layout == layout }
            entries.append(TopicMetadataCache.Entry(layout: layout, brokers: brokers, topic: encoded))
        }
        return encoded
    }

    package func listing(version: Int16) -> TopicListing {
        let layout = EncodedTopics.layout(of: version)
        if let cached = listingCache.byLayout.withLock({ $0[layout] }) { return cached }
        let sorted = sortedTopics()
        let topics = sorted.map { metadata(of: $0, version: layout) }
        let listing = TopicListing(names: sorted.map(\.name), topics: topics, joined: EncodedTopics(joining: topics))
        listingCache.byLayout.withLock { $0[layout] = listing }
        return listing
    }

    private func sortedTopics() -> [TopicView] {
        let lastOrder = listingCache.lastOrder.ids.withLock { $0 }
        var topics = lastOrder.compactMap { byId[$0] }
        guard topics.count < byId.count || topics.count < lastOrder.count else { return topics }
        let known = Set(lastOrder)
        for (id, topic) in byId where !known.contains(id) { topics.append(topic) }
        // The known topics are already in order, which the merge sort takes advantage of.
        topics.sort { $0.name < $1.name }
        let ids = topics.map(\.id)
        listingCache.lastOrder.ids.withLock { $0 = ids }
        return topics
    }

    private func describe(_ topic: TopicImage) -> MetadataResponse.MetadataResponseTopic {
        MetadataResponse.MetadataResponseTopic {
            $0.name = topic.name
            $0.topicId = topic.id
            $0.isInternal = TopicName.isInternal(topic.name)
            // Sorting the indexes is much cheaper than sorting the partitions.
            $0.partitions = topic.partitions.keys.sorted().compactMap { index in
                topic.partitions[index].map { describe($0, index: index) }
            }
        }
    }

    private func describe(_ partition: PartitionImage, index: Int32) -> MetadataResponse.MetadataResponsePartition {
        let hasLeader = image.isUnfenced(partition.leader)
        return MetadataResponse.MetadataResponsePartition {
            $0.errorCode = hasLeader ? .none : .leaderNotAvailable
            $0.partitionIndex = index
            $0.leaderId = hasLeader ? partition.leader.rawValue : -1
            $0.leaderEpoch = partition.leaderEpoch.rawValue
            $0.replicaNodes = partition.replicas.map(\.rawValue)
            $0.isrNodes = partition.inSync.map(\.rawValue)
            $0.offlineReplicas = image.offlineReplicas(of: partition).map(\.rawValue)
        }
    }
}
