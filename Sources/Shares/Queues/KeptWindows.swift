// Loads the windows that have work when no member is there: those of the groups that must do the records of a topic, and, if records of the
// topic expire, those of groups with dead letters. A window is loaded when this node leads a partition that has records, so that an empty
// queue costs a watcher and nothing else. The fetch of a member loads its window at once; of the others 1,000 are loaded at a time.
//
// Owner: a loop. It has the groups of `LocalShareGroups`.

import Basics
import ClusterImage
import Configuration
import Environment
import Log
import Metadata
import Operations
import Replicas
import Replication
import Synchronization

final class KeptWindows {
    /// Groups with dead letters of which a leader asks whether they read a topic.
    private static let letterGroupsMax = 1000

    private unowned let groups: LocalShareGroups
    /// Windows that are loaded when their partition gets a record.
    private var watched: Set<SharePartitionKey> = []
    private var turns = LoadingTurns<SharePartitionKey>(loadingMax: 1000)
    private var willLoad = false
    /// Groups of this loop that have a topic for dead letters, and are not those of queues.
    private var letterGroups: Set<String> = []
    /// Topics that are no queues, whose records expire, and of which this node leads a partition.
    private var expiring: Set<Uuid> = []
    /// Topics of which this node shall lead a partition and does not yet. A later view comes when it does, without naming them.
    private(set) var lateTopics: Set<Uuid> = []
    var isClosed = false

    init(_ groups: LocalShareGroups) { self.groups = groups }

    private var context: LoopContext { groups.context }

    // MARK: Following the cluster

    /// Applies the configuration of a group.
    func updateGroup(_ id: String) {
        guard groups.owns(id) else { return }
        let hasLetters = !context.view.image.configuration(.group, id)[DeadLetters.nameKey, default: ""].isEmpty
        guard hasLetters, context.view.topic(id)?.configuration.queue.isQueue != true else { return _ = letterGroups.remove(id) }
        guard letterGroups.count < KeptWindows.letterGroupsMax, letterGroups.insert(id).inserted else { return }
        for topic in expiring.sorted().compactMap(context.view.topic) { keep([id], of: topic) }
    }

    /// Applies the configuration and the leaders of a topic.
    func updateTopic(_ id: Uuid) {
        lateTopics.remove(id)
        expiring.remove(id)
        guard let topic = context.view.topic(id) else { return }
        let queue = topic.configuration.queue
        let expires = queue.ttl != nil || topic.replicas.values.contains { $0.hasSeenTtl.load(ordering: .relaxed) }
        guard queue.isUsed || expires else { return }
        for (index, replica) in topic.replicas {
            guard let partition = topic.image.partitions[index], partition.leader == context.node.nodeId else { continue }
            if replica.leaderEpoch != partition.leaderEpoch { lateTopics.insert(id) }
            if expires, !queue.isQueue { expiring.insert(id) }
        }
        keep(
            queue.groups(ofTopic: topic.name).filter(groups.owns) + (expiring.contains(id) ? letterGroups.sorted() : []), of: topic)
    }

    private func keep(_ ids: [String], of topic: TopicView) {
        for index in topic.replicas.keys.sorted() {
            for id in ids { keep(SharePartitionKey(groupId: id, topicId: topic.id, partition: index)) }
        }
    }

    // MARK: Loading

    /// The partition of `key`, if this node leads it and the window shall be loaded.
    private func replica(_ key: SharePartitionKey) -> Partition? {
        guard !isClosed, groups.isServed, let topic = context.view.topic(key.topicId), let replica = topic.replicas[key.partition],
            replica.leaderEpoch != nil, groups.groups[key.groupId]?.partitions[TopicIdPartition(key.topicId, key.partition)] == nil
        else { return nil }
        let isNamed = topic.configuration.queue.groups(ofTopic: topic.name).contains(key.groupId)
        return isNamed || (expiring.contains(key.topicId) && letterGroups.contains(key.groupId)) ? replica : nil
    }

    /// Loads the window in its turn, or when its partition has records.
    func keep(_ key: SharePartitionKey) {
        guard let replica = replica(key) else { return }
        if !replica.hasRecords, watched.contains(key) || watch(replica, key) { return }
        if turns.add(key) { loadSoon() }
    }

    /// Returns false if the partition has records by now. A change of the leader ends the watch, too.
    private func watch(_ replica: Partition, _ key: SharePartitionKey) -> Bool {
        let groups = Confined(groups, to: context.loop)
        let token = replica.watch(above: replica.log.startOffset) {
            groups.confinement.post {
                groups.value.kept.watched.remove(key)
                groups.value.kept.keep(key)
            }
        }
        if token != nil { watched.insert(key) }
        return token != nil
    }

    private func loadSoon() {
        guard !willLoad, turns.hasNext else { return }
        willLoad = true
        context.loop.runNext { [self, groups] in
            willLoad = false
            for key in turns.takeNext() { load(key, groups) }
            loadSoon()
        }
    }

    private func load(_ key: SharePartitionKey, _ groups: LocalShareGroups) {
        guard let replica = replica(key), let epoch = replica.leaderEpoch else { return }
        turns.begin(key)
        _ = groups.group(key.groupId, opens: true)?.leader(of: replica, in: epoch)
    }

    /// Loads the window of the queue `name` before those that wait, if it has records.
    func loadAtOnce(ofQueue name: String) {
        guard let topic = context.view.topic(name), topic.configuration.queue.isQueue, topic.replicas[0]?.hasRecords ?? false else {
            return
        }
        load(SharePartitionKey(groupId: name, topicId: topic.id, partition: 0), groups)
    }

    /// The window is loaded, or cannot be.
    func finishLoading(_ key: SharePartitionKey) { if turns.finish(key) { loadSoon() } }

    /// A window was given up. One that has failed is loaded again only for a group that must do the records, and after a delay.
    func handleEnd(of partition: SharePartitionLeader, hasFailed: Bool) {
        let key = partition.stateKey
        guard hasFailed else { return partition.isKept ? keep(key) : () }
        guard partition.duties != nil else { return }
        _ = context.loop.schedule(at: context.loop.now + .seconds(1)) { [groups] in groups.kept.keep(key) }
    }
}

extension Partition {
    /// Whether the log has committed records.
    var hasRecords: Bool { log.startOffset < highWatermark }
}
