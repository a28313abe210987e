// The tasks of a streams group, and their forms in requests, responses and records. A task processes one partition of
// each topic that its subtopology reads.

package import KafkaProtocol

package struct TaskId: Hashable, Comparable, Sendable {
    package var subtopology: String
    package var partition: Int32

    package init(_ subtopology: String, partition: Int32) {
        self.subtopology = subtopology
        self.partition = partition
    }

    package static func < (left: TaskId, right: TaskId) -> Bool {
        (left.subtopology, left.partition) < (right.subtopology, right.partition)
    }
}

/// The role in which a member holds a task.
package enum TaskRole: String, CaseIterable, Sendable {
    /// Processes records.
    case active
    /// Maintains a replica of the task's state.
    case standby
    /// Restores state in preparation for taking over the task. No assignor produces warmup tasks yet, but records and
    /// requests may contain them.
    case warmup
}

/// A member's tasks, each in exactly one role.
package typealias Tasks = [TaskId: TaskRole]

/// Tasks of one subtopology in a message or a record.
package protocol ListedTasks: WireStruct {
    var subtopologyId: String { get set }
    var partitions: [Int32] { get set }
}

extension StreamsGroupHeartbeatRequest.TaskIds: ListedTasks {}
extension StreamsGroupHeartbeatResponse.TaskIds: ListedTasks {}
extension StreamsGroupDescribeResponse.TaskIds: ListedTasks {}
extension StreamsGroupTargetAssignmentMemberValue.TaskIds: ListedTasks {}
extension StreamsGroupCurrentMemberAssignmentValue.TaskIds: ListedTasks {}

extension Tasks {
    /// If a task is in several lists, active takes precedence over standby, and standby over warmup.
    package init<Listed: ListedTasks>(active: [Listed], standby: [Listed], warmup: [Listed]) {
        self = [:]
        for (role, list) in [(TaskRole.warmup, warmup), (.standby, standby), (.active, active)] {
            for entry in list {
                for partition in entry.partitions { self[TaskId(entry.subtopologyId, partition: partition)] = role }
            }
        }
    }

    /// Returns the sorted tasks with this role, grouped by subtopology for a message or record.
    package func taskList<Listed: ListedTasks>(_ role: TaskRole) -> [Listed] {
        var list: [Listed] = []
        for task in filter({ $0.value == role }).keys.sorted() {
            if list.last?.subtopologyId != task.subtopology {
                list.append(Listed { $0.subtopologyId = task.subtopology })
            }
            list[list.count - 1].partitions.append(task.partition)
        }
        return list
    }
}
