// Members that leave a streams group, and its timeouts. A static member may leave temporarily: it keeps its tasks until it returns or its
// session ends.
//
// Rule: when a member is removed, its tasks are free and the group epoch rises, so that other members get them.

import Basics
import ClusterImage
import Coordination
import WireProtocol

extension StreamsGroup {
    mutating func leave(
        _ request: StreamsGroupHeartbeatRequest, _ context: GroupContext, _ result: inout GroupResult
    ) throws(GroupError) -> StreamsGroupHeartbeatResponse {
        var member = try knownMember(request.memberId, instance: request.instanceId)
        if request.shutdownApplication { requestShutdown(by: member.id, context) }
        let isTemporary = request.memberEpoch == ConsumerGroupMember.leavingTemporarily
        history.record(.memberLeft, member: member.id, isTemporary ? "it left temporarily" : "it left", context.moment)
        if isTemporary {
            (member.epoch, member.revoking) = (ConsumerGroupMember.leavingTemporarily, [:])
            // The member will return with another member id. Its tasks then count as assigned in its first epoch.
            member.assignedIn = [:]
            emit(.memberCurrent(member.id, member.current), &result)
            timers.cancel(.rebalance, member.id)
        } else {
            remove(member.id, context, &result)
        }
        return StreamsGroupHeartbeatResponse { ($0.memberId, $0.memberEpoch) = (request.memberId, request.memberEpoch) }
    }

    /// Decides a LeaveGroup request, by which tools remove members.
    mutating func leaveGroup(
        _ identities: [LeaveGroupRequest.MemberIdentity], _ context: GroupContext, _ result: inout GroupResult
    ) -> [LeaveGroupResponse.MemberResponse] {
        identities.map { identity in
            // A tool may name a static member by its instance id alone.
            let memberId = identity.memberId.isEmpty ? identity.groupInstanceId.flatMap { staticMembers[$0] } : identity.memberId
            do throws(GroupError) {
                let member = try knownMember(memberId ?? "", instance: identity.groupInstanceId)
                history.record(.memberLeft, member: member.id, identity.reason ?? "a tool has removed it", context.moment)
                remove(member.id, context, &result)
                return LeaveGroupResponse.MemberResponse(identity, .none)
            } catch {
                return LeaveGroupResponse.MemberResponse(identity, error.code)
            }
        }
    }

    private mutating func remove(_ memberId: String, _ context: GroupContext, _ result: inout GroupResult) {
        emitRemoval(of: memberId, &result)
        raiseEpoch(with: metadata, context, &result)
        guard members.isEmpty else { return }
        // An empty group needs no target assignment. The timestamp 0 lets the next one be made without the assignment interval.
        emitTargetEpoch(timestamp: 0, &result)
        history.rebalanceEnds("epoch \(epoch) without members", context.moment)
        history.recordEnd(of: Set(readers.keys))
        (initialDelayEnd, shutdownRequester, notReadySince) = (nil, nil, nil)
    }

    /// Writes the tombstones of a member, and forgets it. The caller raises the group epoch.
    mutating func emitRemoval(of memberId: String, _ result: inout GroupResult) {
        for record in [StreamsRecord.memberCurrent(memberId, nil), .memberTarget(memberId, nil), .member(memberId, nil)] {
            emit(record, &result)
        }
        timers.forget(memberId)
        history.forget(memberId)
        taskOffsets[memberId] = nil
    }

    // MARK: Timeouts

    /// When `tick` is next to be called; nil if never.
    var nextDeadline: Instant? { [timers.next, initialDelayEnd].compactMap(\.self).min() }

    /// Whether a timeout has passed. Heartbeats may have postponed it since `nextDeadline` was read.
    mutating func isDue(_ now: Instant) -> Bool { timers.isDue(now) || initialDelayEnd.map { $0 <= now } ?? false }

    /// Starts the timeouts of all members after the group was loaded.
    mutating func loaded(_ context: GroupContext) {
        guard !members.isEmpty else { return }
        history.recordLoadedMembers(context.moment)
        if let checked = topology.flatMap({ try? ConfiguredTopology($0, context.image) }) { recordTopics(checked, context) }
        // Members know an epoch of the former coordinator, which this one must not use for other endpoints.
        if members.values.contains(where: { $0.metadata.userEndpoint != nil }) {
            endpointEpoch = Int32(truncatingIfNeeded: context.moment.wallClock.milliseconds) & .max
        }
        for member in sortedMembers {
            history.recordHeartbeat(member.id, context.moment)
            timers.set(.session, member.id, context.moment.now + context.settings.streams.sessionTimeout)
            if !member.revoking.isEmpty { expectRevocation(by: member, context) }
        }
    }

    /// Handles all timeouts until now.
    mutating func tick(_ context: GroupContext, _ result: inout GroupResult) {
        for due in timers.due(context.moment.now) {
            guard let member = members[due.memberId] else { continue }
            let reason =
                due.kind == .session
                ? "it sent no heartbeat for its session timeout of \(context.settings.streams.sessionTimeout.wholeMilliseconds) ms"
                : "it did not revoke tasks within its rebalance timeout of \(member.metadata.rebalanceTimeoutMs) ms"
            history.record(.memberFenced, member: member.id, reason, context.moment)
            remove(member.id, context, &result)
        }
        guard let initialDelayEnd, initialDelayEnd <= context.moment.now else { return }
        self.initialDelayEnd = nil
        // Settings may have changed since the last heartbeat, and the epoch must name those of its target.
        updateEpoch(raises: false, context, &result)
        _ = updateTarget(context, &result)
    }
}
