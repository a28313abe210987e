// A consumer group member, stored as two records: its metadata and its current assignment.
//
// Each partition carries the epoch in which it was assigned (KIP-1251). A partition can go to another member only once
// it is in neither `assigned` nor `revoking`.

package import Basics
package import KafkaProtocol

/// Partitions of a member, with the epoch in which each was assigned to it.
package typealias OwnedPartitions = [Uuid: [Int32: Int32]]

/// A member of a consumer group.
package struct ConsumerGroupMember: Sendable, Equatable {
    /// The state of reconciliation between the current and the target assignment.
    package enum State: Int8, Sendable {
        /// The member has its target assignment.
        case stable = 0
        /// The member has partitions to revoke, and keeps its epoch until it has revoked them.
        case unrevoked = 1
        /// The member waits for partitions that others have not revoked yet.
        case unreleased = 2
        /// A state written by a newer release.
        case unknown = 127
    }

    package let id: String
    package var epoch: Int32 = 0
    package var previousEpoch: Int32 = -1
    package var state = State.stable
    package var instanceId: String?
    package var rackId: String?
    package var rebalanceTimeoutMs: Int32 = -1
    package var clientId = ""
    package var clientHost = ""
    /// Names of the subscribed topics, ascending.
    package var topics: [String] = []
    /// The subscription regex; empty if there is none.
    package var pattern = ""
    package var assignor: String?
    /// Set only for a classic-protocol member.
    package var classic: ConsumerGroupMemberMetadataValue.ClassicMemberMetadata?
    package var assigned: OwnedPartitions = [:]
    package var revoking: OwnedPartitions = [:]

    /// Member epochs with a special meaning in requests.
    package static let joinEpoch: Int32 = 0
    package static let leaveEpoch: Int32 = -1
    package static let staticLeaveEpoch: Int32 = -2

    package init(id: String) { self.id = id }

    /// Copies a static member that rejoined with a new member ID.
    init(_ member: ConsumerGroupMember, id: String) {
        self.init(id: id)
        apply(member.metadataRecord)
        state = member.state
        assigned = member.assigned
        revoking = member.revoking
        previousEpoch = 0
    }

    package var usesClassicProtocol: Bool { classic != nil }

    /// The assigned partitions, without their epochs.
    var assignedPartitions: TopicAssignment { assigned.mapValues { $0.keys.sorted() } }

    /// The partitions that the member may fetch: those assigned to it, and those that it has yet to revoke.
    var ownedPartitions: TopicAssignment {
        let all = assigned.merging(revoking) { $0.merging($1) { given, _ in given } }
        return all.mapValues { $0.keys.sorted() }
    }

    /// Whether the member has converged on the target assignment for `epoch`.
    func isReconciled(to epoch: Int32) -> Bool { state == .stable && self.epoch == epoch }

    /// Sets the epoch and saves the old one in `previousEpoch`.
    mutating func updateEpoch(_ epoch: Int32) {
        previousEpoch = self.epoch
        self.epoch = epoch
    }

    // MARK: Records

    mutating func apply(_ value: ConsumerGroupMemberMetadataValue) {
        instanceId = value.instanceId
        rackId = value.rackId
        clientId = value.clientId
        clientHost = value.clientHost
        topics = value.subscribedTopicNames.sortedUnique()
        pattern = value.subscribedTopicRegex ?? ""
        rebalanceTimeoutMs = value.rebalanceTimeoutMs
        assignor = value.serverAssignor
        classic = value.classicMemberMetadata
    }

    mutating func apply(_ value: ConsumerGroupCurrentMemberAssignmentValue) {
        epoch = value.memberEpoch
        previousEpoch = value.previousMemberEpoch
        state = State(rawValue: value.state) ?? .unknown
        assigned = ConsumerGroupMember.owned(value.assignedPartitions, epoch: max(epoch, 0))
        revoking = ConsumerGroupMember.owned(value.partitionsPendingRevocation, epoch: max(epoch, 0))
    }

    /// Applies the tombstone of the current assignment.
    mutating func clearAssignment() {
        epoch = ConsumerGroupMember.leaveEpoch
        previousEpoch = ConsumerGroupMember.leaveEpoch
        assigned = [:]
        revoking = [:]
    }

    var metadataRecord: ConsumerGroupMemberMetadataValue {
        ConsumerGroupMemberMetadataValue {
            $0.instanceId = instanceId
            $0.rackId = rackId
            $0.clientId = clientId
            $0.clientHost = clientHost
            $0.subscribedTopicNames = topics
            $0.subscribedTopicRegex = pattern
            $0.rebalanceTimeoutMs = rebalanceTimeoutMs
            $0.serverAssignor = assignor
            $0.classicMemberMetadata = classic
        }
    }

    var currentAssignmentRecord: ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            $0.memberEpoch = epoch
            $0.previousMemberEpoch = previousEpoch
            $0.state = state.rawValue
            $0.assignedPartitions = ConsumerGroupMember.listed(assigned)
            $0.partitionsPendingRevocation = ConsumerGroupMember.listed(revoking)
        }
    }

    private typealias Listed = ConsumerGroupCurrentMemberAssignmentValue.TopicPartitions

    /// Records from before KIP-1251 have no per-partition epochs, so the member epoch is used.
    private static func owned(_ listed: [Listed], epoch: Int32) -> OwnedPartitions {
        var owned: OwnedPartitions = [:]
        for topic in listed {
            let epochs = topic.assignmentEpochs ?? []
            for (index, partition) in topic.partitions.enumerated() {
                owned[topic.topicId, default: [:]][partition] = index < epochs.count ? epochs[index] : epoch
            }
        }
        return owned
    }

    private static func listed(_ owned: OwnedPartitions) -> [Listed] {
        owned.sorted { $0.key < $1.key }.map { id, partitions in
            let ascending = partitions.sorted { $0.key < $1.key }
            return Listed {
                $0.topicId = id
                $0.partitions = ascending.map(\.key)
                $0.assignmentEpochs = ascending.map(\.value)
            }
        }
    }
}

extension ConsumerGroupMemberMetadataValue.ClassicMemberMetadata {
    init(sessionTimeoutMs: Int32, protocols: [MemberProtocol]) {
        self.init()
        self.sessionTimeoutMs = sessionTimeoutMs
        supportedProtocols = protocols.map { entry in
            .init {
                $0.name = entry.name
                $0.metadata = entry.metadata
            }
        }
    }
}
