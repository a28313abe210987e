// An in-memory cluster model that applies the balancer's steps and checks invariants on each one.

import Balance
import Basics
import Testing

struct ModelCluster {
    static let gigabyte = 1 << 30

    var cluster: BalanceCluster
    /// All moves started so far.
    private(set) var moves: [BalanceMove] = []

    /// Brokers 1, 2, 3 and so on, with capacities in GiB.
    init(capacities: [Int], racks: [String] = []) {
        var settings = BalanceSettings()
        settings.mode = .on
        settings.replaceAfter = .seconds(600)
        cluster = BalanceCluster(settings, brokers: [], partitions: [])
        for (index, capacity) in capacities.enumerated() {
            addBroker(capacity, rack: racks.isEmpty ? nil : racks[index])
        }
    }

    /// Creates four to nine brokers of varying capacity, with or without racks, and randomly placed partitions of
    /// widely varying size and traffic.
    init(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let count = Int.random(in: 4...9, using: &random)
        let rackCount = [0, 0, 2, 3].randomElement(using: &random) ?? 0
        self.init(
            capacities: (0..<count).map { _ in Int.random(in: 600...1500, using: &random) },
            racks: rackCount == 0 ? [] : (0..<count).map { "r\($0 % rackCount)" })
        for _ in 0..<count * 12 {
            let replicas = Array(
                Array(1...Int32(count)).shuffled(using: &random).prefix(Int.random(in: 1...3, using: &random)))
            let size =
                Int.random(in: 0...4, using: &random) * Int.random(in: 0...5 * ModelCluster.gigabyte, using: &random)
            add(
                replicas, bytes: size,
                traffic: Int.random(in: 0...3, using: &random) * Int.random(in: 0...1_000_000, using: &random))
        }
    }

    mutating func addBroker(_ capacity: Int, rack: String? = nil) {
        var broker = BalanceBroker(NodeId(Int32(cluster.brokers.count + 1)))
        broker.capacity = capacity * ModelCluster.gigabyte
        broker.usableBytes = capacity * ModelCluster.gigabyte
        broker.rack = rack
        cluster.brokers.append(broker)
    }

    mutating func add(_ replicas: [Int32], count: Int = 1, bytes: Int = gigabyte, traffic: Int = 0, topic: String = "t")
    {
        for _ in 0..<count {
            let id = TopicIdPartition(Uuid(high: 1, low: 2), partition: Int32(cluster.partitions.count))
            let ids = replicas.map(NodeId.init)
            var partition = BalancePartition(id, topic: topic, replicas: ids, inSync: ids, leader: ids[0])
            partition.bytes = bytes
            partition.traffic = traffic
            cluster.partitions.append(partition)
        }
    }

    subscript(broker id: Int32) -> BalanceBroker {
        get { cluster.brokers[Int(id) - 1] }
        set { cluster.brokers[Int(id) - 1] = newValue }
    }

    /// Marks a broker as having been down for `time` and fails over its partitions.
    mutating func stop(_ id: Int32, for time: Duration) {
        self[broker: id].state = .down(time)
        for index in cluster.partitions.indices {
            cluster.partitions[index].inSync.removeAll { $0 == NodeId(id) }
            if cluster.partitions[index].leader == NodeId(id) {
                cluster.partitions[index].leader = cluster.partitions[index].inSync.first ?? .none
            }
        }
    }

    var report: BalanceReport { BalanceStep(cluster).report }

    func replicaCount(on id: Int32) -> Int { cluster.partitions.count { $0.replicas.contains(NodeId(id)) } }
    func leaderCount(on id: Int32) -> Int { cluster.partitions.count { $0.leader == NodeId(id) } }
    private func bytes(on id: NodeId) -> Int {
        cluster.partitions.reduce(0) { $0 + ($1.replicas.contains(id) ? $1.bytes : 0) }
    }

    /// The difference in disk usage between the fullest and the emptiest active broker, in percentage points.
    var spread: Double {
        let usages = cluster.brokers.filter { $0.state == .serving }.map {
            100 * Double(bytes(on: $0.id)) / Double($0.capacity)
        }
        return (usages.max() ?? 0) - (usages.min() ?? 0)
    }

