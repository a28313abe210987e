// StreamsGroupHeartbeat: a member joins, reports its tasks, and gets its assignment.
//
// Rule: after all checks a heartbeat has three steps, and each sees the records of the one before: it updates the member and the group
// epoch, then the target assignment, then the current assignment of the member.

import Basics
import Coordination
import WireProtocol

extension StreamsGroup {
    /// Decides a heartbeat that has passed `check`. `context` has the settings of this group.
    mutating func heartbeat(
        _ request: StreamsGroupHeartbeatRequest, _ client: GroupClient, _ context: GroupContext, _ result: inout GroupResult
    ) throws(GroupError) -> StreamsHeartbeatReply {
        guard request.memberEpoch >= 0 else { return StreamsHeartbeatReply(response: try leave(request, context, &result)) }
        let owned = request.ownedTasks
        let (before, replaced) = try member(for: request, owned: owned, context.settings)
        var member = before
        member.update(by: request, client)
        let hasChanged = member.metadata != before.metadata || replaced == nil && members[member.id] == nil
        if hasChanged {
            try StreamsGroup.checkSize(member.metadata.encodedSize(version: 0), of: "member", request, context.settings)
        }
        let (counting, configured) = try topology(after: request, context)
        if let owned { try StreamsGroup.checkTasks(owned, of: member, configured) }
        // No error is possible from here on.
        let isFirst = topology == nil
        if request.memberEpoch == ConsumerGroupMember.joining { admit(before, replacing: replaced, client, context, &result) }
        if hasChanged { emit(.member(member.id, member.metadata), &result) }
        if isFirst { emit(.topology(counting), &result) }
        recordTaskOffsets(of: request, configured)
        if request.shutdownApplication { requestShutdown(by: member.id, context) }
        recordTopics(configured, context)
        updateEpoch(raises: hasChanged, context, &result)
        let delay = updateTarget(context, &result)
        let hasNewTasks = reconcile(member.id, owned: owned, context, &result)
        recordHeartbeat(member.id, context)
        let isNews = hasNewTasks || hasChanged || request.memberEpoch == ConsumerGroupMember.joining
        let changesEndpoints = isNews && (member.metadata.userEndpoint ?? before.metadata.userEndpoint) != nil
        if changesEndpoints, !isFirst { endpointEpoch = (endpointEpoch &+ 1) & .max }
        let (problem, topics) = topicProblem(for: client, context)
        let statuses = statuses(of: member, delay: delay, problem: problem, version: client.version, context.settings.streams)
        // A member that reports other tasks than it should have may have lost the response with them.
        let sendsTasks =
            hasNewTasks || request.memberEpoch == ConsumerGroupMember.joining
            || owned != nil && owned != members[member.id]?.assigned
        var response = response(to: member.id, statuses, sendsTasks: sendsTasks, context.settings.streams)
        if changesEndpoints || request.endpointInformationEpoch != endpointEpoch { response.partitionsByUserEndpoint = endpoints }
        return StreamsHeartbeatReply(response: response, topicsToCreate: topics)
    }

    /// Handles a join. `member` has not the fields of the request yet.
    private mutating func admit(
        _ member: StreamsMember, replacing replaced: StreamsMember?, _ client: GroupClient, _ context: GroupContext,
        _ result: inout GroupResult
    ) {
        let delay = context.settings.streams.initialRebalanceDelay
        if members.isEmpty, delay > .zero { initialDelayEnd = context.moment.now + delay }
        guard let replaced else {
            guard members[member.id] == nil else { return }
            return history.record(.memberJoined, member: member.id, "client \(client.id) at \(client.host)", context.moment)
        }
        history.record(.memberJoined, member: member.id, "it replaces the static member \(replaced.id)", context.moment)
        let target = targets[replaced.id] ?? [:]
        emitRemoval(of: replaced.id, &result)
        emit(.member(member.id, member.metadata), &result)
        emitTarget(member.id, target, &result)
        emit(.memberCurrent(member.id, member.current), &result)
    }

    mutating func requestShutdown(by memberId: String, _ context: GroupContext) {
        guard shutdownRequester == nil else { return }
        shutdownRequester = memberId
        history.record(.shutdownRequested, member: memberId, "after a fatal error it asks all members to stop", context.moment)
    }

    /// Keeps the offsets of tasks that exist. While that is not known, it keeps a thousand.
    private mutating func recordTaskOffsets(of request: StreamsGroupHeartbeatRequest, _ configured: ConfiguredTopology) {
        guard request.taskOffsets != nil || request.taskEndOffsets != nil else { return }
        let known = Set((topology?.subtopologies ?? []).map(\.subtopologyId))
        func kept(_ sent: [StreamsGroupHeartbeatRequest.TaskOffset]) -> [TaskId: Int64] {
            let entries =
                configured.problem == nil
                ? sent.filter { (0..<(configured.taskCounts[$0.subtopologyId] ?? 0)).contains(Int($0.partition)) }
                : Array(sent.lazy.filter { known.contains($0.subtopologyId) }.prefix(1000))
            return Dictionary(entries.map { (TaskId($0.subtopologyId, $0.partition), $0.offset) }) { first, _ in first }
        }
        var offsets = taskOffsets[request.memberId] ?? TaskOffsets()
        offsets.current = request.taskOffsets.map(kept) ?? offsets.current
        offsets.end = request.taskEndOffsets.map(kept) ?? offsets.end
        taskOffsets[request.memberId] = offsets
    }

    /// Extends the session. The rebalance ends when all members have their target assignments.
    private mutating func recordHeartbeat(_ memberId: String, _ context: GroupContext) {
        timers.set(.session, memberId, context.moment.now + context.settings.streams.sessionTimeout)
        history.recordHeartbeat(memberId, context.moment)
        guard history.isRebalancing, isReady, targetEpoch == epoch, members[memberId]?.isReconciled(to: epoch) ?? false,
            members.values.allSatisfy({ $0.epoch == ConsumerGroupMember.leavingTemporarily || $0.isReconciled(to: epoch) })
        else { return }
        history.rebalanceEnds("epoch \(epoch) with \(members.count) members", context.moment)
    }
}

extension StreamsGroupHeartbeatRequest {
    /// The tasks that the member reports as its own; nil if it reports none.
    fileprivate var ownedTasks: Tasks? {
        activeTasks.map { Tasks(active: $0, standby: standbyTasks ?? [], warmup: warmupTasks ?? []) }
    }
}
