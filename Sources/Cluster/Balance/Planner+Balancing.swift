// The moves that even out the brokers: the load of their leaders, and the use of their disks.
//
// Each broker has a level: its amount over its capacity. A move goes from a high level to one that is lower by more
// than the tolerance, and leaves at most half of their difference the other way round. So the sum of amount times level
// falls with each move, and a plan ends.

import Basics

extension Planner {
    private struct Measure {
        let kind: BalanceMove.Kind
        /// What a partition counts for beside its traffic or its bytes, so that idle and empty ones are spread, too.
        let base: Double
        /// The brokers that take part.
        let members: [Int]
        var average = 0.0
        /// Levels that differ by no more are even.
        var margin = 0.0
    }

    mutating func balanceLeaders() {
        let traffic = partitions.reduce(0.0) { $0 + Double($1.given.traffic) }
        let base = max(1024, traffic / Double(max(1, partitions.count)) / 4)
        // Traffic varies more than sizes do.
        balance(
            Measure(kind: .leader, base: base, members: brokers.indices.filter { brokers[$0].mayLead }),
            tolerance: 2 * tolerance)
    }

    mutating func balanceDisks() {
        let members = brokers.indices.filter { brokers[$0].mayKeepReplicas }
        let smallest = members.map { brokers[$0].given.capacity }.min() ?? 0
        balance(Measure(kind: .replica, base: max(1, Double(smallest) / 1e6), members: members), tolerance: tolerance)
    }

    private func capacity(_ broker: Int, measure: Measure) -> Double {
        measure.kind == .leader ? 1 : Double(brokers[broker].given.capacity)
    }

    private func level(_ index: Int, measure: Measure) -> Double {
        let broker = brokers[index]
        let (amount, count) =
            measure.kind == .leader ? (broker.traffic, broker.leaderCount) : (broker.bytes, broker.replicaCount)
        return (Double(amount) + Double(count) * measure.base) / capacity(index, measure: measure)
    }

    private mutating func balance(_ given: Measure, tolerance: Double) {
        var measure = given
        guard measure.members.count > 1 else { return }
        measure.average =
            given.members.reduce(0) { $0 + level($1, measure: given) * capacity($1, measure: given) }
            / given.members.reduce(0) { $0 + capacity($1, measure: given) }
        measure.margin = measure.average * tolerance
        // A broker that has nothing to give is not asked again before all others have nothing, too.
        var exhausted = Set<Int>()
        var countBefore = moves.count
        while !isFull {
            let ranked = measure.members.map { (level($0, measure: measure), $0) }.sorted(by: <).map(\.1)
            if let source = ranked.last(where: { !exhausted.contains($0) }) {
                if !relieve(source, to: ranked, measure: measure) { exhausted.insert(source) }
            } else {
                guard moves.count > countBefore else { return }
                exhausted = []
                countBefore = moves.count
            }
        }
    }

    /// Plans a move from `source` to the first of `ranked` that can take something. Returns false if none can.
    private mutating func relieve(_ source: Int, to ranked: [Int], measure: Measure) -> Bool {
        for target in ranked {
            guard level(source, measure: measure) - level(target, measure: measure) > measure.margin else {
                return false
            }
            guard let index = bestPartition(from: source, to: target, measure: measure) else { continue }
            let from = brokers[source]
            let to = brokers[target]
            if measure.kind == .leader {
                let explanation = "broker \(from.id) leads \(from.leaderText), broker \(to.id) leads \(to.leaderText)"
                moveLeader(index, from: from.id, to: target, reason: .load, explanation: explanation)
            } else {
                moveReplica(
                    index, from: source, to: target, reason: .disk,
                    explanation: "broker \(from.id) is \(from.diskText) replicas, broker \(to.id) is \(to.diskText)")
            }
            return true
        }
        return false
    }

    /// Returns the partition whose move brings one of the two brokers nearest to the average.
    private func bestPartition(from source: Int, to target: Int, measure: Measure) -> Int? {
        let high = level(source, measure: measure)
        let low = level(target, measure: measure)
        // The amount whose move makes both levels equal.
        let equalizing =
            (high - low) / (1 / capacity(source, measure: measure) + 1 / capacity(target, measure: measure))
        let excess = min(
            (high - measure.average) * capacity(source, measure: measure),
            (measure.average - low) * capacity(target, measure: measure))
        let ideal = excess > 0 ? min(excess, equalizing) : equalizing
        // What is so small that all replicas of the broker would change little is not worth its move.
        let useful = equalizing / Double(4 * max(1, brokers[source].replicaCount))...equalizing * 1.5
        var best: (index: Int, score: Double)?
        for index in brokers[source].partitions {
            let amount =
                Double(measure.kind == .leader ? partitions[index].given.traffic : partitions[index].given.bytes)
                + measure.base
            guard useful.contains(amount) else { continue }
            let leads = partitions[index].replicas[0] == source
            // A follower moves without disturbing clients.
            let score = -abs(amount - ideal) - (leads && measure.kind == .replica ? amount / 2 : 0)
            guard best.map({ score > $0.score }) ?? true,
                isPossible(measure.kind, index: index, from: source, to: target)
            else {
                continue
            }
            best = (index, score)
        }
        return best?.index
    }

    private func isPossible(_ kind: BalanceMove.Kind, index: Int, from source: Int, to target: Int) -> Bool {
        let partition = partitions[index]
        guard kind == .leader else {
            return partition.replicas.contains(source) && mayMove(index, from: source, to: target)
        }
        return partition.isFree && !partition.hasMovedLeader && partition.replicas[0] == source
            && partition.replicas.contains(target)
    }
}

extension Planner.Broker {
    fileprivate var leaderText: String {
        "\(leaderCount) partition\(leaderCount == 1 ? "" : "s") with \(traffic / 1024) KiB/s"
    }

    fileprivate var diskText: String { "\(BalanceReport.percent(bytes, of: given.capacity)) full with \(replicaCount)" }
}
