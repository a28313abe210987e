// Events that the two kinds of groups record about their members. The texts are for people; programs use the kind of an event.

import Basics
import Coordination
import WireProtocol

extension ConsumerGroup {
    /// Records a heartbeat. The rebalance ends when all members have their target assignments.
    mutating func recordHeartbeat(_ memberId: String, _ context: GroupContext) {
        history.recordHeartbeat(memberId, context.moment)
        guard history.isRebalancing, targetEpoch == epoch, members[memberId]?.isReconciled(to: epoch) ?? false,
            members.values.allSatisfy({ $0.epoch == ConsumerGroupMember.leavingTemporarily || $0.isReconciled(to: epoch) })
        else { return }
        history.rebalanceEnds("epoch \(epoch) with \(members.count) members", context.moment)
    }

    /// Records a new member, or a changed subscription.
    mutating func recordMemberChange(
        _ member: ConsumerGroupMember, _ before: ConsumerGroupMember, _ replaced: ConsumerGroupMember?,
        _ context: GroupContext
    ) {
        if let replaced {
            let reason = "it replaces the static member \(replaced.id)"
            return history.record(.memberJoined, member: member.id, reason, context.moment)
        }
        guard members[member.id] != nil else {
            let kind = member.usesClassicProtocol ? "classic" : "consumer"
            let reason = "client \(member.clientId) at \(member.clientHost), with the \(kind) protocol"
            return history.record(.memberJoined, member: member.id, reason, context.moment)
        }
        guard member.topics != before.topics || member.pattern != before.pattern else { return }
        let pattern = member.pattern.isEmpty ? [] : ["the expression \(member.pattern)"]
        let topics = (member.topics.prefix(20) + pattern).joined(separator: ", ")
        history.record(.subscriptionChanged, member: member.id, "it reads \(topics)", context.moment)
    }

    /// Records that a member is fenced after a timeout.
    mutating func recordLeave(of member: ConsumerGroupMember, _ kind: MemberTimers.Kind, _ context: GroupContext) {
        let reason =
            switch kind {
            case .session:
                "it sent no heartbeat for its session timeout of "
                    + "\(sessionTimeout(of: member, context).wholeMilliseconds) ms"
            case .rebalance: "it did not revoke partitions within its rebalance timeout of \(member.rebalanceTimeoutMs) ms"
            case .join: "it did not join the rebalance within its rebalance timeout of \(member.rebalanceTimeoutMs) ms"
            case .sync: "it sent no SyncGroup within its rebalance timeout of \(member.rebalanceTimeoutMs) ms"
            case .firstJoin: "it did not join with the member id from the first response"
            }
        history.record(.memberFenced, member: member.id, reason, context.moment)
    }
}

extension ClassicGroup {
    mutating func recordJoin(of member: ClassicMember, _ reason: String?, _ moment: Moment) {
        history.recordHeartbeat(member.id, moment)
        let given = reason.flatMap { $0.isEmpty ? nil : ": \($0)" } ?? ""
        history.record(
            .memberJoined, member: member.id, "client \(member.clientId) at \(member.clientHost)\(given)", moment)
    }

    /// Records the changed subscription of a member that joins again.
    mutating func recordChange(of memberId: String, _ request: JoinGroupRequest, _ moment: Moment) {
        guard usesConsumerProtocol, let member = members[memberId] else { return }
        let before = member.protocols.first.flatMap { ConsumerProtocol.topics($0.metadata) }
        let after = request.protocols.first.flatMap { ConsumerProtocol.topics($0.metadata) }
        guard let before, let after, Set(before) != Set(after) else { return }
        let topics = after.sorted().prefix(20).joined(separator: ", ")
        history.record(.subscriptionChanged, member: memberId, "it reads \(topics)", moment)
    }

    mutating func recordLeave(of memberId: String, _ reason: String, _ moment: Moment) {
        history.record(.memberFenced, member: memberId, reason, moment)
    }
}
