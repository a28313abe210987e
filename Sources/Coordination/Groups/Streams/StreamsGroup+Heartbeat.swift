// Handles StreamsGroupHeartbeat, which members use to join, report their tasks and receive assignments.
//
// After validation, a heartbeat updates the member and group epoch, then the target assignment, then the member's
// current assignment. Each step sees the previous step's records.
//
// A member epoch of 0 joins, and a negative one leaves. `configured` is the topology resolved against the cluster's
// topics. `endpointEpoch` versions the map from interactive query endpoints to partitions, which is sent only when the
// member's copy is outdated.

import Basics
import CoordinatorKit
import KafkaProtocol

extension StreamsGroup {
    /// Handles a heartbeat that has passed `check`. `context` has the settings of this group.
    mutating func heartbeat(
        _ request: StreamsGroupHeartbeatRequest, client: GroupClient, context: GroupContext, result: inout GroupResult
    ) throws(GroupError) -> StreamsHeartbeatReply {
        guard request.memberEpoch >= 0 else {
            return StreamsHeartbeatReply(response: try leave(request, context: context, result: &result))
        }
        let isJoining = request.memberEpoch == ConsumerGroupMember.joinEpoch
        let owned = request.ownedTasks
        let (before, replaced) = try member(for: request, owned: owned, settings: context.settings)
        var member = before
        member.update(by: request, client: client)
        let hasChanged = member.metadata != before.metadata || replaced == nil && members[member.id] == nil
        if hasChanged {
            try StreamsGroup.checkSize(
                member.metadata.encodedSize(version: 0), of: "member", request: request, settings: context.settings)
        }
        let (effective, configured) = try topology(after: request, context: context)
        if let owned { try StreamsGroup.checkTasks(owned, of: member, configured: configured) }
        // No error is possible from here on.
        let isFirst = topology == nil
        if isJoining { admit(before, replacing: replaced, client: client, context: context, result: &result) }
        if hasChanged { emit(.member(member.id, member.metadata), result: &result) }
        if isJoining { releaseConflictingTasks(of: member.id, result: &result) }
        if isFirst { emit(.topology(effective), result: &result) }
        recordTaskOffsets(of: request, configured: configured)
        if request.shutdownApplication { requestShutdown(by: member.id, context: context) }
        setConfiguredTopology(configured, context: context)
        updateEpoch(forceBump: hasChanged, context: context, result: &result)
        let delay = updateTarget(context, result: &result)
        let hasNewTasks = reconcile(
            member.id, reportedEpoch: request.memberEpoch, owned: owned, context: context, result: &result)
        recordHeartbeat(member.id, context: context)
        let isMemberUpdated = hasNewTasks || hasChanged || isJoining
        let changesEndpoints = isMemberUpdated && (member.metadata.userEndpoint ?? before.metadata.userEndpoint) != nil
        if changesEndpoints, !isFirst { bumpEndpointEpoch() }
        let (problem, topics) = topicProblem(for: client, context: context)
        let statuses = statuses(
            of: member, delay: delay, problem: problem, version: client.version, settings: context.settings.streams)
        let sendsTasks: Bool
        if isJoining {
            trackAssignment(afterJoinOf: before, hasNewTasks: hasNewTasks)
            sendsTasks = true
        } else {
            sendsTasks = trackAssignment(of: member.id, owned: owned, hasNewTasks: hasNewTasks)
        }
        var response = response(
            to: member.id, statuses: statuses, sendsTasks: sendsTasks, settings: context.settings.streams)
        if changesEndpoints || request.endpointInformationEpoch != endpointEpoch {
            if let endpoints {
                response.partitionsByUserEndpoint = endpoints
            } else {
                // The member asks again with its next heartbeat.
                response.endpointInformationEpoch = request.endpointInformationEpoch
            }
        }
        return StreamsHeartbeatReply(response: response, topicsToCreate: topics)
    }

