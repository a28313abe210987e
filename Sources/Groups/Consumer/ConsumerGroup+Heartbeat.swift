// ConsumerGroupHeartbeat: a member joins, changes its subscription, reports its partitions, leaves, and gets its assignment.
//
// Rule: a heartbeat has three steps, and each sees the records of the one before: it updates the member and the group epoch, then
// the target assignment, then the current assignment of the member. The response has an assignment if the member joins, if its
// request had all fields (as after an error), or if the assignment has changed.

import Basics
import ClusterImage
package import Coordination
package import WireProtocol

extension ConsumerGroup {
    /// Decides a ConsumerGroupHeartbeat request. Returns the members if the group becomes a classic one; else nil.
    package mutating func heartbeat(
        _ request: ConsumerGroupHeartbeatRequest, _ client: GroupClient, _ token: ReplyToken<ConsumerGroupHeartbeatResponse>,
        _ context: GroupContext,
        _ result: inout GroupResult
    ) -> ClassicMembers? {
        let context = context.forGroup(id)
        do throws(GroupError) {
            if let error = ConsumerGroup.requestError(for: request, version: client.version, context.settings) {
                throw error
            }
            if request.memberEpoch < 0 { return try leave(request, token, context, &result) }
            let response = try processHeartbeat(request, client, context, &result)
            result.answer(token, response)
        } catch {
            result.answer(token, error.heartbeatResponse)
        }
        return nil
    }

    private mutating func processHeartbeat(
        _ request: ConsumerGroupHeartbeatRequest, _ client: GroupClient, _ context: GroupContext,
        _ result: inout GroupResult
    ) throws(GroupError) -> ConsumerGroupHeartbeatResponse {
        try checkRoom(for: request.memberId, instance: request.instanceId, context.settings)
        let memberId = request.memberId.isEmpty ? client.newMemberId.description : request.memberId
        let owned = request.ownedPartitions
        let (before, replaced) = try member(
            memberId, request.instanceId, epoch: request.memberEpoch, owned: owned, usesClassicProtocol: false)
        if before.state == .unknown, owned?.isEmpty != true {
            throw GroupError(
                .fencedMemberEpoch,
                "The consumer group member is in a unknown state. The member must abandon all its partitions and "
                    + "rejoin."
            )
        }
        let member = before.updated(by: request, client)
        if member.pattern != before.pattern { try checkPattern(member.pattern) }
        // No error is possible from here on.
        update(member, before, replacing: replaced, client, context, &result)
        updateTarget(context, &result)
        memberReported(memberId)
        let hasChanged = reconcile(memberId, owned: owned, context, &result)
        recordHeartbeat(memberId, context)
        timers.set(.session, memberId, context.moment.now + context.settings.consumer.sessionTimeout)
        // These timeouts are for classic members; it may have been one until now.
        timers.cancel(.join, memberId)
        timers.cancel(.sync, memberId)
        return response(to: request, memberId, sendsAssignment: hasChanged, context)
    }

    private func response(
        to request: ConsumerGroupHeartbeatRequest, _ memberId: String, sendsAssignment: Bool, _ context: GroupContext
    ) -> ConsumerGroupHeartbeatResponse {
        let member = members[memberId]
        let hasSubscription = request.subscribedTopicNames != nil || request.subscribedTopicRegex != nil
        let hasAllFields = request.rebalanceTimeoutMs != -1 && hasSubscription && request.topicPartitions != nil
        return ConsumerGroupHeartbeatResponse {
            $0.memberId = memberId
            $0.memberEpoch = member?.epoch ?? 0
            $0.heartbeatIntervalMs = Int32(clamping: context.settings.consumer.heartbeatInterval.wholeMilliseconds)
            guard request.memberEpoch == ConsumerGroupMember.joining || hasAllFields || sendsAssignment else { return }
            $0.assignment = .init { $0.topicPartitions = (member?.assignedPartitions ?? [:]).listed() }
        }
    }

    // MARK: The member

    /// Returns the member before the request, and the static member that it replaces.
    func member(
        _ memberId: String, _ instance: String?, epoch: Int32, owned: [Uuid: Set<Int32>]?, usesClassicProtocol: Bool
    ) throws(GroupError) -> (before: ConsumerGroupMember, replaced: ConsumerGroupMember?) {
        let isJoining = epoch == ConsumerGroupMember.joining
        guard let instance else {
            guard let known = members[memberId] else {
                guard isJoining else { throw .unknownMember(memberId, id) }
                return (ConsumerGroupMember(id: memberId), nil)
            }
            if !usesClassicProtocol { try ConsumerGroup.checkEpoch(epoch, of: known, owned: owned) }
            return (known, nil)
        }
        let known = staticMembers[instance].flatMap { members[$0] }
        if isJoining {
            guard let known else { return (members[memberId] ?? ConsumerGroupMember(id: memberId), nil) }
            // A member of the consumer protocol can get an instance id only after its owner has left.
            if !usesClassicProtocol, !known.usesClassicProtocol, known.epoch != ConsumerGroupMember.leavingTemporarily {
                throw .unreleasedInstance(memberId, instance, owner: known.id)
            }
            return (ConsumerGroupMember(known, id: memberId), known)
        }
        let found = try staticMember(instance, memberId)
        if !usesClassicProtocol { try ConsumerGroup.checkEpoch(epoch, of: found, owned: owned) }
        return (found, nil)
    }

