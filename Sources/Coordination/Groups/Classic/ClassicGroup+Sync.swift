// SyncGroup, Heartbeat, LeaveGroup and offset commit validation for classic groups.
//
// A parked request gets its response later. While an operator has paused a group of consumers
// (`martlet.paused.until.ms`), the leader's assignments are replaced with empty ones. `history` is an in-memory event
// log for diagnostics.

package import Basics
import Bytes
package import CoordinatorKit
package import KafkaProtocol

extension ClassicGroup {
    /// The maximum size of a single-record batch, excluding the value and the group ID.
    private static let recordOverhead = 128

    // MARK: SyncGroup

    /// Handles a SyncGroup request. While the group is completing a rebalance, the request is parked until the leader
    /// sends the assignments. A stable group responds with the member's current assignment.
    package mutating func sync(
        _ request: SyncGroupRequest, token: ReplyToken<SyncGroupResponse>, context: GroupContext,
        result: inout GroupResult
    ) {
        if let code = syncError(for: request) {
            return result.respond(token, reply: SyncGroupResponse { $0.errorCode = code })
        }
        let memberId = request.memberId
        history.recordHeartbeat(memberId, moment: context.moment)
        pendingSync.remove(memberId)
        if pendingSync.isEmpty { deadlines.set(.syncing, instant: nil) }
        guard state == .completingRebalance else {
            return result.respond(token, reply: syncResponse(members[memberId]?.assignment ?? .empty))
        }
        if let earlier = members[memberId]?.parkedSync {
            result.respond(earlier, reply: SyncGroupResponse { $0.errorCode = .rebalanceInProgress })
        }
        update(memberId) { $0.parkedSync = token }
        if leader == memberId { assign(request, context: context, result: &result) }
    }

    /// Whether this member is the leader and the group is waiting for its assignments.
    func awaitsAssignments(of memberId: String) -> Bool { state == .completingRebalance && leader == memberId }

    /// The error for a SyncGroup request; nil if it is accepted.
    private func syncError(for request: SyncGroupRequest) -> ErrorCode? {
        if isEmpty { return .unknownMemberId }
        if let code = memberError(request.memberId, instance: request.groupInstanceId) { return code }
        if request.generationId != generation { return .illegalGeneration }
        if let type = request.protocolType, let protocolType, type != protocolType { return .inconsistentGroupProtocol }
        if let name = request.protocolName, let protocolName, name != protocolName { return .inconsistentGroupProtocol }
        return state == .preparingRebalance ? .rebalanceInProgress : nil
    }

    private func syncResponse(_ assignment: ByteSlice) -> SyncGroupResponse {
        SyncGroupResponse {
            $0.protocolType = protocolType
            $0.protocolName = protocolName
            $0.assignment = assignment
        }
    }

    /// Persists the leader's assignments, and responds to all parked SyncGroup requests. A member that the leader has
    /// left out gets an empty assignment. If the group's record would be too large, the requests fail and the group
    /// rebalances.
    private mutating func assign(_ request: SyncGroupRequest, context: GroupContext, result: inout GroupResult) {
        var assignments = members.mapValues { _ in ByteSlice.empty }
        for entry in request.assignments where assignments[entry.memberId] != nil {
            assignments[entry.memberId] = entry.assignment.copied()
        }
        if usesConsumerProtocol, context.forGroup(id).isPaused {
            let userData = ConsumerProtocol.emptyUserData(forAssignor: protocolName)
            assignments = members.mapValues { member in
                let version = ConsumerProtocol.version(of: member.metadata(protocolName)) ?? 0
                return ConsumerProtocol.encode([:], userData: userData, version: version, image: context.image)
            }
        }
        let record = GroupRecord.classicGroup(GroupMetadataKey { $0.group = id }, recordValue(assignments))
        let sizeUpperBound =
            recordValue(assignments).encodedSize(version: 3) + id.utf8.count + ClassicGroup.recordOverhead
        guard context.settings.fits([record], sizeUpperBound: sizeUpperBound) else {
            failSyncs(.unknownServerError, context: context, result: &result)
            return prepareRebalance(context, result: &result)
        }
        emit(assignments, result: &result)
        for member in sortedMembers {
            guard let syncing = member.parkedSync else { continue }
            result.respond(syncing, reply: syncResponse(member.assignment))
            update(member.id) { $0.parkedSync = nil }
            restartSessionTimer(member.id, moment: context.moment)
        }
        transition(.stable, moment: context.moment)
        history.recordRebalanceEnd("generation \(generation) with \(members.count) members", moment: context.moment)
    }

