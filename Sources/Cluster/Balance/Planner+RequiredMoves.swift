// The moves that a rule asks for, whatever the load is: away from lost and drained brokers, back to preferred leaders,
// and apart in racks.

import Basics

extension Planner {
    /// Gives the replicas of lost brokers to others. Partitions with the fewest replicas in sync come first, then the
    /// largest.
    mutating func replaceLostBrokers() {
        let affected = partitions.indices.filter { partitions[$0].replicas.contains { brokers[$0].isLost } }
        let urgency = affected.map { (partitions[$0].given.inSync.count, -partitions[$0].given.bytes, $0) }
        for (_, _, index) in urgency.sorted(by: <) where !partitions[index].given.isReassigned {
            for source in partitions[index].replicas where brokers[source].isLost {
                let explanation = "broker \(brokers[source].id) is lost"
                if partitions[index].given.leader == .none {
                    addObstacle(index, reason: "\(explanation), and no replica leads from which to copy")
                } else {
                    evict(index, from: source, reason: .lost, explanation: explanation)
                }
            }
        }
    }

    mutating func emptyDrainedBrokers() {
        for source in brokers.indices where brokers[source].given.drain == .replicas {
            let bySize = brokers[source].partitions.map { (-partitions[$0].given.bytes, $0) }.sorted(by: <)
            for (_, index) in bySize where !partitions[index].given.isReassigned {
                evict(index, from: source, reason: .drain, explanation: "broker \(brokers[source].id) is drained")
            }
        }
    }

    private mutating func evict(_ index: Int, from source: Int, reason: BalanceMove.Reason, explanation: String) {
        guard !isFull else { return }
        guard
            let target = best(of: brokers.indices.filter { canTake(index, broker: $0) }, for: index, replacing: source)
        else {
            return addObstacle(
                index, reason: "\(explanation), and no broker without a replica may take one and has room for it")
        }
        moveReplica(index, from: source, to: target, reason: reason, explanation: explanation)
    }

    /// Returns the broker with the fewest replicas of the partition in its rack, and among those the one that is the
    /// emptiest afterwards.
    private func best(of candidates: [Int], for index: Int, replacing source: Int) -> Int? {
        candidates.map { broker in
            let use =
                Double(brokers[broker].bytes + partitions[index].given.bytes) / Double(brokers[broker].given.capacity)
            return (rackMates(index, of: broker, replacing: source), use, brokers[broker].replicaCount, broker)
        }.min(by: <)?.3
    }

    /// Takes the leaders from drained brokers, and gives all others back to their preferred brokers, on which the plan
    /// is based.
    mutating func restoreLeaders() {
        for index in partitions.indices where !isFull && !partitions[index].given.isReassigned {
            let partition = partitions[index].given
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
            let able = partitions[index].replicas.filter { brokers[$0].mayLead }
            let leading = able.first { brokers[$0].id == partition.leader }
            if let target = leading ?? able.map({ (brokers[$0].traffic, brokers[$0].leaderCount, $0) }).min(by: <)?.2 {
                moveLeader(index, from: brokers[first].id, to: target, reason: .drain, explanation: explanation)
            } else if brokers[first].given.drain == .leaders {
                addObstacle(index, reason: "\(explanation), and no other replica may lead")
            }
        }
    }

    mutating func spreadOverRacks() {
        guard Set(brokers.map(\.given.rack)).count > 1 else { return }
        for index in partitions.indices {
            // The preferred leader comes last.
            for source in partitions[index].replicas.reversed() where !isFull {
                let mates = rackMates(index, of: source, replacing: source)
                guard mates > 0 else { continue }
                let better = brokers.indices.filter {
                    rackMates(index, of: $0, replacing: source) < mates && mayMove(index, from: source, to: $0)
                }
                guard let target = best(of: better, for: index, replacing: source) else { continue }
                moveReplica(
                    index, from: source, to: target, reason: .rack,
                    explanation: "\(mates + 1) replicas are in the rack of broker \(brokers[source].id)")
            }
        }
    }

    private mutating func addObstacle(_ index: Int, reason: String) {
        obstacles.append(BalanceReport.Obstacle(partition: partitions[index].given.name, reason: reason))
    }
}
