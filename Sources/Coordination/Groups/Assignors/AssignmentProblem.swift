// The input of a server-side assignor (KIP-848): topics, member subscriptions and current target assignments.
//
// Members and topics are sorted by ID, so equal inputs give equal results. An assignor is a pure function that assigns
// each partition of each subscribed topic to exactly one subscriber.

package import Basics

/// Partitions by topic ID. Each list is sorted and nonempty.
package typealias TopicAssignment = [Uuid: [Int32]]

/// The input of an assignor.
package struct AssignmentProblem: Sendable {
    package struct Topic: Sendable {
        package var id: Uuid
        package var partitionCount: Int
        /// The distinct replica racks of each partition; empty if no member has a rack.
        package var racks: [[String]]

        package init(id: Uuid, partitionCount: Int, racks: [[String]] = []) {
            self.id = id
            self.partitionCount = partitionCount
            self.racks = racks
        }
    }

    package struct Member: Sendable {
        package var id: String
        package var instanceId: String?
        package var rack: String?
        /// The subscribed topics, as sorted indexes into the problem's `topics`.
        package var topics: [Int]
        /// The member's current target assignment.
        package var current: TopicAssignment

        package init(
            id: String, instanceId: String?, rack: String? = nil, topics: [Int], current: TopicAssignment
        ) {
            self.id = id
            self.instanceId = instanceId
            self.rack = rack
            self.topics = topics
            self.current = current
        }
    }

    package let topics: [Topic]
    package let members: [Member]

    /// `topics` may have topics without subscribers; they stay unassigned.
    package init(topics: [Topic], members: [Member]) {
        self.topics = topics
        self.members = members
    }

    /// Whether all members have the same subscription.
    var isHomogeneous: Bool {
        guard let first = members.first else { return true }
        return members.allSatisfy { $0.topics == first.topics }
    }

    /// Returns the sorted member indexes of each topic's subscribers.
    func subscribers() -> [[Int]] {
        var subscribers = [[Int]](repeating: [], count: topics.count)
        for (position, member) in members.enumerated() {
            for topic in member.topics { subscribers[topic].append(position) }
        }
        return subscribers
    }
}

/// The server-side assignors, by the names that clients use.
package enum ServerAssignor: String, CaseIterable, Sendable {
    case uniform
    case range

    /// Parses an entry of `group.consumer.assignors`: an assignor name or its Kafka class name.
    init?(setting: String) {
        let known = ServerAssignor.allCases.first { assignor in
            setting == assignor.rawValue || setting.lowercased().hasSuffix(".\(assignor.rawValue)assignor")
        }
        guard let known else { return nil }
        self = known
    }

    /// Returns the target assignment of each member, in the order of `problem.members`.
    package func assign(_ problem: AssignmentProblem) -> [TopicAssignment] {
        let result =
            switch self {
            case .uniform: UniformAssignment.solve(problem)
            case .range: RangeAssignment.solve(problem)
            }
        assert(ServerAssignor.hasUniqueOwners(result), "a partition must have only one owner")
        return result
    }

    private static func hasUniqueOwners(_ assignments: [TopicAssignment]) -> Bool {
        var assigned: [Uuid: Set<Int32>] = [:]
        return assignments.allSatisfy { assignment in
            assignment.allSatisfy { topic, partitions in
                partitions.allSatisfy { assigned[topic, default: []].insert($0).inserted }
            }
        }
    }
}

/// The owner of each partition while an assignment is made.
struct PartitionOwners {
    /// The owner's member index, or `unassigned`, by topic and partition.
    var owners: [[Int]]
    /// The number of partitions of each member.
    var loads: [Int]

    static let unassigned = -1

    init(_ problem: AssignmentProblem) {
        owners = problem.topics.map { [Int](repeating: PartitionOwners.unassigned, count: $0.partitionCount) }
        loads = [Int](repeating: 0, count: problem.members.count)
    }

    mutating func assign(_ topic: Int, partition: Int, to member: Int) {
        let before = owners[topic][partition]
        if before != PartitionOwners.unassigned { loads[before] -= 1 }
        owners[topic][partition] = member
        if member != PartitionOwners.unassigned { loads[member] += 1 }
    }

    func assignments(_ problem: AssignmentProblem) -> [TopicAssignment] {
        var result = [TopicAssignment](repeating: [:], count: problem.members.count)
        for (topic, partitions) in owners.enumerated() {
            let id = problem.topics[topic].id
            for (partition, member) in partitions.enumerated() where member != PartitionOwners.unassigned {
                result[member][id, default: []].append(Int32(clamping: partition))
            }
        }
        return result
    }
}
