// SyncGroup, Heartbeat and LeaveGroup in a classic group, and the check of its offset commits.

package import Basics
import Bytes
package import Coordination
package import WireProtocol

extension ClassicGroup {
    /// The most bytes that a batch with one record has besides the value and the group id.
    private static let recordOverhead = 128

    // MARK: SyncGroup

    /// Decides a SyncGroup request. It is parked until the leader's request brings the assignments.
    package mutating func sync(
        _ request: SyncGroupRequest, _ token: ReplyToken<SyncGroupResponse>, _ context: GroupContext, _ result: inout GroupResult
    ) {
        if let code = syncError(for: request) {
            return result.answer(token, SyncGroupResponse { $0.errorCode = code })
        }
        let memberId = request.memberId
        history.recordHeartbeat(memberId, context.moment)
        pendingSync.remove(memberId)
        if pendingSync.isEmpty { deadlines.set(.syncing, nil) }
        guard state == .completingRebalance else {
            return result.answer(token, synced(members[memberId]?.assignment ?? .empty))
        }
        if let earlier = members[memberId]?.syncing {
            result.answer(earlier, SyncGroupResponse { $0.errorCode = .rebalanceInProgress })
        }
        update(memberId) { $0.syncing = token }
        if leader == memberId { assign(request, context, &result) }
    }

    /// Whether a SyncGroup request of this member would bring the assignments.
    func awaitsAssignments(of memberId: String) -> Bool { state == .completingRebalance && leader == memberId }

    /// Why a SyncGroup request is rejected; nil if it is accepted.
    private func syncError(for request: SyncGroupRequest) -> ErrorCode? {
        if isEmpty { return .unknownMemberId }
        if let code = memberError(request.memberId, instance: request.groupInstanceId) { return code }
        if request.generationId != generation { return .illegalGeneration }
        if let type = request.protocolType, let protocolType, type != protocolType { return .inconsistentGroupProtocol }
        if let name = request.protocolName, let protocolName, name != protocolName { return .inconsistentGroupProtocol }
        return state == .preparingRebalance ? .rebalanceInProgress : nil
    }

    private func synced(_ assignment: ByteSlice) -> SyncGroupResponse {
        SyncGroupResponse {
            $0.protocolType = protocolType
            $0.protocolName = protocolName
            $0.assignment = assignment
        }
    }

    /// Applies the leader's assignments, and responds to all parked SyncGroup requests. A member that the leader has left out
    /// gets an empty assignment.
    private mutating func assign(_ request: SyncGroupRequest, _ context: GroupContext, _ result: inout GroupResult) {
        var assignments = members.mapValues { _ in ByteSlice.empty }
        for entry in request.assignments where assignments[entry.memberId] != nil {
            assignments[entry.memberId] = ByteSlice(entry.assignment.array)
        }
        if usesConsumerProtocol, context.forGroup(id).isPaused {
            assignments = members.mapValues { member in
                let version = ConsumerProtocol.version(of: member.metadata(protocolName)) ?? 0
                return ConsumerProtocol.encode([:], version: version, context.image)
            }
        }
        let record = GroupRecord.classicGroup(GroupMetadataKey { $0.group = id }, value(assignments))
        let sizeMax = value(assignments).encodedSize(version: 3) + id.utf8.count + ClassicGroup.recordOverhead
        guard context.settings.fits([record], sizeMax: sizeMax) else {
            failSyncs(.unknownServerError, context, &result)
            return prepareRebalance(context, &result)
        }
        emit(assignments, &result)
        for member in sortedMembers {
            guard let syncing = member.syncing else { continue }
            result.answer(syncing, synced(member.assignment))
            update(member.id) { $0.syncing = nil }
            expectHeartbeat(member.id, context.moment)
        }
        enter(.stable, context.moment)
        history.rebalanceEnds("generation \(generation) with \(members.count) members", context.moment)
    }

