// Validation of ConsumerGroupHeartbeat requests before they change the group.

import Basics
package import KafkaProtocol
import Patterns

extension ConsumerGroup {
    /// Runs the checks that do not depend on group state. Returns nil if the request is valid.
    package static func requestError(
        for request: ConsumerGroupHeartbeatRequest, version: Int16, settings: GroupSettings
    ) -> GroupError? {
        // Since version 1, the client generates the member ID (KIP-1082).
        let needsId = version >= 1 || request.memberEpoch > 0 || request.memberEpoch == ConsumerGroupMember.leaveEpoch
        let fields: [(String?, String)] = [
            (needsId ? request.memberId : nil, "MemberId"), (request.groupId, "GroupId"),
            (request.instanceId, "InstanceId"), (request.rackId, "RackId"),
        ]
        if let error = GroupError.firstEmpty(fields) { return error }
        if let message = epochError(request) { return GroupError(.invalidRequest, message: message) }
        if let name = request.serverAssignor, !settings.consumerAssignors.contains(name) {
            let names = settings.consumerAssignors.joined(separator: ", ")
            return GroupError(
                .unsupportedAssignor, message: "ServerAssignor \(name) is not supported. Supported assignors: \(names)."
            )
        }
        return sizeError(request, settings: settings)
    }

    private static func epochError(_ request: ConsumerGroupHeartbeatRequest) -> String? {
        switch request.memberEpoch {
        case ConsumerGroupMember.joinEpoch:
            if request.rebalanceTimeoutMs == -1 { return "RebalanceTimeoutMs must be provided in first request." }
            if request.topicPartitions?.isEmpty != true { return "TopicPartitions must be empty when (re-)joining." }
            if request.subscribedTopicNames == nil && request.subscribedTopicRegex == nil {
                return "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
            }
            return nil
        case ConsumerGroupMember.staticLeaveEpoch:
            return request.instanceId == nil ? "InstanceId can't be null." : nil
        case ..<ConsumerGroupMember.staticLeaveEpoch: return "MemberEpoch is invalid."
        default: return nil
        }
    }

    /// The fields of a member must fit into one record, with its key and the client's ID and host.
    private static func sizeError(
        _ request: ConsumerGroupHeartbeatRequest, settings: GroupSettings
    ) -> GroupError? {
        let ids = 2 * (request.groupId.utf8.count + request.memberId.utf8.count)
        let fields = [request.instanceId, request.rackId, request.subscribedTopicRegex].compactMap { $0 }
        let names = (request.subscribedTopicNames ?? []).reduce(0) { $0 + $1.utf8.count + 4 }
        let size = fields.reduce(ids + names + recordOverhead) { $0 + $1.utf8.count }
        return size <= settings.maxRecordBytes ? nil : .subscriptionTooLarge(settings)
    }

    /// The maximum size of a member record, excluding the strings from the request.
    private static let recordOverhead = 1024

    /// Validates a request's member epoch. The previous epoch is accepted, because the member may have missed the last
    /// response, but only if it owns a subset of its assignment.
    static func checkEpoch(
        _ epoch: Int32, of member: ConsumerGroupMember, owned: [Uuid: Set<Int32>]?
    ) throws(GroupError) {
        if epoch == ConsumerGroupMember.joinEpoch || epoch == member.epoch { return }
        let hasLostResponse = epoch < member.epoch && epoch == member.previousEpoch
        guard hasLostResponse, let owned else { throw .fencedEpoch(epoch, known: member.epoch) }
        for (topic, partitions) in owned {
            for partition in partitions where member.assigned[topic]?[partition] == nil {
                throw .fencedEpoch(epoch, known: member.epoch)
            }
        }
        // Even a topic reported with no partitions must be in the member's assignment.
        guard owned.keys.allSatisfy({ member.assigned[$0] != nil }) else {
            throw .fencedEpoch(epoch, known: member.epoch)
        }
    }

    /// Throws if the group is full, unless the member ID or instance ID already belongs to it.
    func checkCapacity(for memberId: String, instance: String?, settings: GroupSettings) throws(GroupError) {
        if let instance, staticMembers[instance] != nil { return }
        guard members.count >= settings.consumer.maxSize, members[memberId] == nil else { return }
        throw .full("consumer", maxSize: settings.consumer.maxSize)
    }

    /// Throws if a new subscription regex is invalid.
    func checkPattern(_ pattern: String) throws(GroupError) {
        if pattern.isEmpty || patternCounts[pattern] != nil { return }
        do {
            _ = try NamePattern(pattern)
        } catch {
            throw GroupError(
                .invalidRegularExpression,
                message: "SubscribedTopicRegex `\(pattern)` is not a valid regular expression: \(error.reason).")
        }
    }
}
