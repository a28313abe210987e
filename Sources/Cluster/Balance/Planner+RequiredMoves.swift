// Plans the moves that are required regardless of load: evacuating lost (permanently down) and drained brokers,
// restoring preferred leaders, and spreading replicas across racks.

import Basics

extension Planner {
    /// Reassigns the replicas of lost brokers. Partitions with the smallest ISR go first, and among those the largest.
    mutating func replaceLostBrokers() {
        let affected = partitions.indices.filter { partitions[$0].replicas.contains { brokers[$0].isLost } }
        let urgency = affected.map { (partitions[$0].input.inSync.count, -partitions[$0].input.bytes, $0) }
        for (_, _, index) in urgency.sorted(by: <) where !partitions[index].input.isReassigning {
            for source in partitions[index].replicas where brokers[source].isLost {
                let explanation = "broker \(brokers[source].id) is lost"
                if partitions[index].input.leader == .none {
                    addObstacle(index, reason: "\(explanation), and the partition has no leader to copy from")
                } else {
                    evict(index, from: source, reason: .lost, explanation: explanation)
                }
            }
        }
    }

    mutating func evacuateDrainedBrokers() {
        for source in brokers.indices where brokers[source].input.drain == .replicas {
            let bySize = brokers[source].partitions.map { (-partitions[$0].input.bytes, $0) }.sorted(by: <)
            for (_, index) in bySize where !partitions[index].input.isReassigning {
                evict(index, from: source, reason: .drain, explanation: "broker \(brokers[source].id) is drained")
            }
        }
    }

    private mutating func evict(_ index: Int, from source: Int, reason: BalanceMove.Reason, explanation: String) {
        guard !hasReachedMoveLimit else { return }
        guard
            let target = bestTarget(
                of: brokers.indices.filter { canHost(index, broker: $0) }, for: index, replacing: source)
        else {
            return addObstacle(
                index, reason: "\(explanation), and no other eligible broker has enough disk space")
        }
        moveReplica(index, from: source, to: target, reason: reason, explanation: explanation)
    }

    /// Returns the candidate whose rack has the fewest replicas of the partition. Ties go to the lowest disk
    /// utilization after the move.
    private func bestTarget(of candidates: [Int], for index: Int, replacing source: Int) -> Int? {
        candidates.map { broker in
            let diskUtilization =
                Double(brokers[broker].bytes + partitions[index].input.bytes) / Double(brokers[broker].input.capacity)
            return (
                replicasInSameRack(index, of: broker, replacing: source), diskUtilization, brokers[broker].replicaCount,
                broker
            )
        }.min(by: <)?.3
    }

    /// Moves leadership off drained brokers, and returns all other partitions to their preferred leaders, which the
    /// rest of the plan assumes.
    mutating func restoreLeaders() {
        for index in partitions.indices where !hasReachedMoveLimit && !partitions[index].input.isReassigning {
            let partition = partitions[index].input
            let first = partitions[index].replicas[0]
            guard !brokers[first].mayLead else {
                guard partition.leader != brokers[first].id else { continue }
                let isDrained = brokers.contains { $0.id == partition.leader && !$0.mayLead }
                guard isDrained || !partitions[index].isExcluded else { continue }
                moveLeader(
                    index, from: partition.leader, to: first, reason: .preferred,
                    explanation: "broker \(brokers[first].id) is the preferred leader")
                continue
            }
            let explanation = "broker \(brokers[first].id) is drained"
            let eligible = partitions[index].replicas.filter { brokers[$0].mayLead }
            let leading = eligible.first { brokers[$0].id == partition.leader }
            if let target = leading
                ?? eligible.map({ (brokers[$0].traffic, brokers[$0].leaderCount, $0) }).min(by: <)?.2
            {
                moveLeader(index, from: brokers[first].id, to: target, reason: .drain, explanation: explanation)
            } else if brokers[first].input.drain == .leaders {
                addObstacle(index, reason: "\(explanation), and no other replica is eligible to lead")
            }
        }
    }

    mutating func spreadOverRacks() {
        guard Set(brokers.map(\.input.rack)).count > 1 else { return }
        for index in partitions.indices {
            // Consider the preferred leader last.
            for source in partitions[index].replicas.reversed() where !hasReachedMoveLimit {
                let sameRackCount = replicasInSameRack(index, of: source, replacing: source)
                guard sameRackCount > 0 else { continue }
                let better = brokers.indices.filter {
                    replicasInSameRack(index, of: $0, replacing: source) < sameRackCount
                        && mayMove(index, from: source, to: $0)
                }
                guard let target = bestTarget(of: better, for: index, replacing: source) else { continue }
                moveReplica(
                    index, from: source, to: target, reason: .rack,
                    explanation: "\(sameRackCount + 1) replicas are in the same rack as broker \(brokers[source].id)")
            }
        }
    }

    private mutating func addObstacle(_ index: Int, reason: String) {
        obstacles.append(BalanceReport.Obstacle(partition: partitions[index].input.name, reason: reason))
    }
}
