// Simulates failover: one of three nodes crashes, is partitioned, pauses or loses its connections during writes to
// every partition.
//
// - D1: One second after a crash, all partitions accept records again, whichever roles the node had.
// - D2: A live but unreachable broker is not fenced before its session expires.
// - D3: No acknowledged record is lost.
// - D4: An immediately restarted broker serves soon, even if its previous session has not expired.
// - D5: A leader rejects fetches with a different leader epoch (KIP-320).
// - D6: A consumer does not stay with a former leader, which may lag as a follower (KIP-320).

import AdminClient
import Basics
import Broker
import Bytes
import ClientCore
import ClusterImage
import Environment
import KafkaProtocol
import Log
import Partitions

package final class FailoverScenario {
    private enum Event: CaseIterable { case death, cut, stall, reset, restart }

    private static let topic = "t"
    private static let partitionCount = 4
    /// Shorter than the session of a broker.
    private static let outageDuration: Int64 = 6_000_000_000

    private let simulator: Simulator
    private let internet: VirtualInternet
    private let oracle: ClusterOracle
    private let nodes: [Machine]
    private let writer: ClusterClientProcess
    private let chance: RandomStream
    private lazy var producer = Producer(writer.client, settings: FailoverScenario.producerSettings)
    /// When the last acknowledged record of each partition was sent.
    private var written: [Int32: Int64] = [:]
    private var acknowledged: [Int32: Int64] = [:]
    private var isWriting = true

    private init(seed: UInt64) {
        simulator = Simulator(seed: seed)
        internet = VirtualInternet(simulator)
        oracle = ClusterOracle(simulator, minInSync: 2)
        chance = RandomStream(seed: seed ^ 0x6465_6164)
        let voters = (1...3).map { "\($0)@n\($0):9093" }.joined(separator: ",")
        nodes = (1...3).map { [simulator, internet] id in
            let settings = [
                ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"), ("process.roles", "broker,controller"),
                ("listeners", "PLAINTEXT://n\(id):9092,OUTER://n\(id):9094,CONTROLLER://n\(id):9093"),
                // Clients in another network have this name for the node; here nobody listens there.
                ("advertised.listeners", "PLAINTEXT://n\(id):9092,OUTER://elsewhere:9094"),
                ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTER:PLAINTEXT,CONTROLLER:PLAINTEXT"),
                ("controller.listener.names", "CONTROLLER"),
                ("controller.quorum.voters", voters), ("min.insync.replicas", "2"),
                ("auto.create.topics.enable", "false"),
            ]
            return Machine(simulator, internet: internet, settings: settings, name: "n\(id)")
        }
        writer = ClusterClientProcess(
            "w", simulator, internet, oracle, (1...3).map { SocketAddress(host: "n\($0)", port: 9092) })
    }

    private static var producerSettings: ProducerSettings {
        var settings = ProducerSettings()
        settings.idempotence = .required
        settings.requestTimeout = .seconds(3)
        settings.linger = .zero
        return settings
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = FailoverScenario(seed: seed)
        scenario.run()
        let simulator = scenario.simulator
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.oracle.violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    private func run() {
        for node in nodes { node.start() }
        guard simulator.run(seconds: 30, until: { self.nodes.allSatisfy(\.hasStarted) }) else {
            return oracle.recordViolation("no start")
        }
        writer.onLoop { self.createTopic() }
        guard writesEverywhere(within: 30) else { return oracle.recordViolation("no topic that takes records") }
        // The connections of all nodes have carried heartbeats then.
        _ = simulator.run(seconds: Int64(3 + chance.number(in: 0...3))) { false }
        let event = Event.allCases[chance.number(in: 0...Event.allCases.count - 1)]
        let victim = nodes[chance.number(in: 0...2)]
        simulator.addTrace(
            "\(event) of \(victim.name)\(victim.broker?.isActiveController ?? false ? ", the active controller" : "")")
        switch event {
        case .death: die(victim)
        case .restart: restart(victim)
        case .cut, .stall, .reset: disturb(victim, event: event)
        }
        guard oracle.violations.isEmpty else { return }
        guard writesEverywhere(within: 30) else { return oracle.recordViolation("no records are taken any more") }
        compare()
        readInOtherEpochs()
        isWriting = false
        readWhileTheLeaderChanges()
    }

    // MARK: Records

    private func createTopic() {
        var topic = NewTopic(FailoverScenario.topic)
        topic.partitions = Int32(FailoverScenario.partitionCount)
        topic.replicationFactor = 3
        Admin(writer.client, timeout: .seconds(10)).createTopics([topic]) { [self] result in
            guard case .success = result else { return oracle.recordViolation("no topic: \(result)") }
            for partition in 0..<Int32(FailoverScenario.partitionCount) { write(to: partition) }
        }
    }

    private func write(to partition: Int32) {
        let sent = simulator.now
        producer.send(ProducerRecord(partition: partition, value: ByteSlice([1])), to: FailoverScenario.topic) {
            [self] result in
            if case .success(let delivery) = result {
                written[partition] = sent
                // Each record is sent after the result of the last one, so only a loss frees an offset for it.
                let offset = delivery.offset.rawValue
                if let last = acknowledged.updateValue(offset, forKey: partition), offset <= last {
                    oracle.recordViolation("D3 partition \(partition) acknowledges \(offset) after \(last)")
                }
            }
            if isWriting { writer.onLoop(after: 10_000_000) { self.write(to: partition) } }
        }
    }

    /// Whether each partition takes a record that is sent from now on.
    private func writesEverywhere(within seconds: Int64) -> Bool {
        let start = simulator.now
        return simulator.run(seconds: seconds) { [self] in
            written.count == FailoverScenario.partitionCount && written.values.allSatisfy { $0 >= start }
        }
    }

    // MARK: Events

    private func die(_ victim: Machine) {
        let start = simulator.now
        victim.kill(power: false)
        guard writesEverywhere(within: 1) else {
            return oracle.recordViolation("D1 a second after the death some partition takes no records")
        }
        simulator.addTrace("all partitions take records after \((simulator.now - start) / 1_000_000) ms")
        victim.start()
    }

    private func restart(_ victim: Machine) {
        victim.kill(power: false)
        let start = simulator.now + Int64(chance.number(in: 0...20)) * 1_000_000
        simulator.after(start - simulator.now) {}
        _ = simulator.run(seconds: 1) { self.simulator.now >= start }
        victim.start()
        guard !simulator.run(seconds: 6, until: { victim.hasStarted }) else { return }
        oracle.recordViolation("D4 \(victim.name) does not serve six seconds after its restart")
    }

    private func disturb(_ victim: Machine, event: Event) {
        switch event {
        case .cut:
            for other in nodes where other !== victim {
                internet.close(from: victim.name, to: other.name, for: FailoverScenario.outageDuration)
                if chance.chance(50) {
                    internet.close(from: other.name, to: victim.name, for: FailoverScenario.outageDuration)
                }
            }
            if chance.chance(50) { internet.dropConnections(victim.lifetime) }
        case .stall: victim.lifetime.stalledUntil = simulator.now + FailoverScenario.outageDuration
        case .reset: internet.dropConnections(victim.lifetime)
        case .death, .restart: break
        }
        let id = NodeId(Int32(nodes.firstIndex { $0 === victim } ?? 0) + 1)
        let isFenced = { [nodes] in
            nodes.contains { $0 !== victim && $0.broker?.image.brokers[id]?.isFenced ?? false }
        }
        if simulator.run(seconds: FailoverScenario.outageDuration / 1_000_000_000, until: isFenced) {
            oracle.recordViolation("D2 \(victim.name) was fenced, and lives")
        }
    }

    /// The replica that leads in the latest epoch; nil while the lead passes from one to another.
    private func leader(of partition: Int32) -> Partition? {
        let id = TopicPartition(FailoverScenario.topic, partition)
        let leaders = nodes.compactMap { $0.broker?.partitions.first { $0.id == id && $0.leader != nil } }
        return leaders.max { $0.leaderEpoch ?? .none < $1.leaderEpoch ?? .none }
    }

    /// A leader has what was acknowledged as soon as it leads. A new one learns from its followers that it is
    /// committed.
    private func compare() {
        for (partition, offset) in acknowledged.sorted(by: { $0.key < $1.key }) {
            _ = simulator.run(seconds: 1) { self.leader(of: partition) != nil }
            guard let end = leader(of: partition)?.log.endOffset.rawValue else {
                return oracle.recordViolation("D3 partition \(partition) has no leader")
            }
            guard end > offset else {
                return oracle.recordViolation(
                    "D3 partition \(partition) ends at \(end), and \(offset) was acknowledged")
            }
            guard simulator.run(seconds: 5, until: { self.leader(of: partition)?.highWatermark.rawValue ?? 0 > offset })
            else {
                return oracle.recordViolation(
                    "D3 partition \(partition) does not commit \(offset), which was acknowledged")
            }
        }
    }

    private func readInOtherEpochs() {
        for partition in 0..<Int32(FailoverScenario.partitionCount) {
            guard let replica = leader(of: partition), let epoch = replica.leaderEpoch?.rawValue,
                let node = nodes.first(where: { $0.broker?.partitions.contains { $0 === replica } ?? false })
            else { continue }
            // -1 says that the reader knows no epoch.
            for known in [epoch - 1, epoch + 1000] where known >= 0 {
                let wanted = FetchRequest.FetchPartition {
                    $0.partition = partition
                    $0.currentLeaderEpoch = known
                    $0.partitionMaxBytes = 1000
                }
                let topic = FetchRequest.FetchTopic {
                    $0.topic = FailoverScenario.topic
                    $0.partitions = [wanted]
                }
                let request = FetchRequest {
                    $0.replicaId = -1
                    $0.maxBytes = 1000
                    $0.topics = [topic]
                }
                let reader = Peer(
                    "reader", simulator: simulator, internet: internet, to: SocketAddress(host: node.name, port: 9092))
                if reader.sendRequest(request, version: 11, in: simulator)?.responses.first?.partitions.first?.errorCode
                    == ErrorCode.none
                {
                    oracle.recordViolation(
                        "D5 partition \(partition) has the epoch \(epoch), and serves a reader of \(known)")
                }
            }
        }
    }

    /// The operator lets another replica lead. No connection breaks, so only the epoch in its fetches tells the
    /// consumer.
    private func readWhileTheLeaderChanges() {
        let id = TopicPartition(FailoverScenario.topic, 0)
        let reader = ClusterClientProcess("c", simulator, internet, oracle, writer.client.settings.bootstrap)
        var settings = ConsumerSettings()
        settings.fetchWait = .milliseconds(100)
        let consumer = Consumer(reader.client, settings: settings)
        var isReading = false
        consumer.onEvent = { _ in isReading = true }
        reader.onLoop { consumer.assign(id, from: Offset(self.acknowledged[id.partition] ?? 0)) }
        guard simulator.run(seconds: 10, until: { isReading }) else {
            return oracle.recordViolation("D6 a consumer gets no records")
        }
        guard let former = leader(of: id.partition), let known = reader.client.metadata.leader(of: id),
            let next = former.leader?.inSync.first(where: { $0 != known })
        else { return }
        let replicas = [next] + (1...3).map { NodeId($0) }.filter { $0 != next }
        writer.onLoop { [writer] in
            let admin = Admin(writer.client, timeout: .seconds(5))
            admin.reassign([(id, replicas)]) { _ in admin.electLeaders(.preferred, partitions: [id]) { _ in } }
        }
        guard simulator.run(seconds: 5, until: { former.follower?.leader == next }) else { return }
        simulator.addTrace("\(next) leads \(id) instead of \(known)")
        if !simulator.run(seconds: 2, until: { reader.client.metadata.leader(of: id) == next }) {
            oracle.recordViolation("D6 a consumer stays with \(known), and \(next) leads \(id)")
        }
    }
}
