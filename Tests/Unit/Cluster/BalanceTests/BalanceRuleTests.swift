// The rules of the balance, each in a small cluster.

import Balance
import Basics
import Testing

@Suite struct BalanceRuleTests {
    /// Twelve partitions on the brokers 1 to 3, and an empty broker 4.
    private static func grown() -> ModelCluster {
        var model = ModelCluster(capacities: [100, 100, 100, 100])
        for replicas: [Int32] in [[1, 2], [2, 3], [3, 1]] { model.add(replicas, count: 4) }
        return model
    }

    @Test func `a new broker gets its share with the fewest copies, and the plan says what they cost`() {
        var model = Self.grown()
        let report = model.report
        #expect(report.bytesToCopy == 6 * ModelCluster.gigabyte && report.leastTime == .seconds(6 * 32))
        #expect(
            report.brokers.map(\.now.replicas) == [8, 8, 8, 0]
                && report.brokers.map(\.planned.replicas) == [6, 6, 6, 6])
        #expect(
            report.moves.first?.explanation == "broker 3 is 8.0% full with 8 replicas, broker 4 is 0.0% full with 0")
        model.run()
        #expect(model.moves.count { $0.kind == .replica } == 6 && (1...4).allSatisfy { model.leaderCount(on: $0) == 3 })
    }

    @Test func `leaders move before replicas`() {
        var model = ModelCluster(capacities: [100, 100, 100])
        model.add([1, 2], count: 12)
        #expect(model.step().starts.map(\.move.kind) == [.leader, .leader, .leader, .leader])
        #expect(model.step().starts.map(\.move.kind) == [.leader, .leader])
        #expect(model.step().starts.map(\.move.reason) == [.disk, .disk, .disk, .disk])
    }

    @Test func `leaders are weighed by their traffic`() {
        var model = ModelCluster(capacities: [100, 100])
        model.add([1, 2], count: 4, traffic: 1_000_000)
        model.add([2, 1], count: 4)
        model.run()
        #expect(
            model.report.brokers.map(\.now.traffic) == [2_000_000, 2_000_000]
                && model.moves.allSatisfy { $0.kind == .leader })
    }

    @Test func `empty partitions are spread, and small ones do not flee from a huge one`() {
        var model = ModelCluster(capacities: [100, 100])
        model.add([1], count: 10, bytes: 0)
        model.run()
        #expect(model.replicaCount(on: 2) == 5)
        model.add([1], bytes: 50 * ModelCluster.gigabyte)
        #expect(model.report.state == .balanced)
    }

    @Test func `replicas in one rack are taken apart, and a rack that is lost is replaced by the others`() {
        var model = ModelCluster(capacities: [100, 100, 100, 100, 100], racks: ["a", "a", "b", "b", "c"])
        model.add([1, 2, 3], count: 6)
        model.run()
        #expect(model.cluster.partitions.allSatisfy { model.crowding($0.replicas) == 0 })
        model.stop(5, for: .seconds(600))
        model.run()
        #expect(model.cluster.partitions.allSatisfy { $0.inSync.count == 3 })
        model[broker: 5].state = .serving
        model.run()
        #expect(model.cluster.partitions.allSatisfy { model.crowding($0.replicas) == 0 })
    }

    @Test func `a new controller goes on replacing a lost broker, and -1 never begins`() {
        var model = Self.grown()
        model.stop(1, for: .seconds(600))
        var never = model
        never.cluster.settings.replaceAfter = nil
        #expect(never.report.reason == "broker 1 is down")
        #expect(!model.step().starts.isEmpty)
        model[broker: 1].state = .down(.zero)
        model.run()
        #expect(model.replicaCount(on: 1) == 0)
    }

    @Test func `what cannot be replaced is named, and holds up no other replacement`() {
        var model = ModelCluster(capacities: [100, 100, 100])
        for replicas: [Int32] in [[1], [1, 2, 3], [1, 2]] { model.add(replicas) }
        model.stop(1, for: .seconds(600))
        model.run()
        #expect(model.moves.map(\.partition.partition) == [2])
        #expect(
            model.report.obstacles.map(\.partition.partition) == [0, 1] && model.report.reason == "t-0 has no leader")
    }

    @Test func `a broker gets nothing that is cordoned, or lacks space or files`() {
        let changes: [(inout BalanceBroker) -> Void] = [
            { $0.isCordoned = true }, { $0.usable = $0.capacity / 10 }, { $0.replicaLimit = 0 },
        ]
        for change in changes {
            var model = Self.grown()
            change(&model[broker: 4])
            #expect(model.report.moves.isEmpty)
        }
    }

    @Test func `a broker that is drained of leaders keeps its replicas and gets no leader back`() {
        var model = Self.grown()
        model[broker: 1].drain = .leaders
        model.run()
        #expect(model.leaderCount(on: 1) == 0 && model.replicaCount(on: 1) >= 6)
        #expect(!model.cluster.partitions.contains { $0.replicas[0] == NodeId(1) })
    }

    @Test func `excluded topics move only away from a drained broker`() {
        var model = Self.grown()
        model.cluster.settings.excludedTopics = ["t"]
        #expect(model.report.state == .balanced)
        model[broker: 1].drain = .replicas
        model.run()
        #expect(model.replicaCount(on: 1) == 0 && model.moves.allSatisfy { $0.reason == .drain })
    }

    @Test func `a copy to a broker that is lost, drained or full is cancelled`() {
        let changes: [(inout ModelCluster) -> Void] = [
            { $0.stop(4, for: .seconds(600)) }, { $0[broker: 4].drain = .replicas },
            { $0[broker: 4].usable = 5 * ModelCluster.gigabyte },
        ]
        for change in changes {
            var model = Self.grown()
            let before = model.cluster.partitions.map(\.replicas)
            #expect(model.step().starts.count == 4)
            change(&model)
            #expect(model.step().cancellations.count == 4)
            #expect(zip(model.cluster.partitions, before).allSatisfy { Set($0.replicas).isSuperset(of: $1) })
            model.run()
            #expect(model.replicaCount(on: 4) == 0 && model.cluster.partitions.allSatisfy { $0.inSync.count == 2 })
        }
    }

    @Test func `a copy in a log directory that has failed is cancelled`() throws {
        var model = Self.grown()
        let id = try #require(model.step().starts.first).id
        model.cluster.partitions[Int(id.partition)].hasFailedCopy = true
        #expect(model.step().cancellations.map(\.id) == [id])
    }

    @Test func `a copy that an operator has cancelled does not begin again before the time is over`() {
        var model = ModelCluster(capacities: [100, 100])
        model.add([1], count: 2)
        let before = model.cluster.partitions
        for _ in 0..<2 {
            #expect(model.step().starts.count == 1)
            model.cluster.partitions = before
        }
        #expect(model.step().starts.isEmpty)
        model.cluster.now.milliseconds += 86_400_000
        #expect(model.step().starts.count == 1)
    }

    @Test(arguments: [0, 500, 900, 5000]) func `a copy keeps to the throttle unless it could not end so`(written: Int64)
    {
        // The throttle lets 1,000 records through in a second.
        var progress = CopyProgress()
        var end = Offset(0)
        var leaderEnd = Offset(500_000)
        var fastest = 1
        for second in 0..<Int64(2000) where end < leaderEnd {
            progress.record(end: end, leaderEnd: leaderEnd, at: Instant(nanoseconds: second * 1_000_000_000))
            end = end + 1000 * Int64(progress.speedup)
            leaderEnd = leaderEnd + written
            fastest = max(fastest, progress.speedup)
        }
        #expect(end >= leaderEnd && fastest == [0: 1, 500: 1, 900: 2, 5000: 8][written])
    }

    @Test func `a plan has a limit, and says that more follows`() {
        var model = ModelCluster(capacities: [10_000, 10_000])
        model.add([1], count: 2400)
        let report = model.report
        #expect(report.moves.count == 1000 && report.isPartial)
    }

    @Test func `invalid entries of a ledger or a report are left out`() {
        let key = BalanceLedger.key(TopicIdPartition(Uuid(high: 1, low: 2), partition: 0))
        #expect(BalanceLedger([key: "soon", "x:y": "1 2 0", "lost": "many"]) == BalanceLedger())
        #expect(BalanceReport([("state", ["on"])]) == nil)
        let report = BalanceReport([
            ("state", ["on", "moving", "0", "0", "x", ""]), ("move.0", ["t"]), ("broker.0", []),
        ])
        #expect(report?.moves == [] && report?.brokers == [] && report?.leastTime == .zero)
    }
}
