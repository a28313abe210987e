// Errors of consumer, share and streams groups. The codes and texts are Kafka's: clients act on the codes, and people search for the texts.

import Basics
package import WireProtocol

/// Why a request of a member is rejected.
package struct GroupError: Error, Hashable, Sendable {
    package var code: ErrorCode
    package var message: String?

    init(_ code: ErrorCode, _ message: String? = nil) {
        self.code = code
        self.message = message
    }

    static func unknownMember(_ memberId: String, _ groupId: String) -> GroupError {
        GroupError(.unknownMemberId, "Member \(memberId) is not a member of group \(groupId).")
    }

    static func fencedInstance(_ memberId: String, _ instance: String, by owner: String) -> GroupError {
        GroupError(
            .fencedInstanceId, "Static member \(memberId) with instance id \(instance) was fenced by member \(owner).")
    }

    static func fencedEpoch(_ epoch: Int32, known: Int32, of kind: String = "consumer") -> GroupError {
        let order = epoch > known ? "greater" : "smaller"
        return GroupError(
            .fencedMemberEpoch,
            "The \(kind) group member has a \(order) member epoch (\(epoch)) than the one known by the group "
                + "coordinator (\(known)). The member must abandon all its partitions and rejoin.")
    }

    static func subscriptionTooLarge(_ settings: GroupSettings) -> GroupError {
        GroupError(
            .invalidRequest,
            "The subscription is too large: the member must fit into a record of \(settings.recordBytesMax) bytes.")
    }

    var heartbeatResponse: ConsumerGroupHeartbeatResponse {
        ConsumerGroupHeartbeatResponse {
            $0.errorCode = code
            $0.errorMessage = message
        }
    }
}
