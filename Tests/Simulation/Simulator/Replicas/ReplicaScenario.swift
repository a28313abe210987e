// Simulates three replicas of one partition with an acks=all producer. Nodes crash, lose power, stop and are isolated;
// afterward the replicas must converge. Invariants (durability.md, I1-I9):
//
// - Every later leader has each acknowledged record at its offset.
// - Records below a high watermark never change, and no replica truncates below its own.
// - With `durability=fsync`, no combination of crashes loses data, and a fetch offset covers only synced records.
// - With page-cache durability and a minimum ISR of two, one power loss at a time loses no data, because the affected
//   replica first leaves the ISR (KIP-966).
// - A partition epoch has one state, and no fenced or stopping broker joins the ISR (KIP-841).

import Basics
import Bytes
import ClusterImage
import Log
import Partitions
import Records

package enum ReplicaScenario {
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let simulator = Simulator(seed: seed)
        do {
            return try ReplicaRun(simulator).run()
        } catch {
            return outcome(simulator, violations: ["the world broke: \(error)"])
        }
    }

    static func outcome(_ simulator: Simulator, violations: [String]) -> ProduceAndFetch.SimulationOutcome {
        ProduceAndFetch.SimulationOutcome(
            violations: violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }
}

/// Proof of `@unchecked Sendable`: as for `Simulator`.
private final class ReplicaRun: @unchecked Sendable {
    private let simulator: Simulator
    private let cluster: ReplicaCluster
    private let nodes: [ReplicaNode]
    private let usesFsync: Bool
    /// The newest epoch in which a leader was seen.
    private var lastSeen = LeaderEpoch.none
    private var violations: [String] = []
    /// What was acknowledged: value by offset.
    private var acknowledged: [Offset: String] = [:]
    /// What anybody saw below a high watermark.
    private var committed: [Offset: String] = [:]
    private var checked: [NodeId: Offset] = [:]
    private var nextValue = 0
    private var isProducing = true
    /// Nodes that are down, and whether each shut down cleanly.
    private var down: [NodeId: Bool] = [:]
    private var powerCuts = 0
    /// Nodes that have lost power at some time.
    private var nodesThatLostPower: Set<NodeId> = []

    init(_ simulator: Simulator) throws {
        self.simulator = simulator
        usesFsync = simulator.chance(50)
        if simulator.chance(30) { simulator.maxPoolDelay = 60_000 }
        let minimum = usesFsync ? simulator.number(in: 1...2) : 2
        cluster = try ReplicaCluster(
            simulator, replicas: 3, settings: ["min.insync.replicas": "\(minimum)"],
            hasEligible: usesFsync ? simulator.chance(50) : true)
        let policy = usesFsync ? SyncPolicy(maxRecords: 1) : SyncPolicy()
        let cluster = cluster
        nodes = (1...3).map {
            ReplicaNode(NodeId(Int32($0)), simulator: simulator, cluster: cluster, syncPolicy: policy)
        }
        for node in nodes {
            node.peers = Dictionary(uniqueKeysWithValues: nodes.filter { $0.id != node.id }.map { ($0.id, $0) })
        }
        simulator.addTrace("world of replicas, \(usesFsync ? "fsync" : "page cache"), minimum \(minimum)")
    }

    func run() throws -> ProduceAndFetch.SimulationOutcome {
        for node in nodes { try node.start(hadCleanShutdown: true) }
        produce()
        inspect()
        for _ in 0..<simulator.number(in: 3...16) {
            _ = simulator.run(seconds: 1, until: pause())
            try injectFault()
        }
        try heal()
        let wanted = acknowledged.count + 20
        let recovers = simulator.run(seconds: 20) { acknowledged.count >= wanted }
        if !recovers { violations.append("nothing is acknowledged any more: \(state)") }
        isProducing = false
        if recovers, !simulator.run(seconds: 20, until: { hasConverged }) {
            violations.append("replicas stay apart: \(state)")
        }
        checkEnd()
        lowerMinimum()
        violations += cluster.violations + nodes.flatMap(\.violations)
        return ReplicaScenario.outcome(simulator, violations: violations)
    }

