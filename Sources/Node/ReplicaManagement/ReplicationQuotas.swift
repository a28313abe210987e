// Quotas for replication (KIP-73): the bytes that a leader sends to throttled followers, that a follower fetches for
// throttled replicas, and that folder moves copy.
//
// A quota delays only replicas that are not in sync, so that it never removes one from the in-sync set, but it counts
// the bytes of all throttled replicas. It is checked before a piece is sent and counts the piece afterwards: a piece
// larger than the quota passes, and the next one waits. Any thread may call.

package import Basics
import Configuration
import Partitions
import Synchronization

/// One quota with the present rate.
package final class ReplicationQuota: Sendable {
    private let key: Setting<Int>
    private let rate: Mutex<ByteRate>

    init(_ key: Setting<Int>, windowCount: Int, windowSeconds: Int) {
        self.key = key
        rate = Mutex(
            ByteRate(
                count: windowCount,
                length: .seconds(windowSeconds)))
    }

    package func isExceeded(_ service: ReplicaService, at now: Instant) -> Bool {
        let quota = service.setting(key)
        guard quota < .max else { return false }
        return rate.withLock { $0.rate(at: now) } > Double(quota)
    }

    package func record(_ bytes: Int, at now: Instant) {
        guard bytes > 0 else { return }
        rate.withLock { $0.record(bytes, at: now) }
    }
}

package struct ReplicationQuotas: Sendable {
    package let leader: ReplicationQuota
    let follower: ReplicationQuota
    let moves: ReplicationQuota
    package let balance = CopyThrottle()

    init(_ node: NodeConfiguration) {
        leader = ReplicationQuota(
            BrokerKeys.leaderReplicationThrottledRate, windowCount: node[BrokerKeys.replicationQuotaWindowNum],
            windowSeconds: node[BrokerKeys.replicationQuotaWindowSizeSeconds])
        follower = ReplicationQuota(
            BrokerKeys.followerReplicationThrottledRate, windowCount: node[BrokerKeys.replicationQuotaWindowNum],
            windowSeconds: node[BrokerKeys.replicationQuotaWindowSizeSeconds])
        moves = ReplicationQuota(
            BrokerKeys.replicaAlterLogDirsIoMaxBytesPerSecond,
            windowCount: node[BrokerKeys.alterLogDirsReplicationQuotaWindowNum],
            windowSeconds: node[BrokerKeys.alterLogDirsReplicationQuotaWindowSizeSeconds])
    }
}

extension TopicView {
    /// Whether `broker`'s replica is throttled where it leads.
    package func isThrottledLeader(_ partition: Int32, on broker: NodeId) -> Bool {
        configuration.throttledLeaders.contains(partition: partition, broker: broker.rawValue)
    }

    /// Whether `broker`'s replica is throttled where it follows.
    func isThrottledFollower(_ partition: Int32, on broker: NodeId) -> Bool {
        configuration.throttledFollowers.contains(partition: partition, broker: broker.rawValue)
    }
}
