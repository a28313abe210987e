// Property tests of the balancer on random clusters. `ModelCluster` also checks every step for replica counts, rack
// placement, disk capacity and the number of concurrent moves.

import Balance
import Basics
import Testing

@Suite struct BalancePropertyTests {
    private static let seeds: ClosedRange<UInt64> = 1...40

    @Test(arguments: seeds) func `balancing terminates, moves nothing twice and evens out disk usage`(seed: UInt64) {
        var model = ModelCluster(seed: seed)
        model.run()
        model.expectNoRepetition()
        #expect(model.report.state == .balanced)
        let hasRacks = model[broker: 1].rack != nil
        // Racks of different sizes must store the same amount of data, so disk usage can stay uneven.
        #expect(hasRacks || model.spread <= 10)
        let first = model.moves.count
        model.addBroker(1000, rack: hasRacks ? "r0" : nil)
        model.run()
        model.expectNoRepetition(from: first)
        let added = Int32(model.cluster.brokers.count)
        #expect(
            model.replicaCount(on: added) > 0 && model.leaderCount(on: added) > 0 && (hasRacks || model.spread <= 10))
    }

    @Test(arguments: seeds) func `balancing terminates and moves nothing twice while sizes and traffic fluctuate`(
        seed: UInt64
    ) {
        var model = ModelCluster(seed: seed)
        var random = SeededRandom(seed: seed)
        for _ in 0..<3 {
            model.run { model in
                let index = Int.random(in: model.cluster.partitions.indices, using: &random)
                model.cluster.partitions[index].bytes = Int.random(in: 0...20 * ModelCluster.gigabyte, using: &random)
                model.cluster.partitions[index].traffic = Int.random(in: 0...9_000_000, using: &random)
            }
        }
        model.expectNoRepetition()
    }

    @Test(arguments: seeds)
    func `lost and drained brokers are emptied, and replication factors are preserved`(
        seed: UInt64
    ) {
        var model = ModelCluster(seed: seed)
        model.cluster.partitions = model.cluster.partitions.map { partition in
            var partition = partition
            if partition.replicas == [NodeId(1)] {
                partition.replicas = [NodeId(3)]
                partition.leader = NodeId(3)
            }
            partition.inSync = partition.replicas
            return partition
        }
        let factors = model.cluster.partitions.map(\.replicas.count)
        model.addBroker(2000, rack: model[broker: 1].rack)
        model.stop(1, for: .seconds(600))
        model[broker: 2].drain = .replicas
        model.run()
        #expect(model.replicaCount(on: 1) == 0 && model.replicaCount(on: 2) == 0 && model.report.state == .balanced)
        #expect(model.cluster.partitions.map(\.inSync.count) == factors)
        #expect(model.moves.drop { $0.reason == .lost }.allSatisfy { $0.reason != .lost })
    }

    @Test(arguments: seeds) func `no move starts while the cluster is unhealthy`(seed: UInt64) {
        var healthy = ModelCluster(seed: seed)
        healthy.addBroker(1000, rack: healthy[broker: 1].rack)
        #expect(!BalanceStep(healthy.cluster).movesToStart.isEmpty)
        let index = healthy.cluster.partitions.firstIndex { $0.replicas.count > 1 } ?? 0
        let faults: [(reason: String, cause: (inout ModelCluster) -> Void)] = [
            ("broker 2 is down", { $0.stop(2, for: .seconds(599)) }),
            ("broker 3 is shutting down", { $0[broker: 3].state = .stopping }),
            ("broker 4 has not reported", { $0[broker: 4].capacity = 0 }),
            ("until node 9 is upgraded", { $0.cluster.pendingUpgradeCondition = "node 9 is upgraded" }),
            ("t-\(index) has no leader", { $0.cluster.partitions[index].leader = .none }),
            ("t-\(index) has an out-of-sync replica", { $0.cluster.partitions[index].inSync.removeLast() }),
            (
                "t-\(index) is being reassigned outside the balancer",
                { $0.cluster.partitions[index].removing = [$0.cluster.partitions[index].leader] }
            ),
        ]
        for (reason, cause) in faults {
            var model = healthy
            cause(&model)
            let step = BalanceStep(model.cluster)
            #expect(step.movesToStart.isEmpty && step.cancellations.isEmpty && step.report.state == .paused)
            #expect(step.report.reason.contains(reason))
        }
    }

    @Test(arguments: seeds) func `suggest mode reports the same plan, and the report round-trips`(seed: UInt64) {
        var model = ModelCluster(seed: seed)
        model.addBroker(1000, rack: model[broker: 1].rack)
        let executed = BalanceStep(model.cluster)
        model.cluster.settings.mode = .suggest
        let suggested = BalanceStep(model.cluster)
        #expect(
            suggested.movesToStart.isEmpty && suggested.report.state == .suggesting
                && suggested.report.moves == executed.report.moves)
        #expect(executed.movesToStart.first?.move == suggested.report.moves.first)
        #expect(BalanceReport(suggested.report.entries.reversed()) == suggested.report)
    }
}
