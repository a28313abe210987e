// Rack awareness in the uniform assignor. Among balanced assignments, it prefers one with many rack-local partitions
// (those with a replica in their owner's rack).
//
// Balance takes precedence, and a rack-local partition moves only for balance. With homogeneous subscriptions, the
// number of rack-local partitions is maximal. Otherwise partitions are swapped one at a time until no swap helps.

/// The partitions that are rack-local to their owners, for homogeneous subscriptions.
struct RackLocalPartitions {
    /// The number of rack-local partitions of each member.
    var loads: [Int]
    /// Indexed by topic, then partition.
    var isRackLocal: [[Bool]]

    func contains(_ topic: Int, partition: Int) -> Bool { isRackLocal[topic][partition] }
}

extension UniformAssignment {
    /// Makes as many partitions rack-local as balance allows. The rest keep their owners, so members may exceed their
    /// quota afterward.
    static func improveRackLocality(
        _ problem: AssignmentProblem, racks: PartitionRacks, owners: inout PartitionOwners
    ) -> RackLocalPartitions {
        let all = problem.members[0].topics.flatMap { topic in
            (0..<problem.topics[topic].partitionCount).map { (topic: topic, partition: $0) }
        }
        let (quota, extras) = quota(problem)
        let placement = RackAwarePlacement(
            all.map {
                .init(
                    racks: racks.partitions[$0.topic][$0.partition], currentOwner: owners.owners[$0.topic][$0.partition]
                )
            },
            racks: racks, quotas: [Int](repeating: quota, count: problem.members.count), extras: extras, isSticky: true)
        var local = RackLocalPartitions(
            loads: placement.loads,
            isRackLocal: problem.topics.map { [Bool](repeating: false, count: $0.partitionCount) })
        for (item, owner) in zip(all, placement.owners) where owner != PartitionOwners.unassigned {
            owners.assign(item.topic, partition: item.partition, to: owner)
            local.isRackLocal[item.topic][item.partition] = true
        }
        return local
    }

    /// Assigns a topic's unassigned partitions to the least loaded rack-local subscribers that own fewer than `share`.
    static func distributeRackLocal(
        _ topic: Int, subscribers: [Int], racks: PartitionRacks, share: Int, owners: inout PartitionOwners
    ) {
        var members = [[(Int, Int)]](repeating: [], count: racks.count)
        for subscriber in subscribers where racks.members[subscriber] != PartitionRacks.noRack {
            members[racks.members[subscriber]].append((owners.loads[subscriber], subscriber))
        }
        var heaps = members.map { MemberHeap($0) }
        for (partition, owner) in owners.owners[topic].enumerated() where owner == PartitionOwners.unassigned {
            let local = racks.partitions[topic][partition].compactMap { rack in
                heaps[rack].first.map { ($0.load, $0.member, rack) }
            }
            guard let (load, member, rack) = local.min(by: <), load < share else { continue }
            _ = heaps[rack].pop()
            owners.assign(topic, partition: partition, to: member)
            heaps[rack].push(load + 1, member: member)
        }
    }

    /// Improves rack locality for heterogeneous subscriptions without changing the balance. A partition moves to a
    /// member that owns one fewer, or is swapped with another non-local partition. Returns whether any moved.
    static func swapForRackLocality(
        _ problem: AssignmentProblem, subscribers: [[Int]], racks: PartitionRacks, owners: inout PartitionOwners
    ) -> Bool {
        var nonLocal = [[(topic: Int, partition: Int)]](repeating: [], count: problem.members.count)
        for (topic, partitions) in owners.owners.enumerated() {
            for (partition, owner) in partitions.enumerated() where owner != PartitionOwners.unassigned {
                if !racks.isRackLocal(owner, topic: topic, partition: partition) {
                    nonLocal[owner].append((topic, partition))
                }
            }
        }
        var moved = false
        for from in nonLocal.indices {
            for (topic, partition) in nonLocal[from] where !racks.partitions[topic][partition].isEmpty {
                // An earlier swap may have moved this partition.
                guard owners.owners[topic][partition] == from else { continue }
                for to in subscribers[topic] where racks.isRackLocal(to, topic: topic, partition: partition) {
                    if owners.loads[to] >= owners.loads[from] {
                        let exchanged = nonLocal[to].firstIndex { topic, partition in
                            owners.owners[topic][partition] == to && problem.members[from].topics.sortedContains(topic)
                        }
                        guard let index = exchanged else { continue }
                        let other = nonLocal[to].remove(at: index)
                        owners.assign(other.topic, partition: other.partition, to: from)
                    }
                    owners.assign(topic, partition: partition, to: to)
                    moved = true
                    break
                }
            }
        }
        return moved
    }
}
