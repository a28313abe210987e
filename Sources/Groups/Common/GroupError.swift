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

    /// `texts` has the fields of a request with their names; nil where a field may be missing, and is.
    static func firstEmpty(_ texts: [(text: String?, field: String)]) -> GroupError? {
        texts.first { $0.text?.utf8.allSatisfy { $0 <= 32 } ?? false }.map {
            GroupError(.invalidRequest, "\($0.field) can't be empty.")
        }
    }

    static func otherKind(_ groupId: String, than kind: String) -> GroupError {
        GroupError(.groupIdNotFound, "Group \(groupId) is not a \(kind) group.")
    }

    static func full(_ kind: String, sizeMax: Int) -> GroupError {
        GroupError(.groupMaxSizeReached, "The \(kind) group has reached its maximum capacity of \(sizeMax) members.")
    }

    static func unknownInstance(_ instance: String) -> GroupError {
        GroupError(.unknownMemberId, "Instance id \(instance) is unknown.")
    }

    static func unreleasedInstance(_ memberId: String, _ instance: String, owner: String) -> GroupError {
        GroupError(
            .unreleasedInstanceId,
            "Static member \(memberId) with instance id \(instance) cannot join the group because the instance id is owned by "
                + "\(owner) member.")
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