    /// Handles a join. The request's fields have not been applied to `member` yet.
    private mutating func admit(
        _ member: StreamsMember, replacing replaced: StreamsMember?, client: GroupClient, context: GroupContext,
        result: inout GroupResult
    ) {
        let delay = context.settings.streams.initialRebalanceDelay
        if members.isEmpty, delay > .zero { initialDelayEnd = context.moment.now + delay }
        guard let replaced else {
            guard members[member.id] == nil else { return }
            return history.record(
                .memberJoined, member: member.id, reason: "client \(client.id) at \(client.host)",
                moment: context.moment)
        }
        history.record(
            .memberJoined, member: member.id, reason: "it replaced static member \(replaced.id)",
            moment: context.moment)
        let target = targets[replaced.id] ?? [:]
        removeMember(replaced.id, result: &result)
        emit(.member(member.id, member.metadata), result: &result)
        emitTarget(member.id, target: target, result: &result)
        emit(.memberCurrent(member.id, member.currentAssignmentRecord), result: &result)
    }

    /// A join always reports no tasks, so it acknowledges nothing. A new member repeats its join until it receives the
    /// response, but the join of a known member may be a delayed request whose retry has succeeded.
    private mutating func trackAssignment(afterJoinOf member: StreamsMember, hasNewTasks: Bool) {
        if member.epoch == ConsumerGroupMember.joinEpoch {
            awaitsAcknowledgement[member.id] = false
        } else if hasNewTasks {
            awaitsAcknowledgement[member.id] = true
        }
    }

    /// Returns whether the response must carry the member's assignment. An assignment is resent until the member
    /// reports it, because a member cannot tell that it has missed the response to a delayed request.
    private mutating func trackAssignment(of memberId: String, owned: Tasks?, hasNewTasks: Bool) -> Bool {
        if hasNewTasks || owned != nil { awaitsAcknowledgement[memberId] = owned != members[memberId]?.assigned }
        if let isUnacknowledged = awaitsAcknowledgement[memberId] { return hasNewTasks || isUnacknowledged }
        // A new coordinator sends the assignment only once, because a member that has it will not report it again.
        awaitsAcknowledgement[memberId] = false
        return true
    }

    /// Makes heartbeat responses tell all members to shut down, until they have all left.
    mutating func requestShutdown(by memberId: String, context: GroupContext) {
        guard shutdownRequester == nil else { return }
        shutdownRequester = memberId
        history.record(
            .shutdownRequested, member: memberId, reason: "it requested an application shutdown after a fatal error",
            moment: context.moment)
    }

    /// Stores the reported offsets of existing tasks, or at most 1,000 while the set of tasks is unknown.
    private mutating func recordTaskOffsets(of request: StreamsGroupHeartbeatRequest, configured: ConfiguredTopology) {
        guard request.taskOffsets != nil || request.taskEndOffsets != nil else { return }
        let known = Set((topology?.subtopologies ?? []).map(\.subtopologyId))
        func validOffsets(_ sent: [StreamsGroupHeartbeatRequest.TaskOffset]) -> [TaskId: Int64] {
            let entries =
                configured.problem == nil
                ? sent.filter { (0..<(configured.taskCounts[$0.subtopologyId] ?? 0)).contains(Int($0.partition)) }
                : Array(sent.lazy.filter { known.contains($0.subtopologyId) }.prefix(1000))
            return Dictionary(entries.map { (TaskId($0.subtopologyId, partition: $0.partition), $0.offset) }) {
                first, _ in first
            }
        }
        var offsets = taskOffsets[request.memberId] ?? TaskOffsets()
        offsets.current = request.taskOffsets.map(validOffsets) ?? offsets.current
        offsets.end = request.taskEndOffsets.map(validOffsets) ?? offsets.end
        taskOffsets[request.memberId] = offsets
    }

    /// Extends the session. The rebalance ends when all members have their target assignments.
    private mutating func recordHeartbeat(_ memberId: String, context: GroupContext) {
        timers.set(.session, memberId: memberId, deadline: context.moment.now + context.settings.streams.sessionTimeout)
        history.recordHeartbeat(memberId, moment: context.moment)
        guard history.isRebalancing, isReady, targetEpoch == epoch, members[memberId]?.isReconciled(to: epoch) ?? false,
            members.values.allSatisfy({
                $0.epoch == ConsumerGroupMember.staticLeaveEpoch || $0.isReconciled(to: epoch)
            })
        else { return }
        history.recordRebalanceEnd("epoch \(epoch) with \(members.count) members", moment: context.moment)
    }
}

extension StreamsGroupHeartbeatRequest {
    /// The member's reported tasks; nil if the request omits them.
    fileprivate var ownedTasks: Tasks? {
        activeTasks.map { Tasks(active: $0, standby: standbyTasks ?? [], warmup: warmupTasks ?? []) }
    }
}
