// The coordinator's side of heartbeat leases: it grants them to the connections of members, and ends them. `HeartbeatLease`
// explains what they are for.

import Basics
package import Coordination
package import WireProtocol

extension GroupCoordinator {
    /// Decides a Heartbeat request, and grants a lease if possible.
    package mutating func leasedHeartbeat(
        _ request: HeartbeatRequest, _ token: ReplyToken, _ moment: Moment
    ) -> GroupResult {
        var result = heartbeat(request, token, moment)
        if classic[request.groupId]?.state == .stable {
            grantLease(request.groupId, request.memberId, .distantFuture, &result, moment)
        }
        return result
    }

    /// Decides a ConsumerGroupHeartbeat request, and grants a lease if possible.
    package mutating func leasedHeartbeat(
        _ request: ConsumerGroupHeartbeatRequest, _ client: GroupClient, _ token: ReplyToken, _ moment: Moment
    ) -> GroupResult {
        var result = consumerGroupHeartbeat(request, client, token, moment)
        // The lease ends when the group next checks its topics.
        if let group = consumer[request.groupId], group.hasNoPendingWork, let limit = group.refreshAt {
            grantLease(request.groupId, request.memberId, limit, &result, moment)
        }
        return result
    }

    private mutating func grantLease(
        _ groupId: String, _ memberId: String, _ limit: Instant, _ result: inout GroupResult, _ moment: Moment
    ) {
        guard result.records.isEmpty, result.replies.count == 1, result.replies[0].reply.mayBeRepeated else { return }
        let lease = HeartbeatLease(heardAt: moment.now, limit: limit)
        // A lease that the member had on another connection ends.
        _ = leases[groupId, default: [:]].updateValue(lease, forKey: memberId)?.end()
        result.replies[0].reply = .leased(result.replies[0].reply, lease)
    }

    /// Ends all leases of a group that has changed, or that has a timeout.
    mutating func endLeases(_ groupId: String) {
        guard let ended = leases.removeValue(forKey: groupId) else { return }
        recordLeasedHeartbeats(ended, of: groupId) { $0.end() }
    }

    /// Records the heartbeats that have come by leases until now. The leases continue.
    mutating func recordLeasedHeartbeats(of groupId: String) {
        if let granted = leases[groupId] { recordLeasedHeartbeats(granted, of: groupId, \.lastHeartbeat) }
    }

    /// Whether a timeout has really passed in a group whose deadline has come. Heartbeats by leases may have postponed it; then
    /// the leases continue.
    mutating func isDue(_ groupId: String, _ now: Instant) -> Bool {
        recordLeasedHeartbeats(of: groupId)
        return classic[groupId]?.deadlines.isDue(now) ?? consumer[groupId]?.isDue(now) ?? true
    }

    private mutating func recordLeasedHeartbeats(
        _ leases: [String: HeartbeatLease], of groupId: String, _ lastHeartbeat: (HeartbeatLease) -> Instant?
    ) {
        let settings = settings.forGroup(groupId, in: image)
        for (memberId, lease) in leases.sorted(by: { $0.key < $1.key }) {
            guard let last = lastHeartbeat(lease) else { continue }
            classic[groupId]?.recordHeartbeat(memberId, at: last)
            consumer[groupId]?.recordHeartbeat(memberId, at: last, settings)
        }
    }

    package mutating func abandoned() {
        for lease in leases.values.flatMap(\.values) { _ = lease.end() }
        leases = [:]
    }
}

extension GroupReply {
    /// Whether the response to a heartbeat has neither an error nor a new assignment.
    fileprivate var mayBeRepeated: Bool {
        switch self {
        case .heartbeat(let response): !response.errorCode.isError
        case .consumerGroupHeartbeat(let response):
            !response.errorCode.isError && response.assignment == nil && response.memberEpoch > 0
        default: false
        }
    }
}

extension ClassicGroup {
    /// Records a heartbeat that came by a lease at `instant`.
    fileprivate mutating func recordHeartbeat(_ memberId: String, at instant: Instant) {
        guard let timeout = members[memberId]?.sessionTimeout else { return }
        deadlines.postpone(.member(memberId), until: instant + .milliseconds(Int64(timeout)))
        history.recordHeartbeat(memberId, at: instant)
    }
}

extension ConsumerGroup {
    fileprivate mutating func recordHeartbeat(_ memberId: String, at instant: Instant, _ settings: GroupSettings) {
        guard let member = members[memberId], member.classic == nil else { return }
        timers.postpone(.session, memberId, until: instant + settings.consumerSessionTimeout)
        history.recordHeartbeat(memberId, at: instant)
    }
}
