// Replication quotas (KIP-73) for bytes sent by leaders, bytes fetched by followers, and bytes copied between log
// directories.
//
// A quota counts the bytes of all throttled replicas but delays only those that are out of sync, so it never pushes a
// replica out of the ISR. It is checked before a chunk is sent and charged afterward, so an oversized chunk still gets
// through and delays the next one. Thread-safe.

package import Basics
import Configuration
import Partitions
import Synchronization

/// One replication quota and its measured byte rate.
package final class ReplicationQuota: Sendable {
    private let rateSetting: Setting<Int>
    private let rate: Mutex<ByteRate>

    init(_ rateSetting: Setting<Int>, windowCount: Int, windowSeconds: Int) {
        self.rateSetting = rateSetting
        rate = Mutex(
            ByteRate(
                sampleCount: windowCount,
                sampleDuration: .seconds(windowSeconds)))
    }

    package func isExceeded(_ service: ReplicaService, at now: Instant) -> Bool {
        let quota = service.setting(rateSetting)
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
    /// For moves between this node's log directories.
    let moves: ReplicationQuota
    /// For replicas that the balancer is moving to this broker.
    package let balancer = CopyThrottle()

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
    /// Whether the leader-side throttle applies to this partition on `broker`.
    package func isThrottledLeader(_ partition: Int32, on broker: NodeId) -> Bool {
        configuration.throttledLeaders.contains(partition: partition, broker: broker.rawValue)
    }

    /// Whether the follower-side throttle applies to this partition on `broker`.
    func isThrottledFollower(_ partition: Int32, on broker: NodeId) -> Bool {
        configuration.throttledFollowers.contains(partition: partition, broker: broker.rawValue)
    }
}
