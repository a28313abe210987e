// Reconciliation moves a member from its current assignment to its target assignment, one step per heartbeat (KIP-848).
//
//     stable ─ new target ─▶ unrevoked ─ member revokes ─▶ unreleased ─ other members revoke ─▶ stable
//
// A partition never has two owners: it is assigned only when unowned, and stays owned until the member acknowledges its
// revocation. A member keeps its epoch while revoking, so that its commits for those partitions remain valid. It
// advances to the target epoch in the next step.

import Basics

/// One step of a member towards its target assignment.
struct ConsumerGroupReconciliation {
    let member: ConsumerGroupMember
    let targetEpoch: Int32
    let target: TopicAssignment
    /// The member's current subscription. The target assignment may predate it.
    let subscribed: Set<Uuid>
    /// Whether the member owns partitions of deleted topics, or of topics that it does not subscribe to any more.
    let hasUnsubscribed: Bool
    /// The member's reported partitions; nil if the request omits the field.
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

    /// Whether the member may still own any of these partitions. Assumes that it does if the request omits them.
    private func owns(_ partitions: OwnedPartitions) -> Bool {
        guard let owned else { return true }
        return owned.contains { topic, numbers in
            guard let listed = partitions[topic] else { return false }
            return numbers.contains { listed[$0] != nil }
        }
    }

    /// Revokes partitions of unsubscribed topics without waiting for the next target assignment.
    private func withoutUnsubscribed() -> ConsumerGroupMember {
        var next = member
        for (topic, partitions) in member.assigned where !subscribed.contains(topic) {
            next.assigned[topic] = nil
            next.revoking[topic, default: [:]].merge(partitions) { _, new in new }
        }
        if next.assigned == member.assigned { return member }
        next.updateEpoch(member.epoch)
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
            let targetPartitions = subscribed.contains(topic) ? Set(target[topic] ?? []) : []
            let staying = partitions.filter { targetPartitions.contains($0.key) }
            let leaving = partitions.filter { !targetPartitions.contains($0.key) }
            if !staying.isEmpty { kept[topic] = staying }
            if !leaving.isEmpty { toRevoke[topic] = leaving }
        }
        var next = start
        next.assigned = kept
        if !toRevoke.isEmpty, owns(toRevoke) {
            next.state = .unrevoked
            next.revoking = toRevoke
            next.updateEpoch(start.epoch)
            return next
        }
        var hasUnreleased = false
        for (topic, partitions) in target where subscribed.contains(topic) {
            for partition in partitions where kept[topic]?[partition] == nil {
                // A partition that this same member is revoking can be reassigned to it immediately.
                if let owner = owner(topic, partition), owner != member.id {
                    hasUnreleased = true
                } else {
                    next.assigned[topic, default: [:]][partition] = targetEpoch
                }
            }
        }
        next.state = hasUnreleased ? .unreleased : .stable
        next.revoking = [:]
        next.updateEpoch(targetEpoch)
        return next
    }
}
