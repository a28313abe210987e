// The balance on five whole nodes of different size, under load. A sixth is added, one is lost, and one is drained. With an even seed the
// active controller is killed amid the moves, and an operator makes a throttled move of their own. What must be true:
//
// 1. With `suggest` nothing moves.
// 2. After each change the moves end, and the use of the disks differs by at most 10 percentage points.
// 3. While the balance moves, the 99th percentile of the time to produce is at most 1.2 times what it was before.
// 4. A broker that is down keeps its replicas for `martlet.balance.replace.after.ms`, and has none afterwards. A drained one has none.
// 5. The settings and the move of the operator stay as they are, and with `off` nothing of the balance stays in the metadata.
// 6. Each replica has all acknowledged records.
//
// `BalanceOracle` has what must be true all the time.

import Balance
import Basics
import Broker
import ClusterImage
import Environment
import Log
import Replication
import WireProtocol

package final class BalanceWorld {
    static let topic = "load"
    static let partitionCount: Int32 = 36
    static let rate = 64_000
    static let movesMax = 3
    private static let replaceAfter: Int64 = 14
    private static let operatorRate = "follower.replication.throttled.rate"
    private static let operatorList = "follower.replication.throttled.replicas"

    let world: World
    let internet: VirtualInternet
    let machines: [Machine]
    let hasRacks: Bool
    private var capacities: [Int] = []
    private var violations: [String] = []
    private lazy var oracle = BalanceOracle(self)
    private lazy var producers = BalanceProducers(self)
    private var calmLatency: Int64 = 0

    /// Two replicas in three racks, or three without racks.
    var factor: Int { hasRacks ? 2 : 3 }

    private init(seed: UInt64) {
        let world = World(seed: seed)
        let (internet, hasRacks) = (VirtualInternet(world), world.chance(50))
        // The throttle is to the links as its default is to 10 Gbit/s.
        internet.linkRate = BalanceWorld.rate * 37
        (self.world, self.internet, self.hasRacks) = (world, internet, hasRacks)
        machines = (1...6).map { Machine(world, internet, BalanceWorld.settings($0, hasRacks: hasRacks), name: "n\($0)") }
        for (machine, size) in zip(machines, [5, 7, 9, 8, 6, 7]) {
            let capacity = factor * (size * 180_000 + world.number(in: 0...100_000))
            capacities.append(capacity)
            machine.disk.faults.change(below: "/data") { $0.size = capacity }
        }
    }

    private static func settings(_ id: Int, hasRacks: Bool) -> [(key: String, value: String)] {
        [
            ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"),
            ("process.roles", id <= 3 ? "broker,controller" : "broker"),
            ("listeners", "PLAINTEXT://n\(id):9092" + (id <= 3 ? ",CONTROLLER://n\(id):9093" : "")),
            ("controller.listener.names", "CONTROLLER"), ("controller.quorum.voters", "1@n1:9093,2@n2:9093,3@n3:9093"),
            ("log.retention.check.interval.ms", "1000"), ("log.cleaner.backoff.ms", "15000"),
            // The throttle of the operator lets the first piece through, whatever its size.
            ("replica.fetch.max.bytes", "8000"),
            ("martlet.balance.interval.ms", "2000"), ("martlet.balance.bytes.per.second", "\(rate)"),
            ("martlet.balance.moves.max", "\(movesMax)"), ("martlet.balance.replace.after.ms", "\(replaceAfter * 1000)"),
        ] + (hasRacks ? [("broker.rack", "r\(id % 3)")] : [])
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = BalanceWorld(seed: seed)
        let phases = [one.begin, one.turnOn, one.addNode, one.loseNode, one.drainNode, one.end]
        for phase in phases where one.violations.isEmpty { phase() }
        return ProduceAndFetch.SimulationOutcome(
            violations: one.violations, trace: one.world.trace, traceHash: one.world.traceHash, events: one.world.eventCount,
            simulatedSeconds: Double(one.world.now) / 1e9)
    }

    func violate(_ text: String) {
        world.addTrace("VIOLATION \(text)")
        // What holds all the time is violated many times.
        if violations.isEmpty { violations.append(text) }
    }

    var running: [Machine] { machines.filter { $0.hasStarted && $0.broker != nil } }
    /// The newest committed image.
    var image: ClusterImage? { running.compactMap(\.broker?.image).max { $0.endOffset < $1.endOffset } }
    var partitions: [Int32: PartitionImage] { image?.topic(named: BalanceWorld.topic)?.partitions ?? [:] }

    // MARK: The course of a world

    private func begin() {
        for machine in machines.prefix(5) { machine.start() }
        let topic = CreateTopicsRequest.CreatableTopic {
            ($0.name, $0.numPartitions, $0.replicationFactor) = (BalanceWorld.topic, BalanceWorld.partitionCount, Int16(factor))
        }
        guard world.run(seconds: 60, until: { self.running.count == 5 }),
            ask(CreateTopicsRequest { ($0.timeoutMs, $0.topics) = (10_000, [topic]) }, version: 5)?.topics.first?.errorCode
                == ErrorCode.none,
            producers.fill()
        else { return violate("the cluster has no records") }
        set("martlet.balance", "suggest")
        set(BalanceWorld.operatorRate, "10000")
        let before = partitions.mapValues(\.replicas)
        producers.begin()
        world.pass(seconds: 1)
        producers.latencies = []
        world.pass(seconds: 15)
        calmLatency = producers.percentile99
        if report?.state != .suggesting || partitions.mapValues(\.replicas) != before {
            violate("nothing is suggested, or something has moved")
        }
        oracle.begin()
    }

    private func turnOn() {
        set("martlet.balance", "on")
        awaitBalance("at first", isCalm: true)
    }

    private func addNode() {
        oracle.brokersChanged()
        machines[5].start()
        guard awaitCopy() else { return violate("a new broker gets nothing") }
        let isCalm = !world.seed.isMultiple(of: 2)
        if !isCalm {
            killController()
            moveByHand()
        }
        awaitBalance("with a new node", isCalm: isCalm)
        if !partitions.values.contains(where: { $0.leader == NodeId(6) }) { violate("a new broker leads nothing") }
    }

    private func killController() {
        world.pass(seconds: Int64(world.number(in: 0...2)))
        guard let victim = running.first(where: { $0.broker?.isActiveController ?? false }) else { return violate("no controller") }
        victim.kill(power: false)
        world.pass(seconds: 8)
        victim.start()
        if !world.repeated({ victim.hasStarted && partitions.values.allSatisfy { $0.inSync.count == factor } }) {
            violate("the former controller does not come back")
        }
    }

    /// Moves a replica within its rack, slowly by the throttle of KIP-73.
    private func moveByHand() {
        let candidates = partitions.sorted { $0.key < $1.key }.filter {
            $1.replicas.contains(NodeId(3)) && !$1.replicas.contains(NodeId(6))
        }
        guard let (index, partition) = candidates.first(where: { $0.value.adding.isEmpty }) else {
            return violate("nothing to move")
        }
        let target = partition.replicas.map { $0 == NodeId(3) ? NodeId(6) : $0 }
        oracle.partitionOfOperator = index
        set(BalanceWorld.operatorList, "\(index):6", type: 2, of: BalanceWorld.topic)
        let move = AlterPartitionReassignmentsRequest.ReassignablePartition {
            ($0.partitionIndex, $0.replicas) = (index, target.map(\.rawValue))
        }
        _ = ask(
            AlterPartitionReassignmentsRequest { $0.topics = [.init { ($0.name, $0.partitions) = (BalanceWorld.topic, [move]) }] },
            version: 0)
        var hasArrived = false
        _ = world.run(seconds: 60) {
            hasArrived = self.oracle.partitions[index].map { Set($0.replicas) == Set(target) } ?? false
            return hasArrived
        }
        if !hasArrived { violate("the move of the operator does not end") }
        oracle.partitionOfOperator = nil
    }

    private func loseNode() {
        let id = Int32(world.number(in: 1...6))
        oracle.brokersChanged()
        machines[Int(id) - 1].kill(power: world.chance(50))
        let (killedAt, count) = (world.now, image?.replicaCounts[NodeId(id)])
        guard awaitCopy() else { return violate("a lost broker is not replaced") }
        if world.now - killedAt < BalanceWorld.replaceAfter * 1_000_000_000 { violate("a broker is replaced too early") }
        awaitBalance("without a node", isCalm: true)
        if count == nil || image?.replicaCounts[NodeId(id)] != nil { violate("a lost broker keeps replicas") }
    }

    private func drainNode() {
        guard let id = running.last?.broker?.nodeId else { return }
        oracle.brokersChanged()
        oracle.drained = id
        set("martlet.balance.drain", "replicas", of: "\(id)")
        producers.stop()
        if !world.repeated({ image?.replicaCounts[id] == nil }) { violate("a drained broker keeps replicas") }
    }

    private func end() {
        set("martlet.balance", "off")
        if !world.repeated({ image?.configuration(.group, BalanceLedger.group).isEmpty ?? false }) { violate("the ledger stays") }
        let list = image?.configuration(.topic, BalanceWorld.topic)[BalanceWorld.operatorList]
        if image?.configuration(.broker, "")[BalanceWorld.operatorRate] != "10000" || (list != nil) != world.seed.isMultiple(of: 2)
        {
            violate("the throttle of the operator was changed")
        }
        producers.checkReplicas()
    }

    // MARK: Watching

    private func awaitCopy() -> Bool { world.run(seconds: 60) { self.oracle.copyCount > 0 } }

    /// `isCalm`: nothing but the balance disturbs producers.
    private func awaitBalance(_ phase: String, isCalm: Bool) {
        producers.latencies = []
        guard world.repeated({ report?.state == .balanced || !violations.isEmpty }) else {
            return violate("\(phase), the balance does not end: \(report?.reason ?? "")")
        }
        // A percentile needs many values.
        _ = world.run(seconds: 20) { self.producers.latencies.count >= 1000 }
        let latency = producers.percentile99
        let uses = zip(machines, capacities).compactMap { machine, capacity in
            machine.broker.map { $0.partitions.reduce(0) { $0 + $1.log.size } * 1000 / capacity }
        }
        world.addTrace("BALANCED \(phase): use in thousandths \(uses), p99 \(latency / 1000) µs after \(calmLatency / 1000) µs")
        if (uses.max() ?? 0) - (uses.min() ?? 0) > 100 { violate("\(phase), the use of the disks is \(uses) thousandths") }
        if isCalm, latency * 10 > calmLatency * 12 {
            violate("\(phase), p99 is \(latency / 1000) µs after \(calmLatency / 1000) µs")
        }
    }

    // MARK: Requests

    private func ask<Request: RequestMessage>(_ request: Request, version: Int16) -> Request.Response? {
        Peer("operator", world, internet, to: SocketAddress(host: running.last?.name ?? "", port: 9092)).ask(
            request, version: version, in: world)
    }

    private func set(_ key: String, _ value: String, type: Int8 = 4, of name: String = "") {
        let entry = IncrementalAlterConfigsRequest.AlterableConfig { ($0.name, $0.value) = (key, value) }
        let request = IncrementalAlterConfigsRequest {
            $0.resources = [.init { ($0.resourceType, $0.resourceName, $0.configs) = (type, name, [entry]) }]
        }
        if !world.repeated({ ask(request, version: 1)?.responses.first?.errorCode == ErrorCode.none }) {
            violate("\(key) cannot be set")
        }
    }

    private var report: BalanceReport? {
        let request = DescribeConfigsRequest { $0.resources = [.init { $0.resourceType = DescribeConfigsRequest.balanceType }] }
        let entries = ask(request, version: 4)?.results.first?.configs ?? []
        return BalanceReport(
            entries.map { ($0.name, ($0.value ?? "").split(separator: "\t", omittingEmptySubsequences: false).map(String.init)) })
    }
}