    /// Responds to all parked SyncGroup requests with an error, and clears the assignments.
    mutating func failSyncs(_ code: ErrorCode, _ context: GroupContext, _ result: inout GroupResult) {
        for member in sortedMembers {
            if let syncing = member.syncing {
                result.answer(syncing, SyncGroupResponse { $0.errorCode = code })
                expectHeartbeat(member.id, context.moment)
            }
            update(member.id) {
                $0.syncing = nil
                $0.assignment = .empty
            }
        }
    }

    /// Removes the members that have sent no SyncGroup in time.
    mutating func syncingEnds(_ context: GroupContext, _ result: inout GroupResult) {
        guard state == .completingRebalance || state == .stable, !pendingSync.isEmpty else { return }
        for memberId in pendingSync.sorted() {
            remove(memberId)
            recordLeave(of: memberId, "it sent no SyncGroup in time", context.moment)
        }
        prepareRebalance(context, &result)
    }

    // MARK: Heartbeat

    /// Decides a Heartbeat request. Returns the group's next deadline, too.
    package mutating func heartbeat(
        _ request: HeartbeatRequest, _ moment: Moment
    ) -> (code: ErrorCode, nextDeadline: Instant?) {
        let code = checkHeartbeat(request, moment)
        return (code, nextDeadline)
    }

    private mutating func checkHeartbeat(_ request: HeartbeatRequest, _ moment: Moment) -> ErrorCode {
        if let code = memberError(request.memberId, instance: request.groupInstanceId) { return code }
        if request.generationId != generation { return .illegalGeneration }
        if isEmpty { return .unknownMemberId }
        expectHeartbeat(request.memberId, moment)
        history.recordHeartbeat(request.memberId, moment)
        return state == .preparingRebalance ? .rebalanceInProgress : .none
    }

    // MARK: LeaveGroup

    /// Removes members. Tools send only the instance id of a static member.
    package mutating func leave(
        _ identities: [LeaveGroupRequest.MemberIdentity], _ context: GroupContext, _ result: inout GroupResult
    ) -> [LeaveGroupResponse.MemberResponse] {
        var hasLeft = false
        let results = identities.map { identity in
            let code = leave(identity, context, &result)
            hasLeft = hasLeft || code == .none
            return LeaveGroupResponse.MemberResponse(identity, code)
        }
        guard hasLeft else { return results }
        switch state {
        case .stable, .completingRebalance: prepareRebalance(context, &result)
        case .preparingRebalance: completeJoinIfAll(context, &result)
        case .empty: break
        }
        return results
    }

    private mutating func leave(
        _ identity: LeaveGroupRequest.MemberIdentity, _ context: GroupContext, _ result: inout GroupResult
    ) -> ErrorCode {
        let memberId: String
        if identity.memberId.isEmpty {
            guard let known = identity.groupInstanceId.flatMap({ staticMembers[$0] }) else { return .unknownMemberId }
            memberId = known
        } else if pendingMembers.contains(identity.memberId) {
            remove(identity.memberId)
            return .none
        } else {
            if let code = memberError(identity.memberId, instance: identity.groupInstanceId) { return code }
            memberId = identity.memberId
        }
        if let member = members[memberId] {
            removeMember(member, &result)
            history.record(.memberLeft, member: memberId, identity.reason ?? "it left", context.moment)
        }
        return .none
    }

    // MARK: Offsets

    /// Why a commit of this member is rejected; nil if it is accepted. A commit counts as a heartbeat.
    package mutating func validateCommit(
        _ memberId: String, instance: String?, generation received: Int32, isTransactional: Bool, _ context: GroupContext
    ) -> ErrorCode? {
        if received < 0, isEmpty { return nil }
        // No member of a paused group without partitions can overwrite the offset.
        if received < 0, memberId.isEmpty, instance == nil, context.forGroup(id).isPaused, ownsNothing { return nil }
        if received >= 0 || !memberId.isEmpty || instance != nil {
            if let code = memberError(memberId, instance: instance) { return code }
            if received != generation { return .illegalGeneration }
        } else if !isTransactional {
            return .unknownMemberId
        }
        if isTransactional { return nil }
        if state == .completingRebalance { return .rebalanceInProgress }
        expectHeartbeat(memberId, context.moment)
        history.recordHeartbeat(memberId, context.moment)
        return nil
    }
}