    /// Returns a condition that becomes true after a random delay, sometimes so short that faults overlap.
    private func pause() -> () -> Bool {
        let end = simulator.now + Int64(simulator.number(in: 10...(simulator.chance(40) ? 40 : 700))) * 1_000_000
        return { self.simulator.now >= end }
    }

    private var state: String {
        let logs = nodes.map { node in
            "\(node.id) \(node.isAlive) \(node.partition?.log.endOffset.description ?? "-")"
                + " hw \(node.partition?.highWatermark.description ?? "-") leads \(node.partition?.leaderEpoch != nil)"
        }
        let leaders = nodes.compactMap { $0.partition?.leader.map { "\($0)" } }
        return
            "\(logs) \(leaders) \(cluster.partition.map { "\($0.leader) \($0.inSync) \($0.eligibleLeaders)" } ?? "-")"
    }

    // MARK: Faults

    private func injectFault() throws {
        let node = nodes[simulator.number(in: 0...2)]
        switch simulator.number(in: 0...9) {
        case 0...2 where node.isAlive && mayLosePower:
            cutPower(of: node)
        case 3...4 where node.isAlive && mayBeKilled:
            node.kill(power: false)
            down[node.id] = false
        case 5 where node.isAlive:
            node.stop()
            down[node.id] = true
        case 6...7:
            simulator.addTrace("node \(node.id) ISOLATED")
            node.isolatedUntil = simulator.now + Int64(simulator.number(in: 20...900)) * 1_000_000
        case 8: cluster.balance()
        default: break
        }
        for node in nodes where !node.isAlive && simulator.chance(35) { try restart(node) }
    }

    /// With records in the page cache only one machine at a time may lose them, and the next when that one is back in
    /// sync.
    private var mayLosePower: Bool {
        usesFsync || (down.isEmpty && nodes.allSatisfy { isInSync($0) && !$0.isIsolated })
    }

    /// The controller cannot distinguish a crash from data loss, so no node is killed while one that lost power is out
    /// of sync.
    private var mayBeKilled: Bool {
        usesFsync || nodes.allSatisfy { !nodesThatLostPower.contains($0.id) || isInSync($0) }
    }

    /// Whether the current incarnation is in the ISR. Its registration removed the previous one.
    private func isInSync(_ node: ReplicaNode) -> Bool {
        node.isAlive && node.brokerEpoch >= 0 && cluster.partition?.inSync.contains(node.id) ?? false
    }

    private func cutPower(of node: ReplicaNode) {
        powerCuts += 1
        nodesThatLostPower.insert(node.id)
        node.kill(power: true)
        down[node.id] = false
    }

    private func restart(_ node: ReplicaNode) throws {
        try node.start(hadCleanShutdown: down.removeValue(forKey: node.id) ?? false)
    }

    private func heal() throws {
        simulator.addTrace("HEAL")
        lastSeen = LeaderEpoch(.max)
        for node in nodes {
            node.isolatedUntil = 0
            if !node.isAlive { try restart(node) }
        }
    }

    // MARK: Producing

    private func produce() {
        simulator.after(500_000 + simulator.delay(upTo: 8000)) {
            guard self.isProducing else { return }
            self.send(self.nodes[self.simulator.number(in: 0...2)])
            self.produce()
        }
    }

    /// Appends to any node that considers itself the leader, and records only committed appends.
    private func send(_ node: ReplicaNode) {
        guard node.isAlive, let replica = node.partition, replica.leaderEpoch != nil else { return }
        let value = "v\(nextValue)"
        nextValue += 1
        let lifetime = node.lifetime
        let loop = node.loop
        loop.enter(after: 0) {
            let batch = RecordBatch(
                plain: [PlainRecord(key: nil, value: Array(value.utf8))], at: .zero, epoch: .none,
                timestamp: Timestamp(milliseconds: 1000), isControl: false)
            replica.append(
                AppendRequest(batch, acks: -1) { progress in
                    guard lifetime.isAlive, case .done(.appended(let base, _)) = progress else { return }
                    self.note(value, at: base, by: node)
                }, on: loop)
        }
    }

