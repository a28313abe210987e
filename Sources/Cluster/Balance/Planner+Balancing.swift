// Plans the optional moves that balance leader load and disk usage across brokers.
//
// A broker's utilization is its load divided by its capacity. A move goes to a broker whose utilization is lower by
// more than the tolerance, and may overshoot by at most half of the original difference. Every move therefore reduces
// the sum of load times utilization over all brokers, so planning terminates.

import Basics

extension Planner {
    private struct LoadMetric {
        let kind: BalanceMove.Kind
        /// A fixed load added for each partition, so that idle and empty partitions are spread out too.
        let baseLoad: Double
        /// Indexes of the brokers being balanced.
        let members: [Int]
        var average = 0.0
        /// Utilizations within this distance of each other are considered balanced.
        var margin = 0.0
    }

    mutating func balanceLeaders() {
        let traffic = partitions.reduce(0.0) { $0 + Double($1.input.traffic) }
        let baseLoad = max(1024, traffic / Double(max(1, partitions.count)) / 4)
        // Use a wider tolerance, because traffic fluctuates more than partition sizes.
        balance(
            LoadMetric(kind: .leader, baseLoad: baseLoad, members: brokers.indices.filter { brokers[$0].mayLead }),
            tolerance: 2 * tolerance)
    }

    mutating func balanceDisks() {
        let members = brokers.indices.filter { brokers[$0].mayKeepReplicas }
        let smallest = members.map { brokers[$0].input.capacity }.min() ?? 0
        balance(
            LoadMetric(kind: .replica, baseLoad: max(1, Double(smallest) / 1e6), members: members), tolerance: tolerance
        )
    }

    private func capacity(_ broker: Int, metric: LoadMetric) -> Double {
        metric.kind == .leader ? 1 : Double(brokers[broker].input.capacity)
    }

    private func utilization(_ index: Int, metric: LoadMetric) -> Double {
        let broker = brokers[index]
        let (amount, count) =
            metric.kind == .leader ? (broker.traffic, broker.leaderCount) : (broker.bytes, broker.replicaCount)
        return (Double(amount) + Double(count) * metric.baseLoad) / capacity(index, metric: metric)
    }

    private mutating func balance(_ initialMetric: LoadMetric, tolerance: Double) {
        var metric = initialMetric
        guard metric.members.count > 1 else { return }
        metric.average =
            initialMetric.members.reduce(0) {
                $0 + utilization($1, metric: initialMetric) * capacity($1, metric: initialMetric)
            }
            / initialMetric.members.reduce(0) { $0 + capacity($1, metric: initialMetric) }
        metric.margin = metric.average * tolerance
        // A broker with no possible move is skipped until all other brokers are exhausted too.
        var exhausted = Set<Int>()
        var countBefore = moves.count
        while !hasReachedMoveLimit {
            let ranked = metric.members.map { (utilization($0, metric: metric), $0) }.sorted(by: <).map(\.1)
            if let source = ranked.last(where: { !exhausted.contains($0) }) {
                if !shedLoad(source, to: ranked, metric: metric) { exhausted.insert(source) }
            } else {
                guard moves.count > countBefore else { return }
                exhausted = []
                countBefore = moves.count
            }
        }
    }

    /// Plans one move from `source` to the first broker in `ranked` that can accept one. Returns false if none can.
    private mutating func shedLoad(_ source: Int, to ranked: [Int], metric: LoadMetric) -> Bool {
        for target in ranked {
            guard utilization(source, metric: metric) - utilization(target, metric: metric) > metric.margin else {
                return false
            }
            guard let index = bestPartition(from: source, to: target, metric: metric) else { continue }
            let from = brokers[source]
            let to = brokers[target]
            if metric.kind == .leader {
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
    private func bestPartition(from source: Int, to target: Int, metric: LoadMetric) -> Int? {
        let high = utilization(source, metric: metric)
        let low = utilization(target, metric: metric)
        // The load that would equalize both utilizations if moved.
        let equalizing =
            (high - low) / (1 / capacity(source, metric: metric) + 1 / capacity(target, metric: metric))
        let excess = min(
            (high - metric.average) * capacity(source, metric: metric),
            (metric.average - low) * capacity(target, metric: metric))
        let ideal = excess > 0 ? min(excess, equalizing) : equalizing
        // Skip partitions so small that moving all of the broker's replicas at that size would change little.
        let usefulRange = equalizing / Double(4 * max(1, brokers[source].replicaCount))...equalizing * 1.5
        var best: (index: Int, score: Double)?
        for index in brokers[source].partitions {
            let amount =
                Double(metric.kind == .leader ? partitions[index].input.traffic : partitions[index].input.bytes)
                + metric.baseLoad
            guard usefulRange.contains(amount) else { continue }
            let isLeader = partitions[index].replicas[0] == source
            // Prefer moving followers, which does not disrupt clients.
            let score = -abs(amount - ideal) - (isLeader && metric.kind == .replica ? amount / 2 : 0)
            guard best.map({ score > $0.score }) ?? true,
                isPossible(metric.kind, index: index, from: source, to: target)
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
        return partition.isMovable && !partition.hasMovedLeader && partition.replicas[0] == source
            && partition.replicas.contains(target)
    }
}

extension Planner.Broker {
    fileprivate var leaderText: String {
        "\(leaderCount) partition\(leaderCount == 1 ? "" : "s") with \(traffic / 1024) KiB/s"
    }

    fileprivate var diskText: String { "\(BalanceReport.percent(bytes, of: input.capacity)) full with \(replicaCount)" }
}
