// Reconciliation: how a member gets from its current assignment to its target assignment, one step per heartbeat
// (KIP-848).
//
//     stable ─ new target ─▶ unrevoked ─ it has revoked ─▶ unreleased ─ others have, too ─▶ stable
//
// A partition is assigned to a member only when it has no owner, and a member owns a partition until it has reported
// that it revoked it. So a partition never has two owners. A member keeps its epoch while it revokes, since its commits
// for those partitions must be valid. It enters the epoch of the target with the first step after that.

import Basics

/// One step of a member towards its target assignment.
struct ConsumerGroupReconciliation {
    let member: ConsumerGroupMember
    let targetEpoch: Int32
    let target: TopicAssignment
    /// The topics that the member subscribes to now. The target may be from before a change of the subscription.
    let subscribed: Set<Uuid>
    /// Whether the member owns partitions of deleted topics, or of topics that it does not subscribe to any more.
    let hasUnsubscribed: Bool
    /// The partitions that the member reports as its own; nil if it reports none.
    let owned: [Uuid: Set<Int32>]?
    /// Returns the owner of a partition; nil if it is free.
    let owner: (Uuid, Int32) -> String?

    /// Returns the member after the step; unchanged if no step is possible.
    func next() -> ConsumerGroupMember {
        switch member.state {
        case .stable:
            if member.epoch != targetEpoch { return reconciled() }
            return hasUnsubscribed ? withoutUnsubscribed() : member
        case .unrevoked:
            if owns(member.revoking) { return hasUnsubscribed ? withoutUnsubscribed() : member }
            return reconciled()
        case .unreleased: return reconciled()
        case .unknown:
            // The member has revoked all partitions: otherwise its heartbeat would have been rejected.
            var start = member
            start.epoch = targetEpoch
            return reconciled(from: start)
        }
    }

    /// Whether the member may still own any of these partitions. Without a report it owns all of them.
    private func owns(_ partitions: OwnedPartitions) -> Bool {
        guard let owned else { return true }
        return owned.contains { topic, numbers in
            guard let listed = partitions[topic] else { return false }
            return numbers.contains { listed[$0] != nil }
        }
    }

    /// Revokes the partitions of topics without a subscription, without waiting for the next target.
    private func withoutUnsubscribed() -> ConsumerGroupMember {
        var next = member
        for (topic, partitions) in member.assigned where !subscribed.contains(topic) {
            next.assigned[topic] = nil
            next.revoking[topic, default: [:]].merge(partitions) { _, new in new }
        }
        if next.assigned == member.assigned { return member }
        next.enter(member.epoch)
        if owns(next.revoking) {
            next.state = .unrevoked
        } else {
            // The member has revoked them already: they are free.
            next.revoking = member.revoking
        }
        return next
    }

    private func reconciled() -> ConsumerGroupMember { reconciled(from: member) }

    private func reconciled(from start: ConsumerGroupMember) -> ConsumerGroupMember {
        var kept: OwnedPartitions = [:]
        var toRevoke: OwnedPartitions = [:]
        for (topic, partitions) in start.assigned {
            let wanted = subscribed.contains(topic) ? Set(target[topic] ?? []) : []
            let staying = partitions.filter { wanted.contains($0.key) }
            let leaving = partitions.filter { !wanted.contains($0.key) }
            if !staying.isEmpty { kept[topic] = staying }
            if !leaving.isEmpty { toRevoke[topic] = leaving }
        }
        var next = start
        next.assigned = kept
        if !toRevoke.isEmpty, owns(toRevoke) {
            next.state = .unrevoked
            next.revoking = toRevoke
            next.enter(start.epoch)
            return next
        }
        var waits = false
        for (topic, partitions) in target where subscribed.contains(topic) {
            for partition in partitions where kept[topic]?[partition] == nil {
                // A partition that the member itself is revoking returns to it at once.
                if let owner = owner(topic, partition), owner != member.id {
                    waits = true
                } else {
                    next.assigned[topic, default: [:]][partition] = targetEpoch
                }
            }
        }
        next.state = waits ? .unreleased : .stable
        next.revoking = [:]
        next.enter(targetEpoch)
        return next
    }
}
