// Snapshots of a node's replicas, and their totals.

import Basics
import ClusterImage
import Log
import Partitions
import ReplicaManagement

/// A replica at one moment.
struct PartitionSample: Sendable {
    var id: TopicPartition
    var size: Int
    var startOffset: Offset
    var highWatermark: Offset
    /// Nil on a replica that does not lead.
    var leadership: Leadership?
    /// The partition as labels of a metric. Set by `PartitionTotals.addLabels`.
    fileprivate(set) var labels = ""

    struct Leadership: Sendable {
        var replicaCount: Int
        var inSyncCount: Int
        var minimumInSync: Int
        /// The slowest follower's lag in records.
        var followerLag: Int
        /// The first replica of the assignment leads.
        var isPreferred: Bool
    }

    init(_ partition: Partition, preferredLeader: NodeId?) {
        id = partition.id
        size = partition.log.size
        startOffset = partition.log.startOffset
        highWatermark = partition.highWatermark
        guard let leader = partition.leader else { return }
        let end = partition.log.endOffset
        leadership = Leadership(
            replicaCount: leader.followers.count + 1, inSyncCount: leader.inSync.count,
            minimumInSync: leader.minimumInSync,
            followerLag: leader.followers.compactMap(\.end).map { max(0, Int(end - $0)) }.max() ?? 0,
            isPreferred: preferredLeader == leader.localId)
    }
}

extension PartitionSample.Leadership {
    var isUnderReplicated: Bool { inSyncCount < replicaCount }
    var isUnderMinimum: Bool { inSyncCount < minimumInSync }
    var isAtMinimum: Bool { inSyncCount == minimumInSync }
}

struct PartitionTotals: Sendable {
    private(set) var all: [PartitionSample]
    private(set) var logBytes = 0
    private(set) var unsyncedBytes = 0
    private(set) var unsyncedSince: Instant?
    private(set) var leaderCount = 0
    private(set) var underReplicatedCount = 0
    private(set) var underMinimumCount = 0
    private(set) var atMinimumCount = 0
    private(set) var maxFollowerLag = 0
    /// Partitions that the node leads, with a transaction whose last record is older than `lateAfter`.
    private(set) var lateTransactionCount = 0

    init(_ view: ClusterView, now: Timestamp, lateAfter: Duration) {
        let partitions = view.replicas
        let limit = Timestamp(milliseconds: now.milliseconds - lateAfter.wholeMilliseconds)
        lateTransactionCount = partitions.count { partition in
            guard partition.log.firstUnstableOffset != nil, partition.leader != nil else { return false }
            return partition.log.producers.oldestOpenTime.map { $0 <= limit } ?? false
        }
        all = view.byId.values.flatMap { topic in
            topic.replicas.map { PartitionSample($1, preferredLeader: topic.image.partitions[$0]?.replicas.first) }
        }
        for partition in partitions {
            unsyncedBytes += partition.log.unsyncedBytes
            if let since = partition.log.unsyncedSince { unsyncedSince = min(unsyncedSince ?? since, since) }
        }
        for partition in all {
            logBytes += partition.size
            guard let leadership = partition.leadership else { continue }
            leaderCount += 1
            underReplicatedCount += leadership.isUnderReplicated ? 1 : 0
            underMinimumCount += leadership.isUnderMinimum ? 1 : 0
            atMinimumCount += leadership.isAtMinimum ? 1 : 0
            maxFollowerLag = max(maxFollowerLag, leadership.followerLag)
        }
    }

    /// Makes the labels that the metrics of partitions share.
    mutating func addLabels() {
        for index in all.indices {
            all[index].labels = MetricSample.text(
                ["topic", "partition"], values: [all[index].id.topic, "\(all[index].id.partition)"])
        }
    }
}
