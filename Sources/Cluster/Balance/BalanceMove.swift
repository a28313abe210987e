// One move of a plan: another leader for a partition, or another broker for one of its replicas.

package import Basics

package struct BalanceMove: Equatable, Sendable {
    package enum Kind: String, Sendable {
        /// Another replica becomes the preferred leader, and leads. Nothing is copied.
        case leader
        /// A new replica is copied, and the old one is removed when the new one is in sync.
        case replica
    }

    package enum Reason: String, CaseIterable, Sendable {
        /// The broker has been down for `martlet.balance.replace.after.ms`.
        case lost
        case drain
        /// The preferred leader does not lead.
        case preferred
        /// One broker leads more traffic, or more partitions, than another one.
        case load
        /// Replicas share a rack, and need not.
        case rack
        /// One disk is fuller than another one.
        case disk
    }

    package var partition: TopicPartition
    package var kind: Kind
    package var from: NodeId
    package var to: NodeId
    package var reason: Reason
    /// What is copied.
    package var bytes: Int
    /// The reason with its figures, for people.
    package var explanation: String
}

/// A move with what is needed to carry it out.
package struct PlannedMove: Sendable {
    package var move: BalanceMove
    package var id: TopicIdPartition
    /// The replicas afterwards, the preferred leader first.
    package var replicas: [NodeId]
    /// Whether it can begin before the other moves of the plan have ended.
    var isDue: Bool
    /// Whether the partition gets another preferred leader.
    var changesLeader: Bool
}