    /// Returns the number of replica pairs that share a rack.
    func rackConflicts(_ replicas: [NodeId]) -> Int {
        let racks = replicas.map { self[broker: $0.rawValue].rack }
        return racks.indices.reduce(0) { sum, index in sum + racks[..<index].count { $0 == racks[index] } }
    }

    // MARK: Steps

    /// Runs one balancer step. Only the serialized ledger carries over between steps, as after a controller failover.
    @discardableResult
    mutating func step() -> BalanceStep {
        let step = BalanceStep(cluster)
        #expect(step.movesToStart.count <= cluster.settings.maxMoves)
        for planned in step.cancellations { place(Int(planned.id.partition), on: planned.replicas) }
        for planned in step.movesToStart { begin(planned) }
        cluster.ledger = BalanceLedger(step.ledger.entries)
        cluster.now.milliseconds += 1000
        let copies = cluster.partitions.filter(\.isReassigning)
        #expect(step.movesToStart.isEmpty || copies.count <= cluster.settings.maxMoves)
        #expect(
            step.movesToStart.isEmpty
                || Dictionary(grouping: copies, by: \.leader).values.allSatisfy { Set($0.map(\.adding)).count == 1 }
        )
        return step
    }

    private mutating func begin(_ planned: PlannedMove) {
        let move = planned.move
        let index = Int(planned.id.partition)
        let before = cluster.partitions[index]
        moves.append(move)
        #expect(!before.isReassigning && Set(planned.replicas).count == before.replicas.count, "\(move)")
        #expect(self[broker: move.to.rawValue].state == .serving, "\(move)")
        guard move.kind == .replica else {
            #expect(
                Set(planned.replicas) == Set(before.replicas) && planned.replicas[0] == move.to
                    && before.inSync.contains(move.to))
            cluster.partitions[index].replicas = planned.replicas
            cluster.partitions[index].leader = move.to
            return
        }
        #expect(Set(planned.replicas).symmetricDifference(before.replicas) == [move.from, move.to], "\(move)")
        #expect(
            [.lost, .drain].contains(move.reason) || rackConflicts(planned.replicas) <= rackConflicts(before.replicas),
            "\(move)")
        cluster.partitions[index].replicas = planned.replicas + [move.from]
        cluster.partitions[index].adding = [move.to]
        cluster.partitions[index].removing = [move.from]
        let target = self[broker: move.to.rawValue]
        #expect(bytes(on: move.to) <= target.usableBytes - target.capacity / 10, "\(move)")
    }

    private mutating func place(_ index: Int, on replicas: [NodeId]) {
        var partition = cluster.partitions[index]
        partition.replicas = replicas
        partition.adding = []
        partition.removing = []
        partition.inSync = replicas.filter { self[broker: $0.rawValue].state == .serving }
        if !replicas.contains(partition.leader) { partition.leader = partition.inSync.first ?? .none }
        cluster.partitions[index] = partition
    }

    /// Runs steps until nothing moves. Reassignments complete in random order. `beforeStep` runs before each step.
    mutating func run(beforeStep: (inout ModelCluster) -> Void = { _ in }) {
        var random = SeededRandom(seed: UInt64(moves.count))
        for _ in 0..<2000 {
            beforeStep(&self)
            if step().movesToStart.isEmpty, !cluster.partitions.contains(where: \.isReassigning) { return }
            for (index, partition) in cluster.partitions.enumerated()
            where partition.isReassigning && Bool.random(using: &random) {
                place(index, on: partition.replicas.filter { !partition.removing.contains($0) })
            }
        }
        Issue.record("the balance does not end")
    }

    /// Checks that, starting at move `first`, no replica or leader moved twice or returned to its original broker.
    func expectNoRepetition(from first: Int = 0) {
        var seen: Set<String> = []
        for move in moves[first...] where move.reason != .preferred {
            let names = move.kind == .leader ? ["leader"] : ["\(move.from)", "\(move.to)"]
            for name in names { #expect(seen.insert("\(move.partition) \(name)").inserted, "\(move)") }
        }
    }
}
