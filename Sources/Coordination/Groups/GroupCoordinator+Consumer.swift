// Consumer groups in the coordinator (KIP-848): heartbeats, descriptions, and conversions between the two kinds of
// groups.
//
// A group is of one kind at a time. A group without members changes its kind when a member of the other kind joins. A
// group with members is converted (`ClassicMembers`), and its waiting requests get REBALANCE_IN_PROGRESS.

import Basics
import Bytes
package import CoordinatorKit
package import KafkaProtocol

extension GroupRecord {
    /// The ID of the consumer group of the record, and whether the record is a tombstone.
    var consumerGroup: (id: String, isTombstone: Bool)? {
        switch self {
        case .consumerGroup(let key, let value): (key.groupId, value == nil)
        case .partitionMetadata(let key, let value): (key.groupId, value == nil)
        case .member(let key, let value): (key.groupId, value == nil)
        case .target(let key, let value): (key.groupId, value == nil)
        case .memberTarget(let key, let value): (key.groupId, value == nil)
        case .memberCurrent(let key, let value): (key.groupId, value == nil)
        case .pattern(let key, let value): (key.groupId, value == nil)
        default: nil
        }
    }
}

extension GroupCoordinator {
    // MARK: Replay

    /// Applies a record of a consumer group. It replaces a classic group with the same ID, which has only offsets or
    /// was converted.
    mutating func replayConsumer(_ record: GroupRecord) {
        guard let (groupId, isTombstone) = record.consumerGroup else { return }
        if isTombstone, consumer[groupId] == nil { return }
        classic[groupId] = nil
        streams[groupId] = nil
        consumer[groupId, default: ConsumerGroup(id: groupId)].replay(record)
        if consumer[groupId]?.isDeleted ?? false { consumer[groupId] = nil }
    }

    // MARK: Heartbeat

    /// Handles a ConsumerGroupHeartbeat request. The first one creates the group.
    package mutating func consumerGroupHeartbeat(
        _ request: ConsumerGroupHeartbeatRequest, client: GroupClient,
        token: ReplyToken<ConsumerGroupHeartbeatResponse>,
        moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let groupId = request.groupId
        let context = context(moment)
        mutateGroup(groupId, result: &result) { core, result in
            if core.consumer[groupId] != nil {
                let downgraded = core.consumer[groupId]?.heartbeat(
                    request, client: client, token: token, context: context, result: &result)
                core.becomeClassic(groupId, members: downgraded ?? nil, context: context, result: &result)
            } else if let group = core.classic[groupId], !group.isEmpty {
                core.upgrade(group, request: request, client: client, token: token, context: context, result: &result)
            } else {
                core.createConsumerGroup(request, client: client, token: token, context: context, result: &result)
            }
        }
        if result.records.isEmpty {
            updateDeadline(groupId)
        } else {
            handleGroupChange(groupId)
        }
        return result
    }

    /// Creates a consumer group with this member, unless the request is rejected.
    private mutating func createConsumerGroup(
        _ request: ConsumerGroupHeartbeatRequest, client: GroupClient,
        token: ReplyToken<ConsumerGroupHeartbeatResponse>,
        context: GroupContext,
        result: inout GroupResult
    ) {
        let groupId = request.groupId
        if let error = ConsumerGroup.requestError(for: request, version: client.version, settings: context.settings) {
            return result.respond(token, reply: error.heartbeatResponse)
        }
        guard share[groupId] == nil, streams[groupId] == nil else {
            return result.respond(token, reply: GroupError.wrongGroupType(groupId, than: "consumer").heartbeatResponse)
        }
        guard request.memberEpoch == 0, hasCapacity || classic[groupId] != nil else {
            let response = ConsumerGroupHeartbeatResponse {
                $0.errorCode = request.memberEpoch == 0 ? .coordinatorNotAvailable : .groupIdNotFound
                $0.errorMessage = request.memberEpoch == 0 ? nil : "Consumer group \(groupId) not found."
            }
            return result.respond(token, reply: response)
        }
        var group = ConsumerGroup(id: groupId)
        group.history = history(groupId)
        var trial = GroupResult()
        _ = group.heartbeat(request, client: client, token: token, context: context, result: &trial)
        result.replies += trial.replies
        guard !group.isNew else { return }
        if classic[groupId] != nil {
            emit(.classicGroup(GroupMetadataKey { $0.group = groupId }, nil), result: &result, moment: context.moment)
        }
        result.records += trial.records
        consumer[groupId] = group
        applyPause(groupId, context: context, result: &result)
    }

