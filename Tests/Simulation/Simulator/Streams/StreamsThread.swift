// A member of a simulated streams group. It heartbeats like the Java client, counts records, revokes tasks and leaves.

import Basics
import CoordinatorKit
import Groups
import KafkaProtocol

final class StreamsThread {
    let id: String
    let process: String
    let instance: String?
    /// It revokes nothing until the coordinator has removed it once.
    var hangs: Bool
    var epoch: Int32 = 0
    /// The open tasks. The member opens newly assigned tasks immediately and closes revoked ones later.
    var tasks: Tasks = [:]
    var assigned: Tasks = [:]
    /// The tasks that the coordinator knows of; nil after a heartbeat without a response.
    var reported: Tasks?
    /// The next record of each active task; nil while it has to ask for the committed offset.
    var positions: [TaskId: Int64] = [:]
    var lastResponse: Instant
    /// The last part of its address, which may change.
    var address = 1
    var stalledUntil = Instant(nanoseconds: 0)

    init(_ id: String, process: String, instance: String?, hangs: Bool, now: Instant) {
        self.id = id
        self.process = process
        self.instance = instance
        self.hangs = hangs
        lastResponse = now
    }

    var client: GroupClient { GroupClient(id: id, host: "/10.0.0.\(address)", version: 9, newMemberId: .zero) }

    func heartbeat(epoch: Int32) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest {
            $0.groupId = StreamsScenario.group
            $0.memberId = id
            $0.instanceId = instance
            $0.memberEpoch = epoch
            if epoch == 0 || epoch > 0 && reported != tasks {
                $0.activeTasks = tasks.taskList(.active)
                $0.standbyTasks = tasks.taskList(.standby)
                $0.warmupTasks = []
            }
            guard epoch == 0 else { return }
            $0.rebalanceTimeoutMs = hangs ? 20_000 : .max
            $0.processId = process
            $0.topology = StreamsThread.topology
        }
    }

    private static let topology = StreamsGroupHeartbeatRequest.Topology {
        $0.subtopologies = [
            .init {
                $0.subtopologyId = "0"
                $0.sourceTopics = ["words"]
                $0.repartitionSinkTopics = ["repartition"]
            },
            .init {
                $0.subtopologyId = "1"
                $0.repartitionSourceTopics = [.init { $0.name = "repartition" }]
                $0.stateChangelogTopics = [.init { $0.name = "changelog" }]
            },
        ]
    }
}

extension StreamsScenario {
    private func isAwake(_ member: StreamsThread) -> Bool { member.stalledUntil <= now || !hasFaults }

    func sendHeartbeat(_ member: StreamsThread) {
        guard isAwake(member) else { return }
        if chance(4) { member.address += 1 }
        let request = member.heartbeat(epoch: member.epoch)
        let client = member.client
        let before = coordinator.core.streamsGroup(StreamsScenario.group)?.members[member.id]?.assigned ?? [:]
        let reply = decide { $0.streamsGroupHeartbeat(request, client: client, token: $1, moment: $2) }
        creations += reply?.topicsToCreate ?? []
        guard let response = reply?.response, !chance(5) else {
            member.reported = nil
            return record("\(member.id) gets no response")
        }
        guard response.errorCode == .none else { return handleError(response.errorCode, member: member) }
        if response.memberEpoch < member.epoch {
            recordViolation("the epoch of \(member.id) fell from \(member.epoch)")
        }
        member.epoch = response.memberEpoch
        member.lastResponse = now
        member.reported = member.tasks
        guard let active = response.activeTasks else { return }
        member.assigned = Tasks(
            active: active, standby: response.standbyTasks ?? [], warmup: response.warmupTasks ?? [])
        if isPaused, member.assigned.contains(where: { before[$0.key] != $0.value }) {
            recordViolation("\(member.id) gets tasks during a pause")
        }
        member.tasks.merge(member.assigned) { $0 == .active ? $0 : $1 }
        record("\(member.id) is told \(member.assigned.count) tasks in epoch \(member.epoch)")
    }

