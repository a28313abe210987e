// Validation of StreamsGroupHeartbeat requests. Apart from Martlet's own limits, the order of the checks and the
// messages follow Kafka's.

import Basics
import KafkaProtocol

extension StreamsGroup {
    /// The maximum size of a record, excluding the strings from the request.
    private static let recordOverhead = 1024
    private static let maxIdBytes = 255

    /// Runs the checks that do not depend on group state.
    static func check(_ request: StreamsGroupHeartbeatRequest, client: GroupClient, settings: GroupSettings)
        throws(GroupError)
    {
        try checkLimits(request)
        let topology = request.topology.map { Topology($0) }
        try topology?.checkNames()
        let fields: [(String?, String)] = [
            (request.memberId, "MemberId"), (request.groupId, "GroupId"), (request.instanceId, "InstanceId"),
            (request.rackId, "RackId"),
        ]
        if let error = GroupError.firstEmpty(fields) { throw error }
        if let message = epochError(request) { throw GroupError(.invalidRequest, message: message) }
        let lists = [request.activeTasks, request.standbyTasks, request.warmupTasks].count { $0 != nil }
        guard lists == 0 || lists == 3 else {
            throw GroupError(.invalidRequest, message: "If one task-type is non-null, all must be non-null.")
        }
        guard topology == nil || request.memberEpoch == ConsumerGroupMember.joinEpoch else {
            throw GroupError(.invalidRequest, message: "Topology can only be provided when (re-)joining.")
        }
        try topology?.validateSubtopologies()
        try checkSize(topology?.encodedSize(version: 0) ?? 0, of: "topology", request: request, settings: settings)
    }

    /// Martlet-specific limits. Subtopology IDs are bounded because they are hashed once per task.
    private static func checkLimits(_ request: StreamsGroupHeartbeatRequest) throws(GroupError) {
        let tasks = [request.activeTasks, request.standbyTasks, request.warmupTasks].compactMap(\.self).joined()
        let ids = tasks.map(\.subtopologyId) + (request.topology?.subtopologies ?? []).map(\.subtopologyId)
        guard ids.allSatisfy({ $0.utf8.count <= maxIdBytes }) else {
            throw GroupError(
                .invalidRequest,
                message: "A subtopology ID is too long: the limit is \(maxIdBytes) bytes.")
        }
        guard tasks.reduce(0, { $0 + $1.partitions.count }) <= ConfiguredTopology.maxInputPartitions else {
            throw GroupError(
                .invalidRequest, message: "A member can report at most \(ConfiguredTopology.maxInputPartitions) tasks.")
        }
        // A topology with an older epoch is not compared with the group's, and only its own topics are checked against
        // ACLs.
        guard request.topology?.epoch ?? 0 >= 0 else {
            throw GroupError(.invalidRequest, message: "The topology epoch can't be negative.")
        }
    }

    private static func epochError(_ request: StreamsGroupHeartbeatRequest) -> String? {
        switch request.memberEpoch {
        case ConsumerGroupMember.joinEpoch:
            if request.rebalanceTimeoutMs == -1 { return "RebalanceTimeoutMs must be provided in first request." }
            let lists = [
                (request.activeTasks, "Active"), (request.standbyTasks, "Standby"), (request.warmupTasks, "Warmup"),
            ]
            for (list, role) in lists where list?.isEmpty != true {
                return "\(role)Tasks must be empty when (re-)joining."
            }
            return request.topology == nil ? "Topology must be non-null when (re-)joining." : nil
        case ConsumerGroupMember.staticLeaveEpoch:
            return request.instanceId == nil ? "InstanceId can't be null." : nil
        case ..<ConsumerGroupMember.staticLeaveEpoch:
            return "MemberEpoch is \(request.memberEpoch), but must be greater than or equal to -2."
        default: return nil
        }
    }

    /// Throws if a value of `size` bytes does not fit into a record, or the IDs do not fit into its key.
    static func checkSize(
        _ size: Int, of subject: String, request: StreamsGroupHeartbeatRequest, settings: GroupSettings
    ) throws(GroupError) {
        let ids = [request.groupId.utf8.count, request.memberId.utf8.count]
        guard ids.allSatisfy({ $0 <= Int16.max }), ids.reduce(size + recordOverhead, +) <= settings.maxRecordBytes
        else {
            throw GroupError(
                .invalidRequest,
                message: "The \(subject) is too large: it must fit into a record of \(settings.maxRecordBytes) bytes.")
        }
    }

    // MARK: Member validation

