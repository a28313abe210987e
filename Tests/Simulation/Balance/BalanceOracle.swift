// What must be true all the time in a `BalanceWorld`. It looks at the metadata and the logs ten times a second.
//
// 1. A partition always has its number of replicas beside those that are added, and with racks each in another one.
// 2. No more copies are in progress than `martlet.balance.moves.max`.
// 3. No broker gets copies faster than `martlet.balance.bytes.per.second`.
// 4. While the brokers stay the same, no broker gives up a replica that it has got, or gets one back.
// 5. While a replica is missing, or the operator moves one, no copy begins but those that replace missing replicas.

import Basics
import Broker
import ClusterImage
import Log
import Replicas
import Replication

final class BalanceOracle {
    private static let interval: Int64 = 100_000_000
    /// The number of intervals over which rates are measured.
    private static let window = 30

    private unowned let owner: BalanceWorld
    private(set) var partitions: [Int32: PartitionImage] = [:]
    /// The copies of the balance that have begun since the brokers changed.
    private(set) var copyCount = 0
    private var visited: [Int32: Set<NodeId>] = [:]
    /// The number of intervals for which the cluster has not been well.
    private var illness = 0
    /// By machine: the sizes of its copies, and by how much they have grown in the last intervals.
    private var sizes: [String: [Int32: Int]] = [:]
    private var growth: [String: [Int]] = [:]
    var partitionOfOperator: Int32?
    var drained: NodeId?

    init(_ owner: BalanceWorld) { self.owner = owner }

    func begin() {
        check()
        owner.world.after(BalanceOracle.interval) { [weak self] in self?.begin() }
    }

    func brokersChanged() { (visited, copyCount) = ([:], 0) }

    private func check() {
        let (before, now) = (partitions, owner.partitions)
        partitions = now
        let copies = now.filter { !$1.adding.isEmpty && $0 != partitionOfOperator }.sorted { $0.key < $1.key }
        if copies.count > BalanceWorld.movesMax { owner.violate("\(copies.count) copies are in progress") }
        for (index, partition) in now.sorted(by: { $0.key < $1.key }) {
            let kept = partition.replicas.filter { !partition.adding.contains($0) }
            if kept.count != owner.factor || owner.hasRacks && Set(kept.map { $0.rawValue % 3 }).count != kept.count {
                owner.violate("partition \(index) has the replicas \(kept)")
            }
        }
        for (index, partition) in copies where before[index]?.adding != partition.adding { checkBeginning(index, partition) }
        let isIll = now.contains { index, partition in
            partition.inSync.count < owner.factor || index == partitionOfOperator && !partition.adding.isEmpty
        }
        illness = isIll ? illness + 1 : 0
        for machine in owner.running { checkRate(of: machine, copies.map(\.key)) }
    }

    private func checkBeginning(_ index: Int32, _ partition: PartitionImage) {
        copyCount += 1
        let isReplacement = !partition.removing.contains(where: partition.inSync.contains)
        // A step takes some milliseconds.
        if illness > 2, !isReplacement { owner.violate("partition \(index) moves while the cluster is not well") }
        let brokers = Set(partition.adding + partition.removing)
        if !isReplacement, partition.removing.first != drained, !brokers.isDisjoint(with: visited[index] ?? []) {
            owner.violate("partition \(index) moves twice")
        }
        visited[index, default: []].formUnion(brokers)
    }

    private func checkRate(of machine: Machine, _ copies: [Int32]) {
        guard let broker = machine.broker, let topic = broker.replicas.view.topic(BalanceWorld.topic) else { return }
        // A copy that has ended since the last time counts once more.
        let former = sizes[machine.name] ?? [:]
        let own = copies.filter { partitions[$0]?.adding == [broker.nodeId] }
        var grown = 0
        for index in Set(own).union(former.keys) { grown += max(0, (topic.replicas[index]?.log.size ?? 0) - (former[index] ?? 0)) }
        sizes[machine.name] = Dictionary(uniqueKeysWithValues: own.map { ($0, topic.replicas[$0]?.log.size ?? 0) })
        growth[machine.name] = ((growth[machine.name] ?? []) + [grown]).suffix(BalanceOracle.window)
        // Each copy may be a piece ahead, and a copy that has just ended gets what producers write.
        let allowed = BalanceWorld.rate / 10 * (BalanceOracle.window + BalanceWorld.movesMax + 1)
        if let sum = growth[machine.name]?.reduce(0, +), sum > allowed {
            owner.violate("\(machine.name) has copied \(sum) bytes in 3 s")
        }
    }
}
