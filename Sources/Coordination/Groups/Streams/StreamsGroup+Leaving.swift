// Member departures and timeouts in a streams group. A static member may leave temporarily, keeping its tasks until it
// rejoins or its session expires.
//
// Removing a member releases its tasks and bumps the group epoch so that they are reassigned.

import Basics
import ClusterImage
import CoordinatorKit
import KafkaProtocol

extension StreamsGroup {
    mutating func leave(
        _ request: StreamsGroupHeartbeatRequest, context: GroupContext, result: inout GroupResult
    ) throws(GroupError) -> StreamsGroupHeartbeatResponse {
        var member = try knownMember(request.memberId, instance: request.instanceId)
        if request.shutdownApplication { requestShutdown(by: member.id, context: context) }
        let isTemporary = request.memberEpoch == ConsumerGroupMember.staticLeaveEpoch
        history.record(
            .memberLeft, member: member.id, reason: isTemporary ? "it left temporarily" : "it left",
            moment: context.moment)
        if isTemporary {
            member.epoch = ConsumerGroupMember.staticLeaveEpoch
            member.revoking = [:]
            // The member will rejoin with a new member ID. Reset the assignment epochs so that it owns these tasks from
            // its first epoch.
            member.taskEpochs = [:]
            emit(.memberCurrent(member.id, member.currentAssignmentRecord), result: &result)
            timers.cancel(.rebalance, memberId: member.id)
            endShutdownIfAllLeft()
        } else {
            remove(member.id, context: context, result: &result)
        }
        return StreamsGroupHeartbeatResponse {
            $0.memberId = request.memberId
            $0.memberEpoch = request.memberEpoch
        }
    }

    /// Handles LeaveGroup, which admin clients use to remove members.
    mutating func leaveGroup(
        _ identities: [LeaveGroupRequest.MemberIdentity], context: GroupContext, result: inout GroupResult
    ) -> [LeaveGroupResponse.MemberResponse] {
        identities.map { identity in
            // An admin client may identify a static member by instance ID alone.
            let memberId =
                identity.memberId.isEmpty ? identity.groupInstanceId.flatMap { staticMembers[$0] } : identity.memberId
            do throws(GroupError) {
                let member = try knownMember(memberId ?? "", instance: identity.groupInstanceId)
                history.record(
                    .memberLeft, member: member.id, reason: identity.reason ?? "it was removed by an admin client",
                    moment: context.moment)
                remove(member.id, context: context, result: &result)
                return LeaveGroupResponse.MemberResponse(identity, code: .none)
            } catch {
                return LeaveGroupResponse.MemberResponse(identity, code: error.code)
            }
        }
    }

    private mutating func remove(_ memberId: String, context: GroupContext, result: inout GroupResult) {
        if members[memberId]?.metadata.userEndpoint != nil { bumpEndpointEpoch() }
        removeMember(memberId, result: &result)
        bumpEpoch(with: metadata, context: context, result: &result)
        endShutdownIfAllLeft()
        guard members.isEmpty else { return }
        emitEmptyTarget(&result)
        history.recordRebalanceEnd("epoch \(epoch) without members", moment: context.moment)
        history.recordLastSubscription(of: Set(subtopologiesByTopic.keys))
        initialDelayEnd = nil
        notReadySince = nil
    }

    /// A static member that has left temporarily has shut down too. If the request outlived it, each restart would be
    /// told to shut down again, and would renew the session that keeps the group from becoming empty.
    private mutating func endShutdownIfAllLeft() {
        guard shutdownRequester != nil else { return }
        if members.values.allSatisfy({ $0.epoch == ConsumerGroupMember.staticLeaveEpoch }) { shutdownRequester = nil }
    }

    /// Writes the tombstones of a member, and drops its in-memory state.
    mutating func emitRemoval(of memberId: String, result: inout GroupResult) {
        for record in [
            StreamsRecord.memberCurrent(memberId, nil), .memberTarget(memberId, nil), .member(memberId, nil),
        ] {
            emit(record, result: &result)
        }
        taskOffsets[memberId] = nil
        reportedEpochs[memberId] = nil
        keepsTasksSince[memberId] = nil
        awaitsAcknowledgement[memberId] = nil
    }

    // MARK: Timeouts

    /// The next time to call `tick`; nil if no timeout is pending.
    var nextDeadline: Instant? { [timers.next, initialDelayEnd].compactMap(\.self).min() }

    /// Whether a timeout has passed. Heartbeats may have postponed it since `nextDeadline` was read.
    mutating func isDue(_ now: Instant) -> Bool { timers.isDue(now) || initialDelayEnd.map { $0 <= now } ?? false }

    /// Starts the timeouts of all members after the group was loaded.
    mutating func loaded(_ context: GroupContext) {
        guard !members.isEmpty else { return }
        history.recordLoadedMembers(context.moment)
        if let checked = topology.flatMap({ try? ConfiguredTopology($0, image: context.image) }) {
            setConfiguredTopology(checked, context: context)
        }
        // Members cache the previous coordinator's endpoint epoch, so it must not be reused for different endpoints.
        if hasEndpoints {
            endpointEpoch = Int32(truncatingIfNeeded: context.moment.wallClock.milliseconds) & .max
        }
        for member in sortedMembers {
            history.recordHeartbeat(member.id, moment: context.moment)
            timers.set(
                .session, memberId: member.id, deadline: context.moment.now + context.settings.streams.sessionTimeout)
            if !member.revoking.isEmpty { expectRevocation(by: member, context: context) }
        }
    }

    /// Removes the members whose session or rebalance timeout has expired. When the initial rebalance delay ends,
    /// updates the target assignment.
    mutating func tick(_ context: GroupContext, result: inout GroupResult) {
        for due in timers.takeExpired(context.moment.now) {
            guard let member = members[due.memberId] else { continue }
            let reason =
                due.kind == .session
                ? """
                it sent no heartbeat within its session timeout of \
                \(context.settings.streams.sessionTimeout.wholeMilliseconds) ms
                """
                : "it did not revoke tasks within its rebalance timeout of \(member.metadata.rebalanceTimeoutMs) ms"
            history.record(.memberFenced, member: member.id, reason: reason, moment: context.moment)
            remove(member.id, context: context, result: &result)
        }
        guard let initialDelayEnd, initialDelayEnd <= context.moment.now else { return }
        self.initialDelayEnd = nil
        // Settings may have changed since the last heartbeat, and the epoch record must hold those used for its target
        // assignment.
        updateEpoch(forceBump: false, context: context, result: &result)
        _ = updateTarget(context, result: &result)
    }
}
