// Loads the share partitions that have work even without members: those of a queue's required groups
// (`martlet.queue.groups`), and those of groups that dead-letter expired records.
//
// Loading waits until this node leads the partition and it has records, so an empty queue costs only a watcher. At most
// 1,000 load at a time; a member's fetch bypasses that limit.
//
// Loading reads a share partition's state from the share coordinator and starts its `SharePartitionLeader`, which then
// enforces expiry, length limits and retention.
//
// Owner: one event loop.

import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import Log
import MetadataService
import Partitions
import ReplicaManagement
import Synchronization

final class SharePartitionPreloader {
    /// Limits how many dead-lettering groups are probed for state in each topic with expiring records.
    private static let maxDeadLetterGroups = 1000

    private unowned let groups: LocalShareGroups
    /// Share partitions that load when their log gets a record.
    private var watched: Set<SharePartitionKey> = []
    private var limiter = LoadLimiter<SharePartitionKey>(maxLoading: 1000)
    private var isLoadScheduled = false
    /// This loop's groups that have a dead-letter topic, except those of queues.
    private var deadLetterGroups: Set<String> = []
    /// Non-queue topics with expiring records and a local leader.
    private var expiringTopics: Set<Uuid> = []
    /// Topics with a partition that this node is about to lead. The view update after the role change does not list
    /// them as changed.
    private(set) var pendingLeaderTopics: Set<Uuid> = []
    var isClosed = false

    init(_ groups: LocalShareGroups) { self.groups = groups }

    private var context: LoopContext { groups.context }

    // MARK: Metadata changes

    /// Applies the configuration of a group.
    func updateGroup(_ id: String) {
        guard groups.owns(id) else { return }
        let hasDeadLetterTopic = !context.view.image.configuration(.group, name: id)[
            DeadLetterWriter.topicSetting, default: ""
        ].isEmpty
        guard hasDeadLetterTopic, context.view.topic(id)?.configuration.queue.isQueue != true else {
            _ = deadLetterGroups.remove(id)
            return
        }
        guard deadLetterGroups.count < SharePartitionPreloader.maxDeadLetterGroups, deadLetterGroups.insert(id).inserted
        else { return }
        for topic in expiringTopics.sorted().compactMap(context.view.topic) { preload([id], of: topic) }
    }

    /// Applies the configuration and the leaders of a topic.
    func updateTopic(_ id: Uuid) {
        pendingLeaderTopics.remove(id)
        expiringTopics.remove(id)
        guard let topic = context.view.topic(id) else { return }
        let queue = topic.configuration.queue
        let expires = queue.ttl != nil || topic.replicas.values.contains { $0.hasSeenTtl.load(ordering: .relaxed) }
        guard queue.usesQueueFeatures || expires else { return }
        for (index, replica) in topic.replicas {
            guard let partition = topic.image.partitions[index], partition.leader == context.node.nodeId else {
                continue
            }
            if replica.leaderEpoch != partition.leaderEpoch { pendingLeaderTopics.insert(id) }
            if expires, !queue.isQueue { expiringTopics.insert(id) }
        }
        preload(
            queue.groups(ofTopic: topic.name).filter(groups.owns)
                + (expiringTopics.contains(id) ? deadLetterGroups.sorted() : []), of: topic)
    }

    private func preload(_ ids: [String], of topic: TopicView) {
        for index in topic.replicas.keys.sorted() {
            for id in ids { preload(SharePartitionKey(groupId: id, topicId: topic.id, partition: index)) }
        }
    }

    // MARK: Loading

    /// Returns the replica if this node leads it and the share partition needs loading.
    private func replica(_ key: SharePartitionKey) -> Partition? {
        guard !isClosed, groups.isEnabled, let topic = context.view.topic(key.topicId),
            let replica = topic.replicas[key.partition], replica.leaderEpoch != nil,
            groups.groups[key.groupId]?.partitions[TopicIdPartition(key.topicId, partition: key.partition)] == nil
        else { return nil }
        let isRequiredGroup = topic.configuration.queue.groups(ofTopic: topic.name).contains(key.groupId)
        return isRequiredGroup || (expiringTopics.contains(key.topicId) && deadLetterGroups.contains(key.groupId))
            ? replica : nil
    }

    /// Queues the share partition for loading, now or when its log has records.
    func preload(_ key: SharePartitionKey) {
        guard let replica = replica(key) else { return }
        if !replica.hasRecords, watched.contains(key) || watch(replica, key: key) { return }
        if limiter.add(key) { scheduleLoad() }
    }

    /// Returns false if the log already has records. A leader change also triggers the watch.
    private func watch(_ replica: Partition, key: SharePartitionKey) -> Bool {
        let groups = Confined(groups, to: context.loop)
        let token = replica.watch(above: replica.log.startOffset) {
            groups.confinement.post {
                groups.value.preloader.watched.remove(key)
                groups.value.preloader.preload(key)
            }
        }
        if token != nil { watched.insert(key) }
        return token != nil
    }

    private func scheduleLoad() {
        guard !isLoadScheduled, limiter.hasNext else { return }
        isLoadScheduled = true
        context.loop.runNext { [self, groups] in
            isLoadScheduled = false
            for key in limiter.takeNext() { load(key, groups: groups) }
            scheduleLoad()
        }
    }

    private func load(_ key: SharePartitionKey, groups: LocalShareGroups) {
        guard let replica = replica(key), let epoch = replica.leaderEpoch else { return }
        limiter.begin(key)
        _ = groups.group(key.groupId, createsIfMissing: true)?.leader(of: replica, in: epoch)
    }

    /// Loads a nonempty queue ahead of the others.
    func loadImmediately(ofQueue name: String) {
        guard let topic = context.view.topic(name), topic.configuration.queue.isQueue,
            topic.replicas[0]?.hasRecords ?? false
        else {
            return
        }
        load(SharePartitionKey(groupId: name, topicId: topic.id, partition: 0), groups: groups)
    }

    /// Frees the loading slot, after success or failure.
    func finishLoading(_ key: SharePartitionKey) { if limiter.finish(key) { scheduleLoad() } }

    /// Reloads an unloaded share partition that still has work. After a failure, only a required group is retried, with
    /// a delay.
    func handleUnload(of partition: SharePartitionLeader, hasFailed: Bool) {
        let key = partition.stateKey
        guard hasFailed else {
            if partition.hasBackgroundWork {
                preload(key)
            }
            return
        }
        guard partition.retention != nil else { return }
        _ = context.loop.schedule(at: context.loop.now + .seconds(1)) { [groups] in groups.preloader.preload(key) }
    }
}

extension Partition {
    /// Whether the log has committed records.
    var hasRecords: Bool { log.startOffset < highWatermark }
}
