// The racks of members and partitions. A partition is rack-local to a member if the member's rack has a replica to
// fetch from.
//
// As in KIP-881, racks are ignored if no member is in a rack with replicas, or if every partition has replicas in all
// racks. Racks without members are left out, and a member whose rack has no replicas is treated as having no rack.

struct PartitionRacks {
    /// Each member's rack index, or `noRack`.
    let members: [Int]
    /// The sorted indexes of the racks that have both a replica and a member, by topic and partition.
    let partitions: [[[Int]]]
    let count: Int

    static let noRack = -1

    /// Nil if racks make no difference.
    init?(_ problem: AssignmentProblem) {
        let memberRacks = Set(problem.members.lazy.compactMap(\.rack))
        guard !memberRacks.isEmpty else { return nil }
        let replicaRacks = problem.topics.reduce(into: Set<String>()) { racks, topic in
            for partition in topic.racks { racks.formUnion(partition) }
        }
        let isReplicatedInAllRacks = problem.topics.allSatisfy { topic in
            topic.racks.count == topic.partitionCount && topic.racks.allSatisfy { $0.count == replicaRacks.count }
        }
        let shared = memberRacks.intersection(replicaRacks).sorted()
        guard !isReplicatedInAllRacks, !shared.isEmpty else { return nil }
        let numbers = Dictionary(uniqueKeysWithValues: zip(shared, shared.indices))
        members = problem.members.map { $0.rack.flatMap { numbers[$0] } ?? PartitionRacks.noRack }
        partitions = problem.topics.map { topic in
            (0..<topic.partitionCount).map { partition in
                guard topic.racks.indices.contains(partition) else { return [] }
                return topic.racks[partition].compactMap { numbers[$0] }.sorted()
            }
        }
        count = shared.count
    }

    func isRackLocal(_ member: Int, topic: Int, partition: Int) -> Bool {
        partitions[topic][partition].contains(members[member])
    }

    /// Returns the index of the best partition to move between two members. Prefers one that is rack-local to the
    /// receiver, then one that is not rack-local to its current owner.
    func best(of partitions: [Int], topic: Int, from: Int, to: Int) -> Int? {
        partitions.lastIndex {
            isRackLocal(to, topic: topic, partition: $0) && !isRackLocal(from, topic: topic, partition: $0)
        }
            ?? partitions.lastIndex { isRackLocal(to, topic: topic, partition: $0) }
            ?? partitions.lastIndex { !isRackLocal(from, topic: topic, partition: $0) }
    }
}
