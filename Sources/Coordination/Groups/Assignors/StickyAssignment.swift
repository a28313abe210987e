// The task assignor for streams groups. It gives the same results as Kafka's sticky task assignor.
//
// An active task stays with its member while the member is below its quota. Otherwise it goes to a member that has the
// task's state, or else to the least loaded process. Standby tasks are placed in the same way, each on a process that
// does not have the task yet. A process's load is its number of tasks per member.
//
// A process is one application instance, and its members are its stream threads. Both are identified by index.

package struct StickyAssignment {
    package struct Member {
        var id: String
        var process: String
        /// The member's current tasks.
        var tasks: Tasks
        /// The offsets of the member's local state stores. After a restart, a member can have state on disk for tasks
        /// that it does not own.
        var offsets: [TaskId: Int64]

        package init(id: String, process: String, tasks: Tasks, offsets: [TaskId: Int64] = [:]) {
            self.id = id
            self.process = process
            self.tasks = tasks
            self.offsets = offsets
        }
    }

    package struct Subtopology {
        var id: String
        var taskCount: Int
        var hasState: Bool

        package init(id: String, taskCount: Int, hasState: Bool) {
            self.id = id
            self.taskCount = taskCount
            self.hasState = hasState
        }

        fileprivate var tasks: [TaskId] { (0..<Int32(clamping: taskCount)).map { TaskId(id, partition: $0) } }
    }

    /// The per-member task quota: the remaining tasks divided by the members that are not full yet, rounded up.
    private struct Quota {
        var tasks: Int
        var members: Int

        var perMember: Int { members > 0 ? (tasks + members - 1) / members : 0 }

        /// Updates the quota after a member receives a task. `count` is the member's new task count.
        mutating func record(_ count: Int) {
            if count == perMember {
                tasks -= count
                members -= 1
            }
        }
    }

    /// The tasks of each member, in the order of the members.
    package private(set) var targets: [Tasks]
    /// The positions of the members of each process, and the process of each member.
    private var processes: [[Int]] = []
    private var processOf: [Int]
    private var processTaskCounts: [Int] = []
    /// The processes that have each task so far.
    private var placed: [TaskId: [Int]] = [:]
    private var previousActive: [TaskId: Int] = [:]
    /// The members with a copy of each task's state: standbys before others, and the most advanced copy first.
    private var stateHolders: [TaskId: [Int]] = [:]
    private var activeQuota: Quota
    private var totalQuota: Quota

    package init(members: [Member], subtopologies: [Subtopology], standbyCount: Int) {
        let all = subtopologies.flatMap(\.tasks)
        let stateful = subtopologies.filter(\.hasState).flatMap(\.tasks)
        targets = members.map { _ in [:] }
        processOf = members.map { _ in 0 }
        activeQuota = Quota(tasks: all.count, members: members.count)
        totalQuota = Quota(tasks: all.count + stateful.count * standbyCount, members: members.count)
        guard !members.isEmpty else { return }
        findProcesses(members)
        indexPreviousTasks(members)
        // Keep tasks with the same partition number adjacent.
        func byPartition(_ tasks: [TaskId]) -> [TaskId] {
            tasks.sorted { ($0.partition, $0.subtopology) < ($1.partition, $1.subtopology) }
        }
        assignActive(byPartition(all))
        assignStandbys(byPartition(stateful).reversed(), count: min(standbyCount, processes.count - 1))
    }

    private mutating func findProcesses(_ members: [Member]) {
        let positions = members.indices.sorted { members[$0].id > members[$1].id }
        let byProcess = Dictionary(grouping: positions) { members[$0].process }
        let firsts = positions.filter { byProcess[members[$0].process]?.first == $0 }
        for first in ProcessQueue.inJavaHashOrder(firsts, capacity: members.count, by: { members[$0].process }) {
            let processMembers = ProcessQueue.inJavaHashOrder(byProcess[members[first].process] ?? [], capacity: 16) {
                members[$0].id
            }
            for member in processMembers { processOf[member] = processes.count }
            processes.append(processMembers)
        }
        processTaskCounts = processes.map { _ in 0 }
    }

    private mutating func indexPreviousTasks(_ members: [Member]) {
        var ranked: [TaskId: [(isStandby: Int, offset: Int64, member: Int)]] = [:]
        for position in ProcessQueue.inJavaHashOrder(Array(members.indices), capacity: 16, by: { members[$0].id }) {
            let member = members[position]
            for task in Set(member.tasks.keys).union(member.offsets.keys) {
                let role = member.tasks[task]
                if role == .active { previousActive[task] = position }
                guard role != .active || member.offsets[task] != nil else { continue }
                ranked[task, default: []].append(
                    (role == nil || role == .active ? 0 : 1, member.offsets[task] ?? 0, position))
            }
        }
        stateHolders = ranked.mapValues {
            $0.sorted { ($0.isStandby, $0.offset) > ($1.isStandby, $1.offset) }.map(\.member)
        }
    }

    private mutating func assignActive(_ tasks: [TaskId]) {
        for task in tasks {
            if let member = previousActive[task], targets[member].count < activeQuota.perMember {
                assign(task, role: .active, to: member)
            }
        }
        for task in tasks where placed[task] == nil {
            if let member = bestStateHolder(of: task), targets[member].count < activeQuota.perMember {
                assign(task, role: .active, to: member)
            }
        }
        assignToLeastLoaded(tasks.filter { placed[$0] == nil }.sorted(), role: .active)
    }

    private mutating func assignStandbys(_ tasks: [TaskId], count: Int) {
        var rest: [TaskId] = []
        for task in tasks {
            var missing = count
            while missing > 0 {
                let former = previousActive[task].flatMap { hosts(processOf[$0], task: task) ? nil : $0 }
                guard
                    let member = [former, bestStateHolder(of: task)].compactMap(\.self).first(where: {
                        targets[$0].count < totalQuota.perMember
                    })
                else { break }
                assign(task, role: .standby, to: member)
                missing -= 1
            }
            rest += Array(repeating: task, count: max(0, missing))
        }
        assignToLeastLoaded(rest.sorted(by: >), role: .standby)
    }

    /// Assigns each task to the least loaded member of the least loaded process that does not already host the task.
    private mutating func assignToLeastLoaded(_ tasks: [TaskId], role: TaskRole) {
        var queue = ProcessQueue()
        for process in processes.indices { queue.push(process, load: load(of: process)) }
        var heaps = processes.map { processMembers in
            MemberHeap(processMembers.enumerated().map { (targets[$0.element].count, $0.offset) })
        }
        for task in tasks {
            var taken: [Int] = []
            while let process = queue.pop() {
                taken.append(process)
                guard !hosts(process, task: task), let least = heaps[process].pop() else { continue }
                assign(task, role: role, to: processes[process][least.member])
                heaps[process].push(least.load + 1, member: least.member)
                break
            }
            for process in taken.reversed() { queue.push(process, load: load(of: process)) }
        }
    }

    /// Returns the best-ranked member with the task's state whose process does not host the task yet. A lower-ranked
    /// member wins if both it and its process are less loaded.
    private func bestStateHolder(of task: TaskId) -> Int? {
        (stateHolders[task] ?? []).filter { !hosts(processOf[$0], task: task) }.reduce(nil) { best, member in
            guard let best else { return member }
            let isLessLoaded =
                load(of: processOf[member]) < load(of: processOf[best]) && targets[member].count < targets[best].count
            return isLessLoaded ? member : best
        }
    }

    private func hosts(_ process: Int, task: TaskId) -> Bool { placed[task]?.contains(process) ?? false }

    private func load(of process: Int) -> Double {
        Double(processTaskCounts[process]) / Double(processes[process].count)
    }

    private mutating func assign(_ task: TaskId, role: TaskRole, to member: Int) {
        targets[member][task] = role
        placed[task, default: []].append(processOf[member])
        processTaskCounts[processOf[member]] += 1
        if role == .active { activeQuota.record(targets[member].count) }
        totalQuota.record(targets[member].count)
    }
}
