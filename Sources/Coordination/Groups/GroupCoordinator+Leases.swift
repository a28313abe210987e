// Grants and revokes heartbeat leases. A `HeartbeatLease` lets a member's connection repeat the last heartbeat response
// without involving the coordinator.
//
// A lease is granted only for a successful heartbeat that changed nothing. Before expiring a session, the coordinator
// reads the member's last heartbeat time from its lease.

import Basics
package import CoordinatorKit
package import KafkaProtocol

/// A heartbeat response with an optional lease.
package struct Leased<Response: Sendable>: Sendable {
    package var response: Response
    /// Set if the connection may repeat the response.
    package var lease: HeartbeatLease?
}

extension GroupCoordinator {
    /// Handles a Heartbeat request, and grants a lease if possible.
    package mutating func leasedHeartbeat(
        _ request: HeartbeatRequest, token: ReplyToken<Leased<HeartbeatResponse>>, moment: Moment
    ) -> GroupResult {
        let responseToken = ReplyToken<HeartbeatResponse>(token.request)
        var result = heartbeat(request, token: responseToken, moment: moment)
        guard let response = result.reply(to: responseToken) else { return result }
        let mayRepeat = !response.errorCode.isError && classicGroups[request.groupId]?.state == .stable
        let lease =
            mayRepeat
            ? grantLease(
                request.groupId, memberId: request.memberId, limit: .distantFuture, result: result, moment: moment)
            : nil
        result.replaceReply(to: token, by: Leased(response: response, lease: lease))
        return result
    }

    /// Handles a ConsumerGroupHeartbeat request, and grants a lease if possible.
    package mutating func leasedHeartbeat(
        _ request: ConsumerGroupHeartbeatRequest, client: GroupClient,
        token: ReplyToken<Leased<ConsumerGroupHeartbeatResponse>>, moment: Moment
    ) -> GroupResult {
        let responseToken = ReplyToken<ConsumerGroupHeartbeatResponse>(token.request)
        var result = consumerGroupHeartbeat(request, client: client, token: responseToken, moment: moment)
        guard let response = result.reply(to: responseToken) else { return result }
        var reply = Leased(response: response)
        let mayRepeat = !response.errorCode.isError && response.assignment == nil && response.memberEpoch > 0
        // The lease expires at the group's next topic metadata refresh.
        if mayRepeat, let group = consumerGroups[request.groupId], group.hasNoPendingWork, let limit = group.refreshAt {
            reply.lease = grantLease(
                request.groupId, memberId: request.memberId, limit: limit, result: result, moment: moment)
        }
        result.replaceReply(to: token, by: reply)
        return result
    }

    /// Returns nil if the heartbeat wrote records or completed other requests.
    mutating func grantLease(
        _ groupId: String, memberId: String, limit: Instant, result: GroupResult, moment: Moment
    ) -> HeartbeatLease? {
        guard result.records.isEmpty, result.replies.count == 1 else { return nil }
        let lease = HeartbeatLease(grantedAt: moment.now, expiresAt: limit)
        // Revoke any earlier lease, which may belong to another connection.
        _ = leases[groupId, default: [:]].updateValue(lease, forKey: memberId)?.revoke()
        return lease
    }

    /// Revokes all of a group's leases, because the group changed or a timeout fired.
    mutating func revokeLeases(_ groupId: String) {
        guard let ended = leases.removeValue(forKey: groupId) else { return }
        recordLeasedHeartbeats(ended, of: groupId) { $0.revoke() }
    }

    /// Records the heartbeats that connections have answered under leases. The leases stay valid.
    mutating func recordLeasedHeartbeats(of groupId: String) {
        if let granted = leases[groupId] {
            recordLeasedHeartbeats(granted, of: groupId, lastHeartbeat: \.lastHeartbeat)
        }
    }

    /// Whether a timeout has expired once leased heartbeats are taken into account. If they postponed it, the leases
    /// remain valid.
    mutating func isDue(_ groupId: String, now: Instant) -> Bool {
        recordLeasedHeartbeats(of: groupId)
        return classicGroups[groupId]?.deadlines.isDue(now) ?? consumerGroups[groupId]?.isDue(now) ?? streamsGroups[
            groupId]?.isDue(now)
            ?? true
    }

    private mutating func recordLeasedHeartbeats(
        _ leases: [String: HeartbeatLease], of groupId: String, lastHeartbeat: (HeartbeatLease) -> Instant?
    ) {
        let settings = settings.forGroup(groupId, in: image)
        for (memberId, lease) in leases.sorted(by: { $0.key < $1.key }) {
            guard let last = lastHeartbeat(lease) else { continue }
            classicGroups[groupId]?.recordHeartbeat(memberId, at: last)
            consumerGroups[groupId]?.recordHeartbeat(memberId, at: last, settings: settings)
            streamsGroups[groupId]?.recordHeartbeat(memberId, at: last, settings: settings)
        }
    }

    /// Revokes all leases when this coordinator is unloaded.
    package mutating func abandoned() {
        for lease in leases.values.flatMap(\.values) { _ = lease.revoke() }
        leases = [:]
    }
}

extension ClassicGroup {
    /// Records a heartbeat that a connection handled under a lease at `instant`.
    fileprivate mutating func recordHeartbeat(_ memberId: String, at instant: Instant) {
        guard let timeout = members[memberId]?.sessionTimeout else { return }
        deadlines.postpone(.member(memberId), until: instant + .milliseconds(Int64(timeout)))
        history.recordHeartbeat(memberId, at: instant)
    }
}

extension ConsumerGroup {
    fileprivate mutating func recordHeartbeat(_ memberId: String, at instant: Instant, settings: GroupSettings) {
        guard let member = members[memberId], member.classic == nil else { return }
        timers.postpone(.session, memberId: memberId, until: instant + settings.consumer.sessionTimeout)
        history.recordHeartbeat(memberId, at: instant)
    }
}

extension StreamsGroup {
    fileprivate mutating func recordHeartbeat(_ memberId: String, at instant: Instant, settings: GroupSettings) {
        guard members[memberId] != nil else { return }
        timers.postpone(.session, memberId: memberId, until: instant + settings.streams.sessionTimeout)
        history.recordHeartbeat(memberId, at: instant)
    }
}
