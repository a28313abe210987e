// JoinGroup, SyncGroup, Heartbeat and LeaveGroup: each goes to the group of its kind, or gets an error if there is no group.

import Basics
import Bytes
package import Coordination
package import WireProtocol

extension GroupCoordinator {
    /// The most protocols of one member. The choice of one compares those of all members.
    private static let protocolsMax = 100

    /// Decides a JoinGroup request. The first one creates the group.
    package mutating func joinGroup(
        _ request: JoinGroupRequest, _ client: GroupClient, _ token: ReplyToken<JoinGroupResponse>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let groupId = request.groupId
        func reject(_ code: ErrorCode) -> GroupResult { .answering(token, .error(request.memberId, code)) }
        guard !groupId.isEmpty else { return reject(.invalidGroupId) }
        let timeout = Duration.milliseconds(Int64(request.sessionTimeoutMs))
        guard timeout >= settings.sessionTimeoutMin, timeout <= settings.sessionTimeoutMax else {
            return reject(.invalidSessionTimeout)
        }
        guard request.protocols.count <= GroupCoordinator.protocolsMax,
            request.protocols.reduce(0, { $0 + $1.name.utf8.count + $1.metadata.count }) <= settings.recordBytesMax
        else { return reject(.invalidRequest) }
        if consumer[groupId].map({ !$0.isEmpty }) ?? false {
            let context = context(moment)
            changing(groupId, &result) { core, result in
                let became = core.consumer[groupId]?.joinGroup(request, client, token, context, &result)
                core.becomeClassic(groupId, became ?? nil, context, &result)
            }
            handleGroupChange(groupId)
            return result
        }
        let isNew = classic[groupId] == nil
        if isNew {
            guard share[groupId] == nil, streams[groupId]?.isEmpty ?? true else { return reject(.inconsistentGroupProtocol) }
            guard request.memberId.isEmpty else { return reject(.unknownMemberId) }
            guard hasRoom || exists(groupId) else { return reject(.coordinatorNotAvailable) }
            let history = history(groupId)
            view.keep(groupId, group(groupId))
            removeEmptyConsumerGroup(groupId, &result)
            removeEmptyStreamsGroup(groupId, &result)
            classic[groupId] = ClassicGroup(id: groupId, moment)
            classic[groupId]?.history = history
        }
        let context = context(moment)
        if isNew { applyPause(groupId, context, &result) }
        let records = result.records.count
        classic[groupId]?.join(request, client, token, context, &result)
        if isNew, result.records.count == records { classic[groupId]?.emitCreation(&result) }
        handleGroupChange(groupId)
        return result
    }

    /// Decides a SyncGroup request.
    package mutating func syncGroup(
        _ request: SyncGroupRequest, _ token: ReplyToken<SyncGroupResponse>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        if consumer[request.groupId] != nil {
            let context = context(moment)
            consumer[request.groupId]?.syncGroup(request, token, context, &result)
            handleGroupChange(request.groupId)
            return result
        }
        guard !request.groupId.isEmpty, classic[request.groupId] != nil else {
            let code: ErrorCode = request.groupId.isEmpty ? .invalidGroupId : .unknownMemberId
            return .answering(token, SyncGroupResponse { $0.errorCode = code })
        }
        let context = context(moment)
        if classic[request.groupId]?.awaitsAssignments(of: request.memberId) ?? false {
            changing(request.groupId, &result) { core, result in
                core.classic[request.groupId]?.sync(request, token, context, &result)
            }
        } else {
            classic[request.groupId]?.sync(request, token, context, &result)
        }
        handleGroupChange(request.groupId)
        return result
    }

    /// Decides a Heartbeat request.
    package mutating func heartbeat(
        _ request: HeartbeatRequest, _ token: ReplyToken<HeartbeatResponse>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        var code: ErrorCode = request.groupId.isEmpty ? .invalidGroupId : .unknownMemberId
        // This is by far the most frequent request: it must copy nothing and search the group only once.
        let context = context(moment)
        if let index = classic.index(forKey: request.groupId) {
            let (heard, deadline) = classic.values[index].heartbeat(request, moment)
            code = heard
            setDeadline(request.groupId, deadline)
        } else if consumer[request.groupId] != nil {
            code = changing(request.groupId, &result) { core, result in
                core.consumer[request.groupId]?.heartbeat(request, context, &result) ?? .unknownMemberId
            }
            result.records.isEmpty ? updateDeadline(request.groupId) : handleGroupChange(request.groupId)
        }
        result.answer(token, HeartbeatResponse { $0.errorCode = code })
        return result
    }

    /// Decides a LeaveGroup request for one or several members.
    package mutating func leaveGroup(
        _ request: LeaveGroupRequest, _ client: GroupClient, _ token: ReplyToken<LeaveGroupResponse>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let identities =
            client.version >= 3
            ? request.members : [LeaveGroupRequest.MemberIdentity { $0.memberId = request.memberId }]
        var response = LeaveGroupResponse()
        let context = context(moment)
        if request.groupId.isEmpty {
            response.errorCode = .invalidGroupId
        } else if let results = classic[request.groupId]?.leave(identities, context, &result) {
            response.members = results
        } else if consumer[request.groupId] != nil {
            response.members = changing(request.groupId, &result) { core, result in
                let left = core.consumer[request.groupId]?.leaveGroup(identities, context, &result)
                core.becomeClassic(request.groupId, left?.classic, context, &result)
                return left?.results ?? []
            }
        } else if streams[request.groupId] != nil {
            response.members = changing(request.groupId, &result) { core, result in
                core.streams[request.groupId]?.leaveGroup(identities, context, &result) ?? []
            }
        } else {
            response.members = identities.map { .init($0, .unknownMemberId) }
        }
        if client.version < 3, let only = response.members.first {
            response.errorCode = only.errorCode
            response.members = []
        }
        handleGroupChange(request.groupId)
        result.answer(token, response)
        return result
    }
}