    private func note(_ value: String, at offset: Offset, by node: ReplicaNode) {
        simulator.addTrace("acknowledged \(offset) \(value) by \(node.id)")
        if let other = acknowledged[offset], other != value {
            violations.append("\(offset) was acknowledged as \(other) and as \(value)")
        }
        if let other = committed[offset], other != value {
            violations.append("\(offset) is acknowledged as \(value), and was seen as \(other)")
        }
        acknowledged[offset] = value
        committed[offset] = value
    }

    // MARK: Checks

    /// Periodically reads from all nodes.
    private func inspect() {
        simulator.after(15_000_000) {
            for node in self.nodes {
                self.consume(node)
                self.crashNewLeader(node)
            }
            self.inspect()
        }
    }

    /// Sometimes cuts a new leader's power. Records that it has already exposed must survive.
    private func crashNewLeader(_ node: ReplicaNode) {
        guard node.isAlive, let epoch = node.partition?.leaderEpoch, epoch > lastSeen else { return }
        lastSeen = epoch
        guard mayLosePower, simulator.chance(20) else { return }
        cutPower(of: node)
    }

    private func consume(_ node: ReplicaNode) {
        guard node.isAlive, let replica = node.partition else { return }
        let end = replica.highWatermark
        let from = min(checked[node.id] ?? .zero, end)
        for (offset, value) in values(replica.log, range: from..<end) {
            if let other = committed[offset], other != value {
                violations.append("node \(node.id) shows \(value) at \(offset), where \(other) was")
            }
            committed[offset] = value
        }
        // Some are looked at again.
        checked[node.id] = simulator.chance(10) ? .zero : end
    }

    private func values(_ log: PartitionLog, range: Range<Offset>) -> [(Offset, String)] {
        var found: [(Offset, String)] = []
        var next = max(range.lowerBound, log.startOffset)
        while next < range.upperBound {
            guard let read = try? log.read(from: next, limit: range.upperBound, maxBytes: 1 << 20, minOneBatch: true),
                let bytes = try? ReplicaNode.bytes(read), !bytes.isEmpty
            else { break }
            for batch in RecordBatchSequence(bytes) where batch.header.nextOffset > next {
                for (offset, record) in (try? batch.plainRecords()) ?? [] {
                    found.append((offset, String(decoding: record.value ?? [], as: UTF8.self)))
                }
                next = batch.header.nextOffset
            }
        }
        return found
    }

    // MARK: The end

    private var hasConverged: Bool {
        guard let partition = cluster.partition, partition.inSync.count == 3 else { return false }
        let logs = nodes.compactMap { $0.partition?.log.endOffset }
        let marks = nodes.compactMap { $0.partition?.highWatermark }
        return Set(logs).count == 1 && Set(marks + logs).count == 1
    }

    /// Two nodes stop, which may leave too few in sync. The operator lowers the minimum, so that the last one takes
    /// records.
    private func lowerMinimum() {
        for node in nodes.dropFirst() { node.stop() }
        cluster.setMinimum(1)
    }

    /// All logs are the same, and hold what was acknowledged and what was seen.
    private func checkEnd() {
        simulator.addTrace("acknowledged \(acknowledged.count), seen \(committed.count), power cuts \(powerCuts)")
        let logs = nodes.map { node in
            node.partition.map { values($0.log, range: .zero..<$0.log.endOffset) } ?? []
        }
        for (node, log) in zip(nodes, logs) {
            let byOffset = Dictionary(log.map { ($0.0, $0.1) }) { first, _ in first }
            for (offset, value) in committed.sorted(by: { $0.key < $1.key }) where byOffset[offset] != value {
                violations.append(
                    "node \(node.id) has \(byOffset[offset] ?? "nothing") at \(offset), where \(value) was")
                break
            }
            if log.map(\.0) != logs[0].map(\.0) || log.map(\.1) != logs[0].map(\.1) {
                violations.append("node \(node.id) and node 1 differ")
            }
        }
    }
}
