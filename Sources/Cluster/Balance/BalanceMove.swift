// One move in a balancer plan: changing a partition's leader, or moving one of its replicas to another broker.

package import Basics

package struct BalanceMove: Equatable, Sendable {
    package enum Kind: String, Sendable {
        /// Another replica becomes the preferred leader and is elected. No data is copied.
        case leader
        /// A new replica is copied, and the old one is removed when the new one is in sync.
        case replica
    }

    package enum Reason: String, CaseIterable, Sendable {
        /// The broker has been down for `martlet.balance.replace.after.ms`.
        case lost
        case drain
        /// The current leader is not the preferred leader.
        case preferred
        /// One broker leads more traffic, or more partitions, than another one.
        case load
        /// Replicas share a rack although they could be spread out.
        case rack
        /// One disk is fuller than another one.
        case disk
    }

    package var partition: TopicPartition
    package var kind: Kind
    package var from: NodeId
    package var to: NodeId
    package var reason: Reason
    /// The number of bytes to copy.
    package var bytes: Int
    /// A human-readable reason, with the relevant figures.
    package var explanation: String
}

/// A move together with the information needed to execute it.
package struct PlannedMove: Sendable {
    package var move: BalanceMove
    package var id: TopicIdPartition
    /// The replica assignment after the move, preferred leader first.
    package var replicas: [NodeId]
    /// Whether the move can start without waiting for other moves in the plan.
    var canStartNow: Bool
    /// Whether the preferred leader changes.
    var changesLeader: Bool
}