    private func handleError(_ code: ErrorCode, member: StreamsThread) {
        record("\(member.id) is refused: \(code)")
        // The coordinator has not heard its predecessor leave, and keeps the instance id for the rest of that session.
        if code == .unreleasedInstanceId { return }
        let isRemoved = code == .unknownMemberId && (member.hangs || now - member.lastResponse >= .seconds(45))
        if !isRemoved { recordViolation("\(member.id) has sent its heartbeats, and is refused with \(code)") }
        member.epoch = 0
        member.tasks = [:]
        member.assigned = [:]
        member.positions = [:]
        if isRemoved { member.hangs = false }
    }

    /// Closes the tasks that the member shall not have any more.
    func revoke(_ member: StreamsThread) {
        guard isAwake(member), !member.hangs else { return }
        for task in member.tasks.keys.sorted() where member.tasks[task] == .active && member.assigned[task] != .active {
            member.positions[task] = nil
            lateCommits.append((member, member.epoch, task))
        }
        member.tasks = member.assigned
    }

    /// The member is killed or leaves. A static one may be started again, possibly in another process.
    func end(_ member: StreamsThread) {
        members.removeAll { $0 === member }
        record("\(member.id) ends")
        let isBack = member.instance != nil && chance(70)
        if isBack { start(process: chance(30) ? randomProcess() : member.process, instance: member.instance) }
        guard member.epoch > 0, chance(60) else { return }
        let request = member.heartbeat(epoch: isBack ? -2 : -1)
        let client = member.client
        _ = decide { $0.streamsGroupHeartbeat(request, client: client, token: $1, moment: $2) }
    }

    // MARK: Counting

    /// Counts some records of each active task, and commits.
    func work(_ member: StreamsThread) {
        guard isAwake(member) else { return }
        for task in member.tasks.keys.sorted() where member.tasks[task] == .active {
            let start = member.positions[task] ?? committedOffset(of: task)
            let end = min(StreamsScenario.recordCount, start + (hasFaults ? 1 : 30))
            guard end > start else { continue }
            let before = committedOffset(of: task)
            let code = commit(end, of: task, by: member, epoch: member.epoch)
            if code == ErrorCode.none, start != before {
                recordViolation("\(member.id) has counted \(task) from \(start), not from \(before)")
            }
            // After an error it keeps what it has read, so that a member that has lost its task tries again.
            member.positions[task] = code == nil ? nil : code == ErrorCode.none ? end : start
        }
    }

    /// A commit that was under way while its member revoked the task arrives after the member has left that epoch.
    func sendLateCommit() {
        guard let index = lateCommits.firstIndex(where: { $0.member.epoch > $0.epoch }) else { return }
        let late = lateCommits.remove(at: index)
        let code = commit(committedOffset(of: late.task), of: late.task, by: late.member, epoch: late.epoch)
        if code == ErrorCode.none {
            recordViolation("\(late.member.id) has committed for \(late.task), which it had revoked")
        }
    }

    /// Nil if there is no response.
    private func commit(_ offset: Int64, of task: TaskId, by member: StreamsThread, epoch: Int32) -> ErrorCode? {
        let topic = OffsetCommit.Topic(
            StreamsScenario.inputs[task.subtopology] ?? "", partitions: [.init(task.partition, offset: offset)])
        let commit = OffsetCommit([topic], of: StreamsScenario.group, by: member.id, epoch: epoch)
        let client = member.client
        return decide { $0.commitOffsets(commit, client: client, token: $1, moment: $2) }?.first?.partitions.first?
            .error
    }

    func committedOffset(of task: TaskId) -> Int64 {
        var core = coordinator.core
        let token = ReplyToken<OffsetFetchResponse.OffsetFetchResponseGroup>(RequestNumber(0))
        let request = OffsetFetchRequest.OffsetFetchRequestGroup {
            $0.groupId = StreamsScenario.group
            $0.topics = [
                .init {
                    $0.name = StreamsScenario.inputs[task.subtopology] ?? ""
                    $0.partitionIndexes = [task.partition]
                }
            ]
        }
        let found = core.fetchOffsets(request, requiresStable: true, token: token, moment: moment).reply(to: token)
        return max(0, found?.topics.first?.partitions.first?.committedOffset ?? 0)
    }
}