    /// Returns the static member with this instance id. Throws if it has another member id.
    func staticMember(_ instance: String, _ memberId: String) throws(GroupError) -> ConsumerGroupMember {
        guard let known = staticMembers[instance].flatMap({ members[$0] }) else { throw .unknownInstance(instance) }
        guard known.id == memberId else { throw .fencedInstance(memberId, instance, by: known.id) }
        return known
    }

    /// Writes the member's fields, and raises the group epoch if they need a new target assignment.
    mutating func update(
        _ member: ConsumerGroupMember, _ before: ConsumerGroupMember, replacing replaced: ConsumerGroupMember?,
        _ client: GroupClient, _ context: GroupContext, _ result: inout GroupResult
    ) {
        let assignor = preferredAssignor(context.settings)
        if let replaced { replace(replaced, with: before, &result) }
        recordMemberChange(member, before, replaced, context)
        if member != before || members[member.id] == nil { emitMember(member, &result) }
        let hasNewTopics = patternChanged(from: before.pattern, to: member.pattern, client.subject, context, &result)
        let bumps =
            member.topics != before.topics || member.rackId != before.rackId || hasNewTopics
            || preferredAssignor(context.settings) != assignor
        if bumps || isRefreshDue(context) {
            refreshTopics(bumpsEpoch: bumps, context, &result)
        }
    }

    /// Replaces a static member by the same one with a new member id. It keeps its assignments.
    private mutating func replace(
        _ old: ConsumerGroupMember, with new: ConsumerGroupMember, _ result: inout GroupResult
    ) {
        let target = targets[old.id] ?? [:]
        emitRemoval(of: old.id, &result)
        emitMember(new, &result)
        emitTarget(new.id, target, &result)
        emitCurrent(new, &result)
        timers.forget(old.id)
        history.forget(old.id)
    }

    // MARK: Current assignment

    /// Moves the member one step towards its target assignment. Returns whether its assigned partitions have changed.
    mutating func reconcile(
        _ memberId: String, owned: [Uuid: Set<Int32>]?, _ context: GroupContext, _ result: inout GroupResult
    ) -> Bool {
        guard let member = members[memberId] else { return false }
        let next = nextStep(of: member, owned: owned, context)
        if next == member { return false }
        checkOwners(of: next, before: member)
        emitCurrent(next, &result)
        if !next.usesClassicProtocol {
            if next.state == .unrevoked {
                let deadline = context.moment.now + .milliseconds(Int64(next.rebalanceTimeoutMs))
                timers.setRebalance(memberId, epoch: next.epoch, deadline)
            } else {
                timers.cancel(.rebalance, memberId)
            }
        }
        return next.assigned.mapValues { Set($0.keys) } != member.assigned.mapValues { Set($0.keys) }
    }

    /// A member can get only partitions that no other member owns or has still to revoke. Partitions that it had before are not
    /// checked: a damaged log may have assigned them twice.
    private func checkOwners(of next: ConsumerGroupMember, before member: ConsumerGroupMember) {
        for (topic, partitions) in next.assigned {
            for partition in partitions.keys where member.assigned[topic]?[partition] == nil {
                precondition(owners[topic]?[partition] ?? member.id == member.id, "a partition has one owner")
            }
        }
    }

    private func nextStep(
        of member: ConsumerGroupMember, owned: [Uuid: Set<Int32>]?, _ context: GroupContext
    ) -> ConsumerGroupMember {
        func isSubscribed(_ topic: Uuid) -> Bool { context.image.topics[topic].map { subscribes(member, to: $0.name) } ?? false }
        let hasUnsubscribed = !member.assigned.keys.allSatisfy(isSubscribed)
        if !hasUnsubscribed, member.isReconciled(to: targetEpoch) { return member }
        let target = targets[member.id] ?? [:]
        let topics = Set(target.keys).union(member.assigned.keys)
        return ConsumerGroupReconciliation(
            member: member, targetEpoch: targetEpoch, target: target, subscribed: topics.filter(isSubscribed),
            hasUnsubscribed: hasUnsubscribed, owned: owned, owner: { currentOwner($0, $1, besides: member.id) }
        ).next()
    }

    /// Whether a member subscribes to a topic, by name or by its regular expression.
    func subscribes(_ member: ConsumerGroupMember, to topic: String) -> Bool {
        member.topics.hasSorted(topic) || (patterns[member.pattern]?.topics.contains(topic) ?? false)
    }
}

extension ConsumerGroupMember {
    /// Returns the member with the fields of a heartbeat; a missing field has not changed.
    fileprivate func updated(by request: ConsumerGroupHeartbeatRequest, _ client: GroupClient) -> ConsumerGroupMember {
        var member = self
        member.instanceId = request.instanceId ?? instanceId
        member.rackId = request.rackId ?? rackId
        if request.rebalanceTimeoutMs != -1 { member.rebalanceTimeoutMs = request.rebalanceTimeoutMs }
        member.assignor = request.serverAssignor ?? assignor
        if let names = request.subscribedTopicNames { member.topics = names.sortedUnique() }
        member.pattern = request.subscribedTopicRegex ?? pattern
        member.clientId = client.id
        member.clientHost = client.host
        member.classic = nil
        return member
    }
}

extension ConsumerGroupHeartbeatRequest {
    /// The partitions that the member reports as its own; nil if it reports none.
    fileprivate var ownedPartitions: [Uuid: Set<Int32>]? {
        topicPartitions.map { topics in
            var owned: [Uuid: Set<Int32>] = [:]
            for topic in topics { owned[topic.topicId, default: []].formUnion(topic.partitions) }
            return owned
        }
    }
}
