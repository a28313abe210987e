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
    /// How old the newest metadata of this node are; zero while it follows the quorum and has applied what is
    /// committed.
    package var lag: Duration
    /// How long records of this node waited until they were committed, while it led the quorum.
    package var commitTimes: Histogram
    /// Elections of replicas that were not in sync, by the controller of this node.
    package var uncleanElections: Int
    package var traffic: ChannelTraffic
    /// The time since each other voter has fetched from this node; empty unless it leads the quorum.
    package var voterSilence: [(voter: NodeId, time: Duration)] = []
    /// Nil unless this node runs the balancer.
    package var balance: BalanceStatus?

    /// Whether the node leads the quorum, or gets the metadata from its leader.
    package var isCurrent: Bool { role == .leader || role == .follower }
}

extension MetadataDriver {
    /// The present state of this replica of the quorum.
    package var status: QuorumStatus {
        var status = QuorumStatus(
            role: quorum.role, isVoter: quorum.isVoter, epoch: quorum.epoch, leader: quorum.leader ?? .none,
            votedFor: quorum.state.votedFor, endOffset: log.endOffset, highWatermark: quorum.highWatermark, lag: .zero,
            commitTimes: commitTimes, uncleanElections: uncleanElections, traffic: peers.quorumTraffic)
        if status.role == .leader {
            let voters = quorum.followers.filter { quorum.voters.contains($0.key) }.sorted { $0.key.id < $1.key.id }
            status.voterSilence = voters.map { ($0.key.id, loop.now - $0.lastFetch) }
        }
        status.balance = balancer?.status
        let isApplied = visibleEnd >= publishedImage.endOffset
        if !(status.isCurrent && isApplied), lastAppend != .none {
            let age = environment.clock.wallClock.milliseconds - lastAppend.milliseconds
            status.lag = .milliseconds(max(0, age))
        }
        return status
    }
}
