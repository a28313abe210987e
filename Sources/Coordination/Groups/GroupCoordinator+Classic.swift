// Routes JoinGroup, SyncGroup, Heartbeat and LeaveGroup by group type. Consumer groups (KIP-848) also accept them, from
// members that use the classic protocol.
//
// `mutateGroup` saves a group's previous state for readers until the change is replicated. `handleGroupChange`
// reschedules the group's timer and invalidates the heartbeat responses that connections have cached.
// `downgradeToClassic` does nothing if it gets no members.

import Basics
import Bytes
package import CoordinatorKit
package import KafkaProtocol

extension GroupCoordinator {
    /// The maximum number of protocols per member. This bounds protocol selection, which compares all members' lists.
    private static let maxProtocols = 100

    /// Handles a JoinGroup request. The first one creates the group, replacing any empty consumer or streams group with
    /// the same ID.
    package mutating func joinGroup(
        _ request: JoinGroupRequest, client: GroupClient, token: ReplyToken<JoinGroupResponse>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let groupId = request.groupId
        func reject(_ code: ErrorCode) -> GroupResult {
            .responding(token, reply: .error(request.memberId, code: code))
        }
        guard !groupId.isEmpty else { return reject(.invalidGroupId) }
        let timeout = Duration.milliseconds(Int64(request.sessionTimeoutMs))
        guard timeout >= settings.minSessionTimeout, timeout <= settings.maxSessionTimeout else {
            return reject(.invalidSessionTimeout)
        }
        guard request.protocols.count <= GroupCoordinator.maxProtocols,
            request.protocols.reduce(0, { $0 + $1.name.utf8.count + $1.metadata.count }) <= settings.maxRecordBytes
        else { return reject(.invalidRequest) }
        if consumerGroups[groupId].map({ !$0.isEmpty }) ?? false {
            let context = context(moment)
            mutateGroup(groupId, result: &result) { core, result in
                let downgraded = core.consumerGroups[groupId]?.joinGroup(
                    request, client: client, token: token, context: context, result: &result)
                core.downgradeToClassic(groupId, members: downgraded ?? nil, context: context, result: &result)
            }
            handleGroupChange(groupId)
            return result
        }
        let isNew = classicGroups[groupId] == nil
        if isNew {
            guard shareGroups[groupId] == nil, streamsGroups[groupId]?.isEmpty ?? true else {
                return reject(.inconsistentGroupProtocol)
            }
            guard request.memberId.isEmpty else { return reject(.unknownMemberId) }
            guard canCreateGroup || exists(groupId) else { return reject(.coordinatorNotAvailable) }
            let history = history(groupId)
            committedView.savePrevious(groupId, group: group(groupId))
            removeEmptyConsumerGroup(groupId, result: &result)
            removeEmptyStreamsGroup(groupId, result: &result)
            classicGroups[groupId] = ClassicGroup(id: groupId, moment: moment)
            classicGroups[groupId]?.history = history
        }
        let context = context(moment)
        if isNew { applyPause(groupId, context: context, result: &result) }
        let recordCount = result.records.count
        classicGroups[groupId]?.join(request, client: client, token: token, context: context, result: &result)
        if isNew, result.records.count == recordCount { classicGroups[groupId]?.emitCreation(&result) }
        handleGroupChange(groupId)
        return result
    }

    /// Handles a SyncGroup request.
    package mutating func syncGroup(
        _ request: SyncGroupRequest, token: ReplyToken<SyncGroupResponse>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        if consumerGroups[request.groupId] != nil {
            let context = context(moment)
            consumerGroups[request.groupId]?.syncGroup(request, token: token, context: context, result: &result)
            handleGroupChange(request.groupId)
            return result
        }
        guard !request.groupId.isEmpty, classicGroups[request.groupId] != nil else {
            let code: ErrorCode = request.groupId.isEmpty ? .invalidGroupId : .unknownMemberId
            return .responding(token, reply: SyncGroupResponse { $0.errorCode = code })
        }
        let context = context(moment)
        if classicGroups[request.groupId]?.awaitsAssignments(of: request.memberId) ?? false {
            mutateGroup(request.groupId, result: &result) { core, result in
                core.classicGroups[request.groupId]?.sync(request, token: token, context: context, result: &result)
            }
        } else {
            classicGroups[request.groupId]?.sync(request, token: token, context: context, result: &result)
        }
        handleGroupChange(request.groupId)
        return result
    }

    /// Handles a Heartbeat request.
    package mutating func heartbeat(
        _ request: HeartbeatRequest, token: ReplyToken<HeartbeatResponse>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        var code: ErrorCode = request.groupId.isEmpty ? .invalidGroupId : .unknownMemberId
        // Heartbeat is by far the most frequent request, so avoid copies and look up the group only once.
        let context = context(moment)
        if let index = classicGroups.index(forKey: request.groupId) {
            let (heartbeatCode, deadline) = classicGroups.values[index].heartbeat(request, moment: moment)
            code = heartbeatCode
            setDeadline(request.groupId, deadline: deadline)
        } else if consumerGroups[request.groupId] != nil {
            code = mutateGroup(request.groupId, result: &result) { core, result in
                core.consumerGroups[request.groupId]?.heartbeat(request, context: context, result: &result)
                    ?? .unknownMemberId
            }
            if result.records.isEmpty {
                updateDeadline(request.groupId)
            } else {
                handleGroupChange(request.groupId)
            }
        }
        result.respond(token, reply: HeartbeatResponse { $0.errorCode = code })
        return result
    }

    /// Handles a LeaveGroup request for one or several members.
    package mutating func leaveGroup(
        _ request: LeaveGroupRequest, client: GroupClient, token: ReplyToken<LeaveGroupResponse>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let identities =
            client.version >= 3
            ? request.members : [LeaveGroupRequest.MemberIdentity { $0.memberId = request.memberId }]
        var response = LeaveGroupResponse()
        let context = context(moment)
        if request.groupId.isEmpty {
            response.errorCode = .invalidGroupId
        } else if let results = classicGroups[request.groupId]?.leave(identities, context: context, result: &result) {
            response.members = results
        } else if consumerGroups[request.groupId] != nil {
            response.members = mutateGroup(request.groupId, result: &result) { core, result in
                let left = core.consumerGroups[request.groupId]?.leaveGroup(
                    identities, context: context, result: &result)
                core.downgradeToClassic(request.groupId, members: left?.classic, context: context, result: &result)
                return left?.results ?? []
            }
        } else if streamsGroups[request.groupId] != nil {
            response.members = mutateGroup(request.groupId, result: &result) { core, result in
                core.streamsGroups[request.groupId]?.leaveGroup(identities, context: context, result: &result) ?? []
            }
        } else {
            response.members = identities.map { .init($0, code: .unknownMemberId) }
        }
        if client.version < 3, let only = response.members.first {
            response.errorCode = only.errorCode
            response.members = []
        }
        handleGroupChange(request.groupId)
        result.respond(token, reply: response)
        return result
    }
}
