// Reconciliation: how a member gets from its current tasks to those of its target, one step per heartbeat.
//
//     stable ─ new target ─▶ unrevoked ─ it has revoked ─▶ unreleased ─ others have, too ─▶ stable
//
// A task is active at one member, and in one process only one member has it in any role, since they share its files. A
// member owns a task until it has reported that it revoked it. It keeps its epoch while it revokes, since its commits
// for those tasks must be valid. A task that stays with its member in another role is never closed: it keeps its state.

import Basics
import CoordinatorKit
import KafkaProtocol

extension StreamsGroup {
    /// Moves the member one step towards its target assignment. Returns whether its assigned tasks have changed.
    mutating func reconcile(_ memberId: String, owned: Tasks?, context: GroupContext, result: inout GroupResult) -> Bool
    {
        guard let member = members[memberId], !member.isReconciled(to: targetEpoch) else { return false }
        if member.state == .unrevoked, StreamsGroup.mayOwn(member.revoking, reporting: owned) { return false }
        let next = nextStep(of: member, owned: owned)
        guard next != member else { return false }
        emit(.memberCurrent(memberId, next.current), result: &result)
        if next.state == .unrevoked {
            expectRevocation(by: next, context: context)
        } else {
            timers.cancel(.rebalance, memberId: memberId)
        }
        return next.assigned != member.assigned
    }

    mutating func expectRevocation(by member: StreamsMember, context: GroupContext) {
        timers.set(
            .rebalance, memberId: member.id,
            deadline: context.moment.now + .milliseconds(Int64(member.metadata.rebalanceTimeoutMs)))
    }

    /// Whether a member may still have any of `tasks`. Without a report it has all of them.
    private static func mayOwn(_ tasks: Tasks, reporting owned: Tasks?) -> Bool {
        guard let owned else { return !tasks.isEmpty }
        return tasks.contains { task, role in role == .active ? owned[task] == .active : owned[task] != nil }
    }

    private func nextStep(of member: StreamsMember, owned: Tasks?) -> StreamsMember {
        let target = targets[member.id] ?? [:]
        var next = member
        next.assigned = [:]
        next.revoking = [:]
        for (task, role) in member.assigned {
            let wanted = target[task]
            if wanted == nil || role == .active && wanted != .active { next.revoking[task] = role }
            // A standby stays one until the task is free.
            next.assigned[task] = wanted == .active ? role : wanted
        }
        if StreamsGroup.mayOwn(next.revoking, reporting: owned) {
            next.state = .unrevoked
            next.enter(member.epoch)
        } else {
            next.revoking = [:]
            next.state = .stable
            for (task, role) in target where next.assigned[task] != role {
                guard isFree(task, as: role, for: member) else {
                    next.state = .unreleased
                    continue
                }
                next.assigned[task] = role
                next.assignedIn[task] = targetEpoch
            }
            next.enter(targetEpoch)
        }
        next.assignedIn = next.assignedIn.filter { next.runs($0.key) }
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
