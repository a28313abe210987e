// The coordinator's side of heartbeat leases: it grants them to the connections of members, and ends them. `HeartbeatLease`
// explains what they are for.

import Basics
package import Coordination
package import WireProtocol

/// The response to a heartbeat.
package struct Leased<Response: Sendable>: Sendable {
    package var response: Response
    /// Set if the connection may repeat the response.
    package var lease: HeartbeatLease?
}

extension GroupCoordinator {
    /// Decides a Heartbeat request, and grants a lease if possible.
    package mutating func leasedHeartbeat(
        _ request: HeartbeatRequest, _ token: ReplyToken<Leased<HeartbeatResponse>>, _ moment: Moment
    ) -> GroupResult {
        let plain = ReplyToken<HeartbeatResponse>(token.request)
        var result = heartbeat(request, plain, moment)
        guard let response = result.reply(to: plain) else { return result }
        let mayRepeat = !response.errorCode.isError && classic[request.groupId]?.state == .stable
        let lease = mayRepeat ? grantLease(request.groupId, request.memberId, .distantFuture, result, moment) : nil
        result.replaceReply(to: token, by: Leased(response: response, lease: lease))
        return result
    }

    /// Decides a ConsumerGroupHeartbeat request, and grants a lease if possible.
    package mutating func leasedHeartbeat(
        _ request: ConsumerGroupHeartbeatRequest, _ client: GroupClient,
        _ token: ReplyToken<Leased<ConsumerGroupHeartbeatResponse>>, _ moment: Moment
    ) -> GroupResult {
        let plain = ReplyToken<ConsumerGroupHeartbeatResponse>(token.request)
        var result = consumerGroupHeartbeat(request, client, plain, moment)
        guard let response = result.reply(to: plain) else { return result }
        var reply = Leased(response: response)
        let mayRepeat = !response.errorCode.isError && response.assignment == nil && response.memberEpoch > 0
        // The lease ends when the group next checks its topics.
        if mayRepeat, let group = consumer[request.groupId], group.hasNoPendingWork, let limit = group.refreshAt {
            reply.lease = grantLease(request.groupId, request.memberId, limit, result, moment)
        }
        result.replaceReply(to: token, by: reply)
        return result
    }

    /// Returns nil if the heartbeat has done more than to get its response.
    mutating func grantLease(
        _ groupId: String, _ memberId: String, _ limit: Instant, _ result: GroupResult, _ moment: Moment
    ) -> HeartbeatLease? {
        guard result.records.isEmpty, result.replies.count == 1 else { return nil }
        let lease = HeartbeatLease(heardAt: moment.now, limit: limit)
        // A lease that the member had on another connection ends.
        _ = leases[groupId, default: [:]].updateValue(lease, forKey: memberId)?.end()
        return lease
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
        return classic[groupId]?.deadlines.isDue(now) ?? consumer[groupId]?.isDue(now) ?? streams[groupId]?.isDue(now) ?? true
    }

    private mutating func recordLeasedHeartbeats(
        _ leases: [String: HeartbeatLease], of groupId: String, _ lastHeartbeat: (HeartbeatLease) -> Instant?
    ) {
        let settings = settings.forGroup(groupId, in: image)
        for (memberId, lease) in leases.sorted(by: { $0.key < $1.key }) {
            guard let last = lastHeartbeat(lease) else { continue }
            classic[groupId]?.recordHeartbeat(memberId, at: last)
            consumer[groupId]?.recordHeartbeat(memberId, at: last, settings)
            streams[groupId]?.recordHeartbeat(memberId, at: last, settings)
        }
    }

    package mutating func abandoned() {
        for lease in leases.values.flatMap(\.values) { _ = lease.end() }
        leases = [:]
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
        timers.postpone(.session, memberId, until: instant + settings.consumer.sessionTimeout)
        history.recordHeartbeat(memberId, at: instant)
    }
}

extension StreamsGroup {
    fileprivate mutating func recordHeartbeat(_ memberId: String, at instant: Instant, _ settings: GroupSettings) {
        guard members[memberId] != nil else { return }
        timers.postpone(.session, memberId, until: instant + settings.streams.sessionTimeout)
        history.recordHeartbeat(memberId, at: instant)
    }
}
