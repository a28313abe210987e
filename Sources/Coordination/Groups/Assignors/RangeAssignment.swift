// The range assignor: each subscriber gets consecutive partitions of each topic, and the first subscribers get one more
// if there is a remainder. Members with the same subscription get the same partition numbers of each topic, which joins
// require.
//
// As in Kafka since 4.0, the current assignment is ignored, because keeping it would break the ranges. Static members
// are ordered by instance ID, so a restart moves no partitions.
//
// Ranges are broken up if that makes more partitions rack-local (KIP-881). Each member still gets the same number of
// partitions of each topic, and topics with the same subscribers and partition count stay co-partitioned.

enum RangeAssignment {
    /// Identifies a set of topics that must be assigned identically.
    private struct CopartitionKey: Hashable {
        var subscribers: [Int]
        var partitionCount: Int
    }

    static func solve(_ problem: AssignmentProblem) -> [TopicAssignment] {
        var order = [Int](repeating: 0, count: problem.members.count)
        for (rank, position) in problem.members.indices.sorted(by: { isBefore(problem, left: $0, right: $1) })
            .enumerated()
        {
            order[position] = rank
        }
        var owners = PartitionOwners(problem)
        let racks = PartitionRacks(problem)
        var copartitioned: [CopartitionKey: [Int]] = [:]
        for (topic, subscribers) in problem.subscribers().enumerated() where !subscribers.isEmpty {
            let count = problem.topics[topic].partitionCount
            if racks != nil {
                copartitioned[CopartitionKey(subscribers: subscribers, partitionCount: count), default: []].append(
                    topic)
            }
            let (quota, remainder) = count.quotientAndRemainder(dividingBy: subscribers.count)
            var next = 0
            for (rank, member) in subscribers.sorted(by: { order[$0] < order[$1] }).enumerated() {
                let end = next + quota + (rank < remainder ? 1 : 0)
                for partition in next..<end { owners.assign(topic, partition: partition, to: member) }
                next = end
            }
        }
        // Dictionary order does not matter, because each topic is in only one set.
        if let racks {
            for topics in copartitioned.values { improveRackLocality(topics, racks: racks, owners: &owners) }
        }
        return owners.assignments(problem)
    }

    /// Reassigns co-partitioned topics so that as many partitions as possible are rack-local in all of them.
    private static func improveRackLocality(_ topics: [Int], racks: PartitionRacks, owners: inout PartitionOwners) {
        let rangeOwners = owners.owners[topics[0]]
        var capacity = rangeOwners.reduce(into: [Int](repeating: 0, count: racks.members.count)) { $0[$1] += 1 }
        let partitions = rangeOwners.enumerated().map { partition, rangeOwner in
            let common = racks.partitions[topics[0]][partition].filter { rack in
                topics.allSatisfy { racks.partitions[$0][partition].contains(rack) }
            }
            return RackAwarePlacement.Partition(racks: common, currentOwner: rangeOwner)
        }
        var newOwners = RackAwarePlacement(partitions, racks: racks, quotas: capacity, extras: 0, isSticky: false)
            .owners
        for member in newOwners where member != PartitionOwners.unassigned { capacity[member] -= 1 }
        // A partition without a rack-local owner stays in its range if that member has capacity, and otherwise goes to
        // any member that has.
        for (partition, rangeOwner) in rangeOwners.enumerated()
        where newOwners[partition] == PartitionOwners.unassigned && capacity[rangeOwner] > 0 {
            newOwners[partition] = rangeOwner
            capacity[rangeOwner] -= 1
        }
        var freeSlots = capacity.indices.flatMap { [Int](repeating: $0, count: capacity[$0]) }[...]
        for partition in newOwners.indices where newOwners[partition] == PartitionOwners.unassigned {
            newOwners[partition] = freeSlots.removeFirst()
        }
        for topic in topics {
            for (partition, member) in newOwners.enumerated() { owners.assign(topic, partition: partition, to: member) }
        }
    }

    /// The order of members: static ones by instance ID, then the others by member ID.
    private static func isBefore(_ problem: AssignmentProblem, left: Int, right: Int) -> Bool {
        let a = problem.members[left]
        let b = problem.members[right]
        switch (a.instanceId, b.instanceId) {
        case (let a?, let b?): return (a, left) < (b, right)
        case (_?, nil): return true
        case (nil, _?): return false
        case (nil, nil): return a.id < b.id
        }
    }
}