    /// Looks up or creates the member. Returns its state before this request, and the static member it replaces, if
    /// any.
    func member(
        for request: StreamsGroupHeartbeatRequest, owned: Tasks?, settings: GroupSettings
    ) throws(GroupError) -> (before: StreamsMember, replaced: StreamsMember?) {
        let memberId = request.memberId
        guard request.memberEpoch == ConsumerGroupMember.joinEpoch else {
            let known = try knownMember(memberId, instance: request.instanceId)
            try checkEpoch(request.memberEpoch, of: known, owned: owned)
            return (known, nil)
        }
        guard let instance = request.instanceId, let existing = staticMembers[instance].flatMap({ members[$0] }) else {
            guard members[memberId] != nil || members.count < settings.streams.maxSize else {
                throw .full("streams", maxSize: settings.streams.maxSize)
            }
            return (members[memberId] ?? StreamsMember(id: memberId), nil)
        }
        // The same member is rejoining, because it missed the join response or was fenced.
        if existing.id == memberId, existing.epoch != ConsumerGroupMember.staticLeaveEpoch { return (existing, nil) }
        guard existing.epoch == ConsumerGroupMember.staticLeaveEpoch else {
            throw .unreleasedInstance(memberId, instance: instance, owner: existing.id)
        }
        guard existing.id == memberId || members[memberId] == nil else {
            throw GroupError(
                .invalidRequest,
                message: """
                    Member \(memberId) cannot take over instance ID \(instance) because it is already a member of \
                    the group.
                    """)
        }
        var successor = existing
        successor.id = memberId
        successor.epoch = 0
        successor.previousEpoch = 0
        return (successor, existing)
    }

    /// Returns an existing member. Throws if it is unknown or the instance ID belongs to another member.
    func knownMember(_ memberId: String, instance: String?) throws(GroupError) -> StreamsMember {
        if let instance {
            guard let owner = staticMembers[instance] else { throw .unknownInstance(instance) }
            guard owner == memberId else { throw .fencedInstance(memberId, instance: instance, by: owner) }
        }
        guard let member = members[memberId] else { throw .unknownMember(memberId, groupId: id) }
        return member
    }

    /// Validates a request's member epoch. Any epoch since the previous one is accepted, because the member may have
    /// missed responses, but only if it reports no task that it has already released. If it omits its tasks, it
    /// must have released none since that epoch.
    private func checkEpoch(_ epoch: Int32, of member: StreamsMember, owned: Tasks?) throws(GroupError) {
        guard member.state != .unknown || owned?.isEmpty == true else {
            throw GroupError(
                .fencedMemberEpoch,
                message:
                    "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.")
        }
        if epoch == member.epoch { return }
        let hasReleasedNone = keepsTasksSince[member.id].map { $0 <= epoch } ?? false
        let ownsReported = owned?.allSatisfy(member.mayHave) ?? hasReleasedNone
        // If the member has just joined, an older epoch belongs to its earlier membership.
        let oldest = member.previousEpoch == ConsumerGroupMember.joinEpoch ? member.epoch : member.previousEpoch
        guard epoch < member.epoch, epoch >= oldest, ownsReported else {
            throw .fencedEpoch(epoch, known: member.epoch, of: "streams")
        }
    }

    // MARK: Topology validation

    /// Returns the group's topology, or the request's if the group has none, resolved against the current topics.
    /// Topology updates are not supported: this throws for a newer epoch, or for different content in the same epoch.
    func topology(
        after request: StreamsGroupHeartbeatRequest, context: GroupContext
    ) throws(GroupError) -> (topology: Topology, configured: ConfiguredTopology) {
        let sent = request.topology.map { Topology($0) }
        guard let effective = topology ?? sent else {
            throw GroupError(
                .fencedMemberEpoch,
                message: "The streams group has no topology. The member must abandon all its tasks and rejoin.")
        }
        if let sent, sent.epoch >= effective.epoch {
            guard sent.epoch == effective.epoch, sent.sortedSubtopologies == effective.sortedSubtopologies else {
                throw GroupError(
                    .invalidRequest,
                    message:
                        """
                        Topology updates are not supported yet. To use the new topology, save the group's offsets \
                        if it has any, and delete the group: martlet group delete \(id)
                        """)
            }
        }
        if let configured, !hasTopicChanges { return (effective, configured) }
        return (effective, try ConfiguredTopology(effective, image: context.image))
    }

    /// Throws if a member reports a task that neither exists nor was given to it.
    static func checkTasks(_ owned: Tasks, of member: StreamsMember, configured: ConfiguredTopology) throws(GroupError)
    {
        guard configured.problem == nil else { return }
        let invalid = owned.keys.filter { task in
            member.assigned[task] == nil && member.revoking[task] == nil
                && !(0..<(configured.taskCounts[task.subtopology] ?? 0)).contains(Int(task.partition))
        }
        guard let task = invalid.min() else { return }
        guard let count = configured.taskCounts[task.subtopology] else {
            throw GroupError(
                .invalidRequest, message: "Subtopology \(task.subtopology) does not exist in the topology.")
        }
        throw GroupError(
            .invalidRequest,
            message:
                """
                Task \(task.partition) for subtopology \(task.subtopology) is invalid. Number of tasks for this \
                subtopology: \(count)
                """
        )
    }
}
