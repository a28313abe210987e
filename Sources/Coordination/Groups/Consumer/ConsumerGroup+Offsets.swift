// Which members of a consumer group may commit and fetch offsets.
//
// A commit for a partition is valid in the member's current epoch, and in an older one if the member already owned the
// partition then (KIP-1251): the response with the new epoch may still be in flight.

package import Basics
package import KafkaProtocol

/// Whether a member may commit offsets.
package enum CommitPermission: Hashable, Sendable {
    case granted
    case rejected(ErrorCode)
    /// Granted if `mayCommit` is true for each partition; otherwise the whole commit gets this error.
    case perPartition(ErrorCode)
}

extension ConsumerGroup {
    /// Validates the sender of an offset commit. `version` is the OffsetCommit API version, ignored for transactional
    /// commits.
    package func validateCommit(
        _ memberId: String, instance: String?, epoch received: Int32, isTransactional: Bool, version: Int16,
        isPaused: Bool = false
    ) -> CommitPermission {
        // Admin clients and consumers with manual assignment send no epoch.
        if received < 0, members.isEmpty { return .granted }
        // While an operator has paused the group and its members own no partitions, an admin commit is safe, because no
        // member can overwrite it.
        if received < 0, memberId.isEmpty, instance == nil, isPaused, ownsNothing { return .granted }
        if isTransactional, received == -1, memberId.isEmpty, instance == nil { return .granted }
        if let instance, let owner = staticMembers[instance], owner != memberId,
            canReplace(instance, from: owner, memberId: memberId)
        {
            return .rejected(.fencedInstanceId)
        }
        guard let member = members[memberId] else { return .rejected(.unknownMemberId) }
        // Versions before 9 carry a generation ID instead of a member epoch.
        if !isTransactional, version < 9, !member.usesClassicProtocol { return .rejected(.unsupportedVersion) }
        if received == member.epoch { return .granted }
        let code: ErrorCode = member.usesClassicProtocol ? .illegalGeneration : .staleMemberEpoch
        return received > member.epoch ? .rejected(code) : .perPartition(code)
    }

    /// Whether a member that lost its instance ID to `owner` could reclaim it by rejoining (KIP-345), as it would try
    /// to after UNKNOWN_MEMBER_ID. A consumer-protocol member can take over an instance ID only after its owner has
    /// left.
    private func canReplace(_ instance: String, from owner: String, memberId: String) -> Bool {
        let usesClassicProtocol = memberId.hasPrefix(ConsumerGroup.classicIdPrefix(instance))
        return usesClassicProtocol || members[owner]?.usesClassicProtocol ?? true
    }

    /// The prefix of the member IDs of static classic members.
    static func classicIdPrefix(_ instance: String) -> String { instance + "-" }

    /// Whether a commit in an older epoch is still valid for this partition.
    package func mayCommit(_ topic: Uuid, partition: Int32, by memberId: String, epoch received: Int32) -> Bool {
        guard let member = members[memberId], received <= member.epoch else { return false }
        let assignmentEpoch = member.assigned[topic]?[partition] ?? member.revoking[topic]?[partition]
        return assignmentEpoch.map { $0 <= received } ?? false
    }

    /// Returns the error for an OffsetFetch with this member ID and epoch, or nil if it is valid.
    package func validateFetch(_ memberId: String?, epoch received: Int32) -> ErrorCode? {
        guard let memberId else { return received < 0 ? nil : .unknownMemberId }
        guard let member = members[memberId] else { return .unknownMemberId }
        if received == member.epoch { return nil }
        return member.usesClassicProtocol ? .illegalGeneration : .staleMemberEpoch
    }
}
