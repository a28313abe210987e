// Member departures and timeouts. A static member may leave temporarily, keeping its partitions until it rejoins or its
// session expires.
//
// Removing a member releases its partitions and bumps the group epoch so that they are reassigned. When the last
// consumer-protocol member leaves and classic members remain, the group is downgraded if
// `group.consumer.migration.policy` allows it.

package import Basics
import ClusterImage
import CoordinatorKit
import KafkaProtocol

extension ConsumerGroup {
    mutating func leave(
        _ request: ConsumerGroupHeartbeatRequest, token: ReplyToken<ConsumerGroupHeartbeatResponse>,
        context: GroupContext, result: inout GroupResult
    ) throws(GroupError) -> ClassicMembers? {
        var memberId = request.memberId
        if let instance = request.instanceId {
            memberId = try staticMember(instance, memberId: request.memberId).id
        } else if members[memberId] == nil {
            throw .unknownMember(memberId, groupId: id)
        }
        let response = ConsumerGroupHeartbeatResponse {
            $0.memberId = request.memberId
            $0.memberEpoch = request.memberEpoch
        }
        result.respond(token, reply: response)
        let isTemporary = request.memberEpoch == ConsumerGroupMember.staticLeaveEpoch && request.instanceId != nil
        history.record(
            .memberLeft, member: memberId, reason: isTemporary ? "it left temporarily" : "it left",
            moment: context.moment)
        if isTemporary {
            leaveTemporarily(memberId, result: &result)
            return nil
        }
        return remove([memberId], context: context, result: &result)
    }

    private mutating func leaveTemporarily(_ memberId: String, result: inout GroupResult) {
        guard var member = members[memberId] else { return }
        member.epoch = ConsumerGroupMember.staticLeaveEpoch
        member.revoking = [:]
        // The member will rejoin with a new member ID. Reset the assignment epochs so that it owns these partitions
        // from its first epoch.
        member.assigned = member.assigned.mapValues { $0.mapValues { _ in 0 } }
        emitCurrent(member, result: &result)
        timers.cancel(.rebalance, memberId: memberId)
    }

    /// Removes members. Returns the remaining members if the group was downgraded to classic.
    mutating func remove(
        _ memberIds: Set<String>, context: GroupContext, result: inout GroupResult
    ) -> ClassicMembers? {
        let leaving = memberIds.filter { members[$0] != nil }.sorted()
        if leaving.isEmpty { return nil }
        if canDowngrade(without: leaving, settings: context.settings) {
            if let classic = classicMembers(without: leaving, needsRebalance: true, context: context) {
                delete(&result)
                return classic
            }
        }
        let patternsBefore = Set(leaving.compactMap { members[$0]?.pattern }.filter { !$0.isEmpty })
        for memberId in leaving {
            removeMember(memberId, result: &result)
        }
        for pattern in patternsBefore.sorted() where patternCounts[pattern] == nil {
            emitPattern(pattern, resolved: nil, result: &result)
        }
        let hash = SubscriptionHash.of(subscribedTopics.keys, in: context.image)
        emitEpoch(nextEpoch, hash: hash, result: &result)
        history.recordRebalanceStart("epoch \(epoch)", moment: context.moment)
        if members.isEmpty {
            emitEmptyTarget(&result)
            history.recordRebalanceEnd("epoch \(epoch) without members", moment: context.moment)
        }
        return nil
    }

    // MARK: Timeouts

    /// The next time to call `tick`; nil if no timeout is pending. While regex subscriptions are being resolved
    /// (`matching`), a tick is always due.
    package var nextDeadline: Instant? {
        guard matching == nil else { return Instant(nanoseconds: .min) }
        guard let nextPauseCheck else { return timers.next }
        return timers.next.map { min($0, nextPauseCheck) } ?? nextPauseCheck
    }

    /// Whether a timeout has passed. Heartbeats may have postponed it since `nextDeadline` was read.
    mutating func isDue(_ now: Instant) -> Bool {
        matching != nil || nextPauseCheck.map { $0 <= now } ?? false || timers.isDue(now)
    }

    /// Starts all member timeouts after loading. The next heartbeat refreshes topic metadata and regex subscriptions.
    package mutating func loaded(_ context: GroupContext) {
        let context = context.forGroup(id)
        refreshAt = nil
        newTopicsVersion = context.image.endOffset.rawValue
        // No record says which members have rejoined since a conversion, so wait for those that must rejoin anyway.
        let late = members.values.filter {
            $0.usesClassicProtocol && $0.previousEpoch == $0.epoch && $0.epoch < targetEpoch
        }
        expectRejoin(of: late.map(\.id))
        if !members.isEmpty { history.recordLoadedMembers(context.moment) }
        for member in sortedMembers {
            history.recordHeartbeat(member.id, moment: context.moment)
            timers.set(
                .session, memberId: member.id,
                deadline: context.moment.now + sessionTimeout(of: member, context: context))
            if member.state == .unrevoked, !member.usesClassicProtocol {
                let deadline = context.moment.now + .milliseconds(Int64(member.rebalanceTimeoutMs))
                timers.setRebalance(member.id, epoch: member.epoch, deadline: deadline)
            }
        }
    }

    func sessionTimeout(of member: ConsumerGroupMember, context: GroupContext) -> Duration {
        guard let classic = member.classic else { return context.settings.consumer.sessionTimeout }
        return .milliseconds(Int64(classic.sessionTimeoutMs))
    }

    /// Removes the members whose timeouts have expired, checks whether the group's pause has ended, and continues
    /// resolving regex subscriptions. Returns the remaining members if the group was downgraded to classic.
    package mutating func tick(_ context: GroupContext, result: inout GroupResult) -> ClassicMembers? {
        let context = context.forGroup(id)
        if let nextPauseCheck, nextPauseCheck <= context.moment.now { applyPause(context, result: &result) }
        for due in timers.takeExpired(context.moment.now) {
            if due.kind == .firstJoin { reservedMemberIds.remove(due.memberId) }
            guard let member = members[due.memberId] else { continue }
            // The member advanced to a new epoch before the timeout.
            if due.kind == .rebalance, timers.rebalanceEpoch(member.id) != member.epoch { continue }
            recordFencing(of: member, kind: due.kind, context: context)
            if let classic = remove([member.id], context: context, result: &result) { return classic }
        }
        matchPatterns(context, result: &result)
        return nil
    }
}