    /// Responds to all parked SyncGroup requests with an error, and clears the assignments.
    mutating func failSyncs(_ code: ErrorCode, context: GroupContext, result: inout GroupResult) {
        for member in sortedMembers {
            if let syncing = member.parkedSync {
                result.respond(syncing, reply: SyncGroupResponse { $0.errorCode = code })
                restartSessionTimer(member.id, moment: context.moment)
            }
            update(member.id) {
                $0.parkedSync = nil
                $0.assignment = .empty
            }
        }
    }

    /// Removes the members that did not send SyncGroup within the rebalance timeout, and starts a rebalance.
    mutating func handleSyncTimeout(_ context: GroupContext, result: inout GroupResult) {
        guard state == .completingRebalance || state == .stable, !pendingSync.isEmpty else { return }
        for memberId in pendingSync.sorted() {
            remove(memberId)
            recordFencing(of: memberId, reason: "it did not send SyncGroup in time", moment: context.moment)
        }
        prepareRebalance(context, result: &result)
    }

    // MARK: Heartbeat

    /// Handles a Heartbeat request. Also returns the group's next deadline.
    package mutating func heartbeat(
        _ request: HeartbeatRequest, moment: Moment
    ) -> (code: ErrorCode, nextDeadline: Instant?) {
        let code = checkHeartbeat(request, moment: moment)
        return (code, nextDeadline)
    }

    private mutating func checkHeartbeat(_ request: HeartbeatRequest, moment: Moment) -> ErrorCode {
        if let code = memberError(request.memberId, instance: request.groupInstanceId) { return code }
        if request.generationId != generation { return .illegalGeneration }
        if isEmpty { return .unknownMemberId }
        restartSessionTimer(request.memberId, moment: moment)
        history.recordHeartbeat(request.memberId, moment: moment)
        return state == .preparingRebalance ? .rebalanceInProgress : .none
    }

    // MARK: LeaveGroup

    /// Removes members. Admin clients identify a static member by instance ID only.
    package mutating func leave(
        _ identities: [LeaveGroupRequest.MemberIdentity], context: GroupContext, result: inout GroupResult
    ) -> [LeaveGroupResponse.MemberResponse] {
        var hasLeft = false
        let results = identities.map { identity in
            let code = leave(identity, context: context, result: &result)
            hasLeft = hasLeft || code == .none
            return LeaveGroupResponse.MemberResponse(identity, code: code)
        }
        guard hasLeft else { return results }
        switch state {
        case .stable, .completingRebalance: prepareRebalance(context, result: &result)
        case .preparingRebalance: completeJoinIfAllJoined(context, result: &result)
        case .empty: break
        }
        return results
    }

    private mutating func leave(
        _ identity: LeaveGroupRequest.MemberIdentity, context: GroupContext, result: inout GroupResult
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
            removeMember(member, result: &result)
            history.record(.memberLeft, member: memberId, reason: identity.reason ?? "it left", moment: context.moment)
        }
        return .none
    }

    // MARK: Offsets

    /// Returns the error for this member's offset commit, or nil if it is valid. A valid non-transactional commit also
    /// acts as a heartbeat. A negative generation identifies a client that is not a member.
    package mutating func validateCommit(
        _ memberId: String, instance: String?, generation received: Int32, isTransactional: Bool, context: GroupContext
    ) -> ErrorCode? {
        if received < 0, isEmpty { return nil }
        // An admin commit is safe while the group is paused and owns no partitions, because no member can overwrite it.
        if received < 0, memberId.isEmpty, instance == nil, context.forGroup(id).isPaused, ownsNothing { return nil }
        if received >= 0 || !memberId.isEmpty || instance != nil {
            if let code = memberError(memberId, instance: instance) { return code }
            if received != generation { return .illegalGeneration }
        } else if !isTransactional {
            return .unknownMemberId
        }
        if isTransactional { return nil }
        if state == .completingRebalance { return .rebalanceInProgress }
        restartSessionTimer(memberId, moment: context.moment)
        history.recordHeartbeat(memberId, moment: context.moment)
        return nil
    }
}
