// This node's view of the metadata quorum, for metrics and health checks.

package import Basics
import ClusterImage
import Environment
package import KafkaConnection
import Log
import Peers
package import Raft

package struct QuorumStatus: Sendable {
    package var role: Quorum.Role
    package var isVoter: Bool
    package var epoch: LeaderEpoch
    package var leader: NodeId
    package var votedFor: NodeId
    package var endOffset: Offset
    package var highWatermark: Offset
    /// The age of this node's newest metadata; zero while it is a leader or follower and has applied all committed
    /// records.
    package var lag: Duration
    /// The append-to-commit latency of records that this node appended as leader.
    package var commitLatency: Histogram
    /// The number of unclean leader elections that this node's controller has performed.
    package var uncleanElections: Int
    package var traffic: ChannelTraffic
    /// The time since each other voter last fetched; empty unless this node is the leader.
    package var timeSinceVoterFetch: [(voter: NodeId, time: Duration)] = []
    /// Nil unless this node runs the balancer.
    package var balance: BalanceStatus?

    /// Whether this node is the quorum leader or is following one.
    package var isLeaderOrFollower: Bool { role == .leader || role == .follower }
}

extension MetadataDriver {
    /// The current status of this quorum replica.
    package var status: QuorumStatus {
        var status = QuorumStatus(
            role: quorum.role, isVoter: quorum.isVoter, epoch: quorum.epoch, leader: quorum.leader ?? .none,
            votedFor: quorum.state.votedFor, endOffset: log.endOffset, highWatermark: quorum.highWatermark, lag: .zero,
            commitLatency: commitLatency, uncleanElections: uncleanElections, traffic: peers.quorumTraffic)
        if status.role == .leader {
            let voters = quorum.followers.filter { quorum.voters.contains($0.key) }.sorted { $0.key.id < $1.key.id }
            status.timeSinceVoterFetch = voters.map { ($0.key.id, loop.now - $0.lastFetchAt) }
        }
        status.balance = balancer?.status
        let isApplied = visibleEndOffset >= publishedImage.endOffset
        if !(status.isLeaderOrFollower && isApplied), lastAppendTimestamp != .none {
            let age = environment.clock.wallClock.milliseconds - lastAppendTimestamp.milliseconds
            status.lag = .milliseconds(max(0, age))
        }
        return status
    }
}
