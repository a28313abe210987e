// Errors of consumer, share and streams groups. Codes and messages match Kafka's, because clients act on the codes and
// users search for the messages.

import Basics
package import KafkaProtocol

/// The reason a member's request was rejected.
package struct GroupError: Error, Hashable, Sendable {
    package var code: ErrorCode
    package var message: String?

    init(_ code: ErrorCode, message: String? = nil) {
        self.code = code
        self.message = message
    }

    static func unknownMember(_ memberId: String, groupId: String) -> GroupError {
        GroupError(.unknownMemberId, message: "Member \(memberId) is not a member of group \(groupId).")
    }

    /// Returns an error for the first blank field. `fields` pairs request values with field names; nil values are
    /// skipped.
    static func firstEmpty(_ fields: [(text: String?, field: String)]) -> GroupError? {
        fields.first { $0.text?.utf8.allSatisfy { $0 <= 32 } ?? false }.map {
            GroupError(.invalidRequest, message: "\($0.field) can't be empty.")
        }
    }

    static func wrongGroupType(_ groupId: String, expected kind: String) -> GroupError {
        GroupError(.groupIdNotFound, message: "Group \(groupId) is not a \(kind) group.")
    }

    static func full(_ kind: String, maxSize: Int) -> GroupError {
        GroupError(
            .groupMaxSizeReached, message: "The \(kind) group has reached its maximum capacity of \(maxSize) members.")
    }

    static func unknownInstance(_ instance: String) -> GroupError {
        GroupError(.unknownMemberId, message: "Instance id \(instance) is unknown.")
    }

    static func unreleasedInstance(_ memberId: String, instance: String, owner: String) -> GroupError {
        GroupError(
            .unreleasedInstanceId,
            message:
                """
                Static member \(memberId) with instance id \(instance) cannot join the group because the instance \
                id is owned by \(owner) member.
                """)
    }

    static func fencedInstance(_ memberId: String, instance: String, by owner: String) -> GroupError {
        GroupError(
            .fencedInstanceId,
            message: "Static member \(memberId) with instance id \(instance) was fenced by member \(owner).")
    }

    static func fencedEpoch(_ epoch: Int32, known: Int32, of kind: String = "consumer") -> GroupError {
        let order = epoch > known ? "greater" : "smaller"
        return GroupError(
            .fencedMemberEpoch,
            message: "The \(kind) group member has a \(order) member epoch (\(epoch)) than the one known by the group "
                + "coordinator (\(known)). The member must abandon all its partitions and rejoin.")
    }

    static func subscriptionTooLarge(_ settings: GroupSettings) -> GroupError {
        GroupError(
            .invalidRequest,
            message:
                """
                The subscription is too large: the member metadata must fit into a record of \
                \(settings.maxRecordBytes) bytes.
                """)
    }

    var heartbeatResponse: ConsumerGroupHeartbeatResponse {
        ConsumerGroupHeartbeatResponse {
            $0.errorCode = code
            $0.errorMessage = message
        }
    }
}
