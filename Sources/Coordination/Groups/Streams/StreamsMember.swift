// A member of a streams group: its metadata (one record) and its current assignment (another record).
//
// Each active task stores the epoch in which it was assigned. Tasks pending revocation are in `revoking`; other members
// can take a task once it is in neither `assigned` nor `revoking`. An active task that is becoming a standby is in
// both.

package import KafkaProtocol

package struct StreamsMember: Sendable, Equatable {
    /// The state of reconciliation between the current and the target assignment.
    package enum State: Int8, Sendable {
        /// The member has its target assignment.
        case stable = 1
        /// The member has tasks to revoke, and keeps its epoch until it has revoked them.
        case unrevoked = 2
        /// The member waits for tasks that others have not revoked yet.
        case unreleased = 3
        /// A state written by a newer release.
        case unknown = 127
    }

    package var id: String
    package var metadata = StreamsGroupMemberMetadataValue {
        $0.instanceId = nil
        $0.rackId = nil
    }
    package var epoch: Int32 = 0
    package var previousEpoch: Int32 = 0
    package var state = State.stable
    package var assigned: Tasks = [:]
    package var revoking: Tasks = [:]
    /// The assignment epoch of each active task in `assigned` and `revoking`.
    var taskEpochs: [TaskId: Int32] = [:]

    init(id: String) { self.id = id }

    /// Whether the member has converged on the target assignment for `epoch`.
    func isReconciled(to epoch: Int32) -> Bool { state == .stable && self.epoch == epoch }

    /// Whether the member may still process the task.
    func runs(_ task: TaskId) -> Bool { assigned[task] == .active || revoking[task] == .active }

    /// Whether the member may have the task open in this role. After a missed promotion, an active task is a standby.
    func mayHave(_ task: TaskId, as role: TaskRole) -> Bool {
        runs(task) || assigned[task] == role || revoking[task] == role
    }

    /// Whether the member may still have every task that it had in an earlier state.
    func keepsTasks(of earlier: StreamsMember) -> Bool {
        earlier.assigned.allSatisfy(mayHave) && earlier.revoking.allSatisfy(mayHave)
    }

    /// The tasks that the member may have, in any role.
    var ownedTasks: Set<TaskId> { Set(assigned.keys).union(revoking.keys) }

    /// Sets the epoch and saves the old one in `previousEpoch`.
    mutating func updateEpoch(_ epoch: Int32) {
        previousEpoch = self.epoch
        self.epoch = epoch
    }

    /// Updates the metadata from a heartbeat. Omitted fields are unchanged.
    mutating func update(by request: StreamsGroupHeartbeatRequest, client: GroupClient) {
        metadata.instanceId = request.instanceId ?? metadata.instanceId
        metadata.rackId = request.rackId ?? metadata.rackId
        metadata.clientId = client.id
        metadata.clientHost = client.host
        if request.rebalanceTimeoutMs != -1 { metadata.rebalanceTimeoutMs = request.rebalanceTimeoutMs }
        metadata.topologyEpoch = request.topology?.epoch ?? metadata.topologyEpoch
        metadata.processId = request.processId ?? metadata.processId
        // A join request is complete, so a missing endpoint clears the old one.
        if request.userEndpoint != nil || request.memberEpoch == ConsumerGroupMember.joinEpoch {
            metadata.userEndpoint = request.userEndpoint.map { sent in
                .init {
                    $0.host = sent.host
                    $0.port = sent.port
                }
            }
        }
        if let tags = request.clientTags {
            metadata.clientTags = tags.sorted { $0.key < $1.key }.map { sent in
                .init {
                    $0.key = sent.key
                    $0.value = sent.value
                }
            }
        }
    }

    // MARK: Current assignment record

    private typealias Listed = StreamsGroupCurrentMemberAssignmentValue.TaskIds

    mutating func apply(_ value: StreamsGroupCurrentMemberAssignmentValue) {
        epoch = value.memberEpoch
        previousEpoch = value.previousMemberEpoch
        state = State(rawValue: value.state) ?? .unknown
        assigned = Tasks(active: value.activeTasks, standby: value.standbyTasks, warmup: value.warmupTasks)
        revoking = Tasks(
            active: value.activeTasksPendingRevocation, standby: value.standbyTasksPendingRevocation,
            warmup: value.warmupTasksPendingRevocation)
        taskEpochs = [:]
        for entry in value.activeTasks + value.activeTasksPendingRevocation {
            // Kafka 4.1 records have no per-task epochs, so the member epoch is used.
            let epochs = entry.assignmentEpochs ?? []
            for (index, partition) in entry.partitions.enumerated() {
                taskEpochs[TaskId(entry.subtopologyId, partition: partition)] =
                    index < epochs.count ? epochs[index] : max(epoch, 0)
            }
        }
    }

    var currentAssignmentRecord: StreamsGroupCurrentMemberAssignmentValue {
        StreamsGroupCurrentMemberAssignmentValue {
            $0.memberEpoch = epoch
            $0.previousMemberEpoch = previousEpoch
            $0.state = state.rawValue
            $0.activeTasks = withEpochs(assigned.taskList(.active))
            $0.standbyTasks = assigned.taskList(.standby)
            $0.warmupTasks = assigned.taskList(.warmup)
            $0.activeTasksPendingRevocation = withEpochs(revoking.taskList(.active))
            $0.standbyTasksPendingRevocation = revoking.taskList(.standby)
            $0.warmupTasksPendingRevocation = revoking.taskList(.warmup)
        }
    }

    private func withEpochs(_ list: [Listed]) -> [Listed] {
        list.map { entry in
            var listed = entry
            listed.assignmentEpochs = entry.partitions.map {
                taskEpochs[TaskId(entry.subtopologyId, partition: $0)] ?? 0
            }
            return listed
        }
    }
}
