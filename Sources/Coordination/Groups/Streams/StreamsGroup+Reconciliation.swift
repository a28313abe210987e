// Reconciliation moves a streams member from its current tasks to its target assignment, one step per heartbeat.
//
//     stable ─ new target ─▶ unrevoked ─ member revokes ─▶ unreleased ─ other members revoke ─▶ stable
//
// A task is assigned as active to at most one member. Within a process, only one member may hold a task in any role,
// because members share its state files. A member owns a task until it reports its tasks without it, and keeps its
// epoch until then so that its commits remain valid. A task that only changes role on the same member is not closed and
// keeps its state.
//
// `owned` maps each task that the member reported in its heartbeat to its role. It is nil if the member omitted them.

import Basics
import CoordinatorKit
import KafkaProtocol

extension StreamsGroup {
    /// Moves the member one step towards its target assignment. Returns whether its assigned tasks have changed.
    mutating func reconcile(
        _ memberId: String, reportedEpoch: Int32, owned: Tasks?, context: GroupContext, result: inout GroupResult
    ) -> Bool {
        let isJoining = reportedEpoch == ConsumerGroupMember.joinEpoch
        // A heartbeat that was delayed on an abandoned connection omits the tasks that the member has opened since.
        if !isJoining, let highest = reportedEpochs[memberId], reportedEpoch < highest { return false }
        reportedEpochs[memberId] = reportedEpoch
        guard let member = members[memberId], !member.isReconciled(to: targetEpoch) else { return false }
        if member.state == .unrevoked, StreamsGroup.hasYetToRevoke(member, reporting: owned) { return false }
        var next = nextStep(of: member, owned: owned)
        // The member repeats its epoch until a response arrives, however many are lost.
        if !isJoining { next.previousEpoch = reportedEpoch }
        guard next != member else { return false }
        keepsTasksSince[memberId] = next.keepsTasks(of: member) ? keepsTasksSince[memberId] ?? member.epoch : next.epoch
        emit(.memberCurrent(memberId, next.currentAssignmentRecord), result: &result)
        if next.state == .unrevoked {
            expectRevocation(by: next, context: context)
        } else {
            timers.cancel(.rebalance, memberId: memberId)
        }
        return next.assigned != member.assigned
    }

    /// Takes from a rejoining member the tasks that another member of its process has, which is possible if it rejoins
    /// from a different process. A joining member has no open tasks, so it need not revoke them.
    mutating func releaseConflictingTasks(of memberId: String, result: inout GroupResult) {
        guard var member = members[memberId] else { return }
        let kept = member.assigned.filter { task, role in isFree(task, as: role, for: member) }
        guard kept != member.assigned else { return }
        member.assigned = kept
        member.state = .unreleased
        emit(.memberCurrent(memberId, member.currentAssignmentRecord), result: &result)
    }

    /// Starts the timer that removes the member unless it revokes its tasks within its rebalance timeout.
    mutating func expectRevocation(by member: StreamsMember, context: GroupContext) {
        timers.set(
            .rebalance, memberId: member.id,
            deadline: context.moment.now + .milliseconds(Int64(member.metadata.rebalanceTimeoutMs)))
    }

    /// Whether the member may still own a task that it must revoke. Assumes so if the request omits its tasks.
    private static func hasYetToRevoke(_ member: StreamsMember, reporting owned: Tasks?) -> Bool {
        guard let owned else { return !member.revoking.isEmpty }
        // A task that leaves the member counts in any role, because the member may have missed its promotion.
        return member.revoking.keys.contains { member.assigned[$0] == nil ? owned[$0] != nil : owned[$0] == .active }
    }

    private func nextStep(of member: StreamsMember, owned: Tasks?) -> StreamsMember {
        let target = targets[member.id] ?? [:]
        var next = member
        next.assigned = [:]
        next.revoking = [:]
        for (task, role) in member.assigned {
            let targetRole = target[task]
            if targetRole == nil || role == .active && targetRole != .active { next.revoking[task] = role }
            // A standby is not promoted until the active task has been released.
            next.assigned[task] = targetRole == .active ? role : targetRole
        }
        if StreamsGroup.hasYetToRevoke(next, reporting: owned) {
            next.state = .unrevoked
            next.updateEpoch(member.epoch)
        } else {
            next.revoking = [:]
            next.state = .stable
            for (task, role) in target where next.assigned[task] != role {
                guard isFree(task, as: role, for: member) else {
                    next.state = .unreleased
                    continue
                }
                next.assigned[task] = role
                next.taskEpochs[task] = targetEpoch
            }
            next.updateEpoch(targetEpoch)
        }
        next.taskEpochs = next.taskEpochs.filter { next.runs($0.key) }
        return next
    }

    private func isFree(_ task: TaskId, as role: TaskRole, for member: StreamsMember) -> Bool {
        (owners[task] ?? []).allSatisfy { ownerId in
            guard ownerId != member.id, let owner = members[ownerId] else { return true }
            if role == .active, owner.runs(task) { return false }
            return owner.metadata.processId != member.metadata.processId
        }
    }
}
