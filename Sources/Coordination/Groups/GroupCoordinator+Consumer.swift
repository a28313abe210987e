// Consumer group (KIP-848) handling in the coordinator: heartbeats, descriptions, and migration to and from classic
// groups.
//
// An empty group changes type when a member of the other protocol joins. A nonempty group is converted through
// `ClassicMembers`, and its parked requests fail with REBALANCE_IN_PROGRESS.
//
// `mutateGroup` saves a group's previous state for readers until the change is replicated. `applyPause` applies an
// operator's pause setting to the new group. A member epoch of 0 identifies a join.

import Basics
import Bytes
package import CoordinatorKit
package import KafkaProtocol

extension GroupRecord {
    /// The group ID and tombstone flag of a consumer group record; nil for other records.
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

    /// Applies a consumer group record. Replaces any classic group with the same ID, which either held only offsets or
    /// was upgraded.
    mutating func replayConsumer(_ record: GroupRecord) {
        guard let (groupId, isTombstone) = record.consumerGroup else { return }
        if isTombstone, consumerGroups[groupId] == nil { return }
        classicGroups[groupId] = nil
        streamsGroups[groupId] = nil
        consumerGroups[groupId, default: ConsumerGroup(id: groupId)].replay(record)
        if consumerGroups[groupId]?.isDeleted ?? false { consumerGroups[groupId] = nil }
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
            if core.consumerGroups[groupId] != nil {
                let downgraded = core.consumerGroups[groupId]?.heartbeat(
                    request, client: client, token: token, context: context, result: &result)
                core.downgradeToClassic(groupId, members: downgraded ?? nil, context: context, result: &result)
            } else if let group = core.classicGroups[groupId], !group.isEmpty {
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
        guard shareGroups[groupId] == nil, streamsGroups[groupId] == nil else {
            return result.respond(
                token, reply: GroupError.wrongGroupType(groupId, expected: "consumer").heartbeatResponse)
        }
        guard request.memberEpoch == 0, canCreateGroup || classicGroups[groupId] != nil else {
            let response = ConsumerGroupHeartbeatResponse {
                $0.errorCode = request.memberEpoch == 0 ? .coordinatorNotAvailable : .groupIdNotFound
                $0.errorMessage = request.memberEpoch == 0 ? nil : "Consumer group \(groupId) not found."
            }
            return result.respond(token, reply: response)
        }
        var group = ConsumerGroup(id: groupId)
        group.history = history(groupId)
        var staged = GroupResult()
        _ = group.heartbeat(request, client: client, token: token, context: context, result: &staged)
        result.replies += staged.replies
        guard !group.isNew else { return }
        if classicGroups[groupId] != nil {
            emit(.classicGroup(GroupMetadataKey { $0.group = groupId }, nil), result: &result, moment: context.moment)
        }
        result.records += staged.records
        consumerGroups[groupId] = group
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
        classicGroups[group.id]?.failParkedRequests(.rebalanceInProgress, result: &result)
        classicGroups[group.id] = nil
        consumerGroups[group.id] = upgraded
        applyPause(group.id, context: context, result: &result)
    }

    /// Replaces a consumer group, whose tombstones are already written, with a classic group. Does nothing if `members`
    /// is nil.
    mutating func downgradeToClassic(
        _ groupId: String, members: ClassicMembers?, context: GroupContext, result: inout GroupResult
    ) {
        guard let members else { return }
        let history = history(groupId)
        consumerGroups[groupId] = nil
        let record = members.record(groupId, moment: context.moment)
        emit(record, result: &result, moment: context.moment)
        classicGroups[groupId]?.history = history
        classicGroups[groupId]?.history.record(
            .migrated, reason: "from the consumer protocol to the classic protocol", moment: context.moment)
        classicGroups[groupId]?.completeDowngrade(members, context: context, result: &result)
        applyPause(groupId, context: context, isLoading: true, result: &result)
    }

    /// Deletes a consumer group if it is empty, but keeps its offsets.
    mutating func removeEmptyConsumerGroup(_ groupId: String, result: inout GroupResult) {
        guard consumerGroups[groupId]?.isEmpty ?? false else { return }
        committedView.savePrevious(groupId, group: group(groupId))
        consumerGroups[groupId]?.delete(&result)
        consumerGroups[groupId] = nil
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

    /// Fails all parked requests with `code` before the group is replaced.
    mutating func failParkedRequests(_ code: ErrorCode, result: inout GroupResult) {
        for member in sortedMembers {
            if let joining = member.parkedJoin { result.respond(joining.token, reply: .error(member.id, code: code)) }
            if let syncing = member.parkedSync {
                result.respond(syncing, reply: SyncGroupResponse { $0.errorCode = code })
            }
            update(member.id) {
                $0.parkedJoin = nil
                $0.parkedSync = nil
            }
        }
    }

    /// Finishes a downgrade by restoring each member's full protocol list and starting its session timer.
    mutating func completeDowngrade(_ former: ClassicMembers, context: GroupContext, result: inout GroupResult) {
        for member in former.members { setProtocols(member.id, protocols: member.protocols) }
        for member in sortedMembers { restartSessionTimer(member.id, moment: context.moment) }
        if former.needsRebalance { prepareRebalance(context, result: &result) }
    }
}
