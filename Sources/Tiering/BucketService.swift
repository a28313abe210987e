// Looks after the replicas whose records are copied to the bucket. It visits each in turn, and the parts beside this file begin what is due:
//
//     Listings     the list of a replica's objects, compared with its leader epochs
//     Uploads      the next object of a leader
//     LocalCopies  which segments a replica may delete; a follower asks its leader
//     Deletions    objects below the log start offset
//     Downloads    pieces for readers, and their cache
//     Ownership    whether the objects are this cluster's
//     Writers      which objects belong to this cluster's history
//     Catalog      topics, settings and offsets for a restore, and the purge of deleted topics
//
// Nothing here waits for the bucket or the disk. Owner: the first loop of a broker.

import Basics
import Configuration
package import Environment
import Log
import Metadata
package import Monitoring
package import Operations
import Replicas
import Replication

package final class BucketService {
    /// Gives the committed offsets of this node's coordinators as JSON, by the names of their objects.
    package typealias OffsetSource = (@escaping ([String: String]) -> Void) -> Void

    private static let tickInterval = Duration.milliseconds(100)
    /// A loop serves clients, too.
    private static let visitsPerTick = 250

    let context: LoopContext
    let bucket: BucketLink
    private(set) lazy var ownership = Ownership(self)
    private(set) lazy var listings = Listings(self)
    private(set) lazy var downloads = Downloads(self)
    private(set) lazy var writers = Writers(self)
    private lazy var uploads = Uploads(self)
    private lazy var localCopies = LocalCopies(self)
    private lazy var deletions = Deletions(self)
    private lazy var catalog = Catalog(self)
    let savedOffsets: OffsetSource
    /// By the id of the topic.
    private var topics: [Uuid: [Int32: TieredReplica]] = [:]
    /// The topics of the cluster that have `remote.storage.enable`.
    private(set) var tieredTopics: Set<Uuid> = []
    /// The replicas that this round of visits has not reached.
    private var unvisited: [TopicIdPartition] = []
    private var (isTicking, hasView) = (false, false)

    package init(_ context: LoopContext, _ store: any Bucket, offsets: @escaping OffsetSource) {
        (self.context, bucket, savedOffsets) = (context, BucketLink(context, store), offsets)
    }

    var now: Instant { context.loop.now }
    var local: LocalReplicas { context.replicas.local }

    func duration(_ key: String) -> Duration { .milliseconds(Int64(context.replicas.dynamicInt(key))) }

    /// A part of `martlet.remote.roll.ms`, within bounds. What is done again and again for restores goes by it.
    func interval(part: Int, atMost limit: Duration) -> Duration {
        min(max(duration(TieringConfiguration.rollKey) / part, .milliseconds(500)), limit)
    }

    /// Applies the newer view of the loop.
    package func updateView() {
        let view = context.view
        for id in hasView ? view.changed.sorted() : view.byId.keys.sorted() {
            let topic = view.topic(id).flatMap { $0.configuration.tiering == nil ? nil : $0 }
            guard topic != nil || tieredTopics.contains(id) else { continue }
            if topic == nil { tieredTopics.remove(id) } else { tieredTopics.insert(id) }
            for index in Set(topics[id]?.keys.map(\.self) ?? []).union(topic?.replicas.keys.map(\.self) ?? []).sorted() {
                // Its retention may have changed.
                replica(TopicIdPartition(id, index))?.trimming.next = now
            }
        }
        hasView = true
        guard isTicking || context.node.configuration.hasBucket || !tieredTopics.isEmpty else { return }
        catalog.updateView()
        if !exchange(&isTicking, with: true) { tick() }
    }

    /// The replica in its present role; nil if it has nothing to do with the bucket.
    func replica(_ key: TopicIdPartition) -> TieredReplica? {
        let topic = tieredTopics.contains(key.topicId) ? context.view.topic(key.topicId) : nil
        let known = topics[key.topicId]?[key.partition]
        guard let configuration = topic?.configuration.tiering, let replica = topic?.replicas[key.partition] else {
            known?.isReplaced = true
            known?.log.remote = nil
            topics[key.topicId]?[key.partition] = nil
            if topics[key.topicId]?.isEmpty ?? false { topics[key.topicId] = nil }
            return nil
        }
        let role = TieredReplica.Role(replica, configuration.id(key.topicId))
        if let known, known.replica === replica, known.role == role {
            known.configuration = configuration
            return known
        }
        known?.isReplaced = true
        let remote = RemoteLog(
            key, ObjectFolder(role.id, key.partition), truncationCount: role.truncationCount, context.node.environment.clock,
            order: downloads.receiver)
        let made = TieredReplica(replica, role, remote, configuration, at: now)
        topics[key.topicId, default: [:]][key.partition] = made
        replica.log.remote = remote
        // They order anew what they wait for.
        if replica.log.view.reachesBucket { replica.wakeReaders() }
        return made
    }

    private func tick() {
        guard !bucket.isClosed else { return }
        _ = context.loop.schedule(at: now + BucketService.tickInterval * (topics.isEmpty ? 5 : 1)) { [weak self] in self?.tick() }
        guard context.node.brokerEpoch >= 0, !context.node.isStopping else { return }
        ownership.check()
        writers.check()
        catalog.check()
        if unvisited.isEmpty {
            unvisited = topics.keys.sorted().flatMap { id in (topics[id] ?? [:]).keys.sorted().map { TopicIdPartition(id, $0) } }
        }
        for _ in 0..<BucketService.visitsPerTick {
            guard let key = unvisited.popLast() else { break }
            if let entry = replica(key) { visit(entry) }
        }
        listings.begin()
        uploads.begin()
        localCopies.begin()
        deletions.begin()
        downloads.tick()
    }

    private func visit(_ entry: TieredReplica) {
        listings.visit(entry)
        if entry.role.leads {
            uploads.visit(entry)
            deletions.visit(entry)
        }
        localCopies.visit(entry)
    }

    /// The bucket has lost its contents, so nothing that this broker remembers about it is true.
    func forgetContents() {
        writers.reset()
        catalog.reset()
        for entry in topics.values.lazy.flatMap(\.values) { entry.listExpiry = now }
    }

    package func close() {
        bucket.isClosed = true
        downloads.close()
    }

    /// Nil on a node that has nothing to do with a bucket.
    package var sample: BucketSample? {
        guard isTicking else { return nil }
        bucket.traffic = bucket.traffic.filter { $0.key.isEmpty || context.view.topic($0.key) != nil }
        var sample = BucketSample()
        (sample.traffic, sample.problems) = (
            bucket.traffic, bucket.problems + [ownership.problem, uploads.problem].compactMap(\.self)
        )
        (sample.cacheBytes, sample.waitingReads, sample.unknownTopics) = (
            downloads.cache.byteCount, downloads.waitingCount, catalog.unknownCount
        )
        for entry in topics.values.lazy.flatMap(\.values) where entry.role.leads {
            let start = entry.log.startOffset
            entry.sizes.foreignWriters = ownership.isReadOnly ? 0 : entry.foreignEnds.count { $1 > start && !writers.isTrusted($0) }
            sample.sizes[entry.topic, default: BucketSample.Sizes()].add(entry.sizes)
        }
        return sample
    }
}

extension BucketSample.Sizes {
    fileprivate mutating func add(_ other: Self) {
        (bytes, objects, missing) = (bytes + other.bytes, objects + other.objects, missing + other.missing)
        (pendingBytes, pendingSegments) = (pendingBytes + other.pendingBytes, pendingSegments + other.pendingSegments)
        (deletedBytes, deletedObjects) = (deletedBytes + other.deletedBytes, deletedObjects + other.deletedObjects)
        unreadable += other.unreadable
        foreignWriters = max(foreignWriters, other.foreignWriters)
        lateness = max(lateness, other.lateness)
    }
}