    // MARK: Conversion

    private mutating func upgrade(
        _ group: ClassicGroup, request: ConsumerGroupHeartbeatRequest, client: GroupClient,
        token: ReplyToken<ConsumerGroupHeartbeatResponse>, context: GroupContext, result: inout GroupResult
    ) {
        let upgraded = ConsumerGroup.upgrading(
            group.id, classic: group.classicMembers, request: request, client: client, token: token, context: context,
            after: group.history, result: &result)
        guard let upgraded else { return }
        classic[group.id]?.failParkedRequests(.rebalanceInProgress, result: &result)
        classic[group.id] = nil
        consumer[group.id] = upgraded
        applyPause(group.id, context: context, result: &result)
    }

    /// Replaces a consumer group, which has written its tombstones, by a classic group with these members. Nil changes
    /// nothing.
    mutating func becomeClassic(
        _ groupId: String, members: ClassicMembers?, context: GroupContext, result: inout GroupResult
    ) {
        guard let members else { return }
        let history = history(groupId)
        consumer[groupId] = nil
        let record = members.record(groupId, moment: context.moment)
        emit(record, result: &result, moment: context.moment)
        classic[groupId]?.history = history
        classic[groupId]?.history.record(
            .migrated, reason: "from the consumer protocol to the classic one", moment: context.moment)
        classic[groupId]?.resume(members, context: context, result: &result)
        applyPause(groupId, context: context, isLoading: true, result: &result)
    }

    /// Deletes an empty consumer group, so that a classic one can replace it.
    mutating func removeEmptyConsumerGroup(_ groupId: String, result: inout GroupResult) {
        guard consumer[groupId]?.isEmpty ?? false else { return }
        committedView.savePrevious(groupId, group: group(groupId))
        consumer[groupId]?.delete(&result)
        consumer[groupId] = nil
    }

    // MARK: Description

    /// Handles one group of a ConsumerGroupDescribe request. Only committed state is described.
    package mutating func describeConsumerGroup(
        _ groupId: String, token: ReplyToken<ConsumerGroupDescribeResponse.DescribedGroup>, moment: Moment
    ) -> GroupResult {
        let described: ConsumerGroupDescribeResponse.DescribedGroup =
            switch committedGroup(groupId) {
            case _ where groupId.isEmpty: .init(groupId, code: .invalidGroupId)
            case .consumer(let group): group.described(context(moment))
            case let other: other.notFound(groupId, as: "consumer")
            }
        return .responding(token, reply: described, isImmediate: true)
    }
}

extension ClassicGroup {
    /// The members and their assignments, for the conversion to a consumer group.
    var classicMembers: ClassicMembers {
        ClassicMembers(
            generation: generation, protocolType: protocolType, protocolName: protocolName,
            members: sortedMembers.map { member in
                ClassicMembers.Member(
                    id: member.id, instanceId: member.instanceId, clientId: member.clientId,
                    clientHost: member.clientHost, rebalanceTimeoutMs: member.rebalanceTimeout,
                    sessionTimeoutMs: member.sessionTimeout, protocols: member.protocols,
                    assignment: member.assignment)
            })
    }

    /// Responds to all waiting requests with `code`, since the group ends.
    mutating func failParkedRequests(_ code: ErrorCode, result: inout GroupResult) {
        for member in sortedMembers {
            if let joining = member.joining { result.respond(joining.token, reply: .error(member.id, code: code)) }
            if let syncing = member.syncing {
                result.respond(syncing, reply: SyncGroupResponse { $0.errorCode = code })
            }
            update(member.id) {
                $0.joining = nil
                $0.syncing = nil
            }
        }
    }

    /// Continues with the members of a consumer group: sets all protocols that they support, and starts their session
    /// timeouts.
    mutating func resume(_ former: ClassicMembers, context: GroupContext, result: inout GroupResult) {
        for member in former.members { setProtocols(member.id, protocols: member.protocols) }
        for member in sortedMembers { expectHeartbeat(member.id, moment: context.moment) }
        if former.needsRebalance { prepareRebalance(context, result: &result) }
    }
}
