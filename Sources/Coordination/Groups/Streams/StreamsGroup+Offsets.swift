// Which members of a streams group may commit and fetch offsets.
//
// Only the member that runs a task may commit for its partitions. The current epoch alone does not prove this: a member
// that has yet to open a task reports it as revoked, and may open it after the task has moved on. An older epoch is
// valid if the member already had the task then, because the response with the new epoch may still be in flight.

import Basics
import KafkaProtocol

extension StreamsGroup {
    /// Validates the sender of an offset commit. `version` is the OffsetCommit API version.
    func validateCommit(_ commit: OffsetCommit, isTransactional: Bool, version: Int16, isPaused: Bool)
        -> CommitPermission
    {
        let received = commit.epoch
        // Admin clients send no epoch.
        if received < 0, members.isEmpty { return .granted }
        if received < 0, commit.memberId.isEmpty, commit.instance == nil {
            // A transactional commit may omit the member. An admin commit is safe while an operator has paused the
            // group and its members own no tasks, because no member can overwrite it.
            if isTransactional && received == -1 || isPaused && owners.isEmpty { return .granted }
        }
        guard let member = members[commit.memberId] else { return .rejected(.unknownMemberId) }
        // Versions before 9 carry a generation ID instead of a member epoch.
        if !isTransactional, version < 9 { return .rejected(.unsupportedVersion) }
        return received > member.epoch ? .rejected(.staleMemberEpoch) : .perPartition(.staleMemberEpoch)
    }

    /// Whether a commit in the member's current or an older epoch is valid for this partition.
    func mayCommit(_ topic: String, partition: Int32, by memberId: String, epoch received: Int32) -> Bool {
        guard let member = members[memberId] else { return false }
        guard let subtopologies = subtopologiesByTopic[topic] else { return received == member.epoch }
        return subtopologies.contains {
            member.taskEpochs[TaskId($0, partition: partition)].map { $0 <= received } ?? false
        }
    }

    /// Returns the error for an OffsetFetch with this member ID and epoch, or nil if it is valid.
    func validateFetch(_ memberId: String?, epoch received: Int32) -> ErrorCode? {
        guard let memberId else { return received < 0 ? nil : .unknownMemberId }
        guard let member = members[memberId] else { return .unknownMemberId }
        return received == member.epoch ? nil : .staleMemberEpoch
    }

    /// While it has members, the group is subscribed to the topics that its tasks read.
    func isSubscribed(to topic: String) -> Bool { !members.isEmpty && subtopologiesByTopic[topic] != nil }
}
