// Three nodes, of which one dies, is cut off, stands still, or loses its connections, while records are written to every partition.
//
// D1   a second after a process has died, all partitions take records again, whatever it led: partitions, the cluster, a group
// D2   who lives is not fenced before its session ends, though nothing that it sends arrives
// D3   a record that was acknowledged is there
// D4   a process that is started anew at once serves soon, though its predecessor may count as alive
// D5   a leader gives no records to a reader that knows it in another epoch (KIP-320)
// D6   a consumer does not stay with a former leader, which may fall behind as a follower (KIP-320)

import AdminClient
import Basics
import Broker
import Bytes
import Client
import ClusterImage
import Environment
import Log
import Replication
import WireProtocol

/// One world of this kind.
package final class DeathWorld {
    private enum Event: CaseIterable { case death, cut, stall, reset, restart }

    private static let topic = "t"
    private static let partitionCount = 4
    /// Shorter than the session of a broker.
    private static let absence: Int64 = 6_000_000_000

    private let world: World
    private let internet: VirtualInternet
    private let oracle: ClusterOracle
    private let nodes: [Machine]
    private let writer: ClusterClientProcess
    private let chance: Chance
    private lazy var producer = Producer(writer.client, DeathWorld.producerSettings)
    /// When the last acknowledged record of each partition was sent.
    private var written: [Int32: Int64] = [:]
    private var acknowledged: [Int32: Int64] = [:]
    private var isWriting = true

    private init(seed: UInt64) {
        world = World(seed: seed)
        internet = VirtualInternet(world)
        oracle = ClusterOracle(world, minInSync: 2)
        chance = Chance(seed: seed ^ 0x6465_6164)
        let voters = (1...3).map { "\($0)@n\($0):9093" }.joined(separator: ",")
        nodes = (1...3).map { [world, internet] id in
            let settings = [
                ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"), ("process.roles", "broker,controller"),
                ("listeners", "PLAINTEXT://n\(id):9092,OUTER://n\(id):9094,CONTROLLER://n\(id):9093"),
                // Clients in another network have this name for the node; here nobody listens there.
                ("advertised.listeners", "PLAINTEXT://n\(id):9092,OUTER://elsewhere:9094"),
                ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTER:PLAINTEXT,CONTROLLER:PLAINTEXT"),
                ("controller.listener.names", "CONTROLLER"),
                ("controller.quorum.voters", voters), ("min.insync.replicas", "2"), ("auto.create.topics.enable", "false"),
            ]
            return Machine(world, internet, settings, name: "n\(id)")
        }
        writer = ClusterClientProcess("w", world, internet, oracle, (1...3).map { SocketAddress(host: "n\($0)", port: 9092) })
    }

    private static var producerSettings: ProducerSettings {
        var settings = ProducerSettings()
        settings.idempotence = .required
        settings.requestTimeout = .seconds(3)
        settings.linger = .zero
        return settings
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = DeathWorld(seed: seed)
        one.run()
        let world = one.world
        return ProduceAndFetch.SimulationOutcome(
            violations: one.oracle.violations, trace: world.trace, traceHash: world.traceHash, events: world.eventCount,
            simulatedSeconds: Double(world.now) / 1e9)
    }

    private func run() {
        for node in nodes { node.start() }
        guard world.run(seconds: 30, until: { self.nodes.allSatisfy(\.hasStarted) }) else { return oracle.violate("no start") }
        writer.inside { self.createTopic() }
        guard writesEverywhere(within: 30) else { return oracle.violate("no topic that takes records") }
        // The connections of all nodes have carried heartbeats then.
        _ = world.run(seconds: Int64(3 + chance.number(in: 0...3))) { false }
        let event = Event.allCases[chance.number(in: 0...Event.allCases.count - 1)]
        let victim = nodes[chance.number(in: 0...2)]
        world.addTrace("\(event) of \(victim.name)\(victim.broker?.isActiveController ?? false ? ", the active controller" : "")")
        switch event {
        case .death: die(victim)
        case .restart: restart(victim)
        case .cut, .stall, .reset: disturb(victim, event)
        }
        guard oracle.violations.isEmpty else { return }
        guard writesEverywhere(within: 30) else { return oracle.violate("no records are taken any more") }
        compare()
        readInOtherEpochs()
        isWriting = false
        readWhileTheLeaderChanges()
    }

    // MARK: Records

    private func createTopic() {
        var topic = NewTopic(DeathWorld.topic)
        (topic.partitions, topic.replicationFactor) = (Int32(DeathWorld.partitionCount), 3)
        Admin(writer.client, timeout: .seconds(10)).createTopics([topic]) { [self] result in
            guard case .success = result else { return oracle.violate("no topic: \(result)") }
            for partition in 0..<Int32(DeathWorld.partitionCount) { write(to: partition) }
        }
    }

    private func write(to partition: Int32) {
        let sent = world.now
        producer.send(ProducerRecord(partition: partition, value: ByteSlice([1])), to: DeathWorld.topic) { [self] result in
            if case .success(let delivery) = result {
                written[partition] = sent
                // Each record is sent after the result of the last one, so only a loss frees an offset for it.
                let offset = delivery.offset.rawValue
                if let last = acknowledged.updateValue(offset, forKey: partition), offset <= last {
                    oracle.violate("D3 partition \(partition) acknowledges \(offset) after \(last)")
                }
            }
            if isWriting { writer.inside(after: 10_000_000) { self.write(to: partition) } }
        }
    }

    /// Whether each partition takes a record that is sent from now on.
    private func writesEverywhere(within seconds: Int64) -> Bool {
        let start = world.now
        return world.run(seconds: seconds) { [self] in
            written.count == DeathWorld.partitionCount && written.values.allSatisfy { $0 >= start }
        }
    }

    // MARK: Events

    private func die(_ victim: Machine) {
        let start = world.now
        victim.kill(power: false)
        guard writesEverywhere(within: 1) else {
            return oracle.violate("D1 a second after the death some partition takes no records")
        }
        world.addTrace("all partitions take records after \((world.now - start) / 1_000_000) ms")
        victim.start()
    }

    private func restart(_ victim: Machine) {
        victim.kill(power: false)
        let start = world.now + Int64(chance.number(in: 0...20)) * 1_000_000
        world.after(start - world.now) {}
        _ = world.run(seconds: 1) { self.world.now >= start }
        victim.start()
        guard !world.run(seconds: 6, until: { victim.hasStarted }) else { return }
        oracle.violate("D4 \(victim.name) does not serve six seconds after its restart")
    }

    private func disturb(_ victim: Machine, _ event: Event) {
        switch event {
        case .cut:
            for other in nodes where other !== victim {
                internet.close(from: victim.name, to: other.name, for: DeathWorld.absence)
                if chance.chance(50) { internet.close(from: other.name, to: victim.name, for: DeathWorld.absence) }
            }
            if chance.chance(50) { internet.cut(victim.life) }
        case .stall: victim.life.stalledUntil = world.now + DeathWorld.absence
        case .reset: internet.cut(victim.life)
        case .death, .restart: break
        }
        let id = NodeId(Int32(nodes.firstIndex { $0 === victim } ?? 0) + 1)
        let isFenced = { [nodes] in
            nodes.contains { $0 !== victim && $0.broker?.image.brokers[id]?.isFenced ?? false }
        }
        if world.run(seconds: DeathWorld.absence / 1_000_000_000, until: isFenced) {
            oracle.violate("D2 \(victim.name) was fenced, and lives")
        }
    }

    /// The replica that leads in the latest epoch; nil while the lead passes from one to another.
    private func leader(of partition: Int32) -> Partition? {
        let id = TopicPartition(DeathWorld.topic, partition)
        let leaders = nodes.compactMap { $0.broker?.partitions.first { $0.id == id && $0.leader != nil } }
        return leaders.max { $0.leaderEpoch ?? .none < $1.leaderEpoch ?? .none }
    }

    /// A leader has what was acknowledged as soon as it leads. A new one learns from its followers that it is committed.
    private func compare() {
        for (partition, offset) in acknowledged.sorted(by: { $0.key < $1.key }) {
            _ = world.run(seconds: 1) { self.leader(of: partition) != nil }
            guard let end = leader(of: partition)?.log.endOffset.rawValue else {
                return oracle.violate("D3 partition \(partition) has no leader")
            }
            guard end > offset else {
                return oracle.violate("D3 partition \(partition) ends at \(end), and \(offset) was acknowledged")
            }
            guard world.run(seconds: 5, until: { self.leader(of: partition)?.highWatermark.rawValue ?? 0 > offset }) else {
                return oracle.violate("D3 partition \(partition) does not commit \(offset), which was acknowledged")
            }
        }
    }

    private func readInOtherEpochs() {
        for partition in 0..<Int32(DeathWorld.partitionCount) {
            guard let replica = leader(of: partition), let epoch = replica.leaderEpoch?.rawValue,
                let node = nodes.first(where: { $0.broker?.partitions.contains { $0 === replica } ?? false })
            else { continue }
            // -1 says that the reader knows no epoch.
            for known in [epoch - 1, epoch + 1000] where known >= 0 {
                let wanted = FetchRequest.FetchPartition {
                    ($0.partition, $0.currentLeaderEpoch, $0.partitionMaxBytes) = (partition, known, 1000)
                }
                let topic = FetchRequest.FetchTopic { ($0.topic, $0.partitions) = (DeathWorld.topic, [wanted]) }
                let request = FetchRequest { ($0.replicaId, $0.maxBytes, $0.topics) = (-1, 1000, [topic]) }
                let reader = Peer("reader", world, internet, to: SocketAddress(host: node.name, port: 9092))
                if reader.ask(request, version: 11, in: world)?.responses.first?.partitions.first?.errorCode == ErrorCode.none {
                    oracle.violate("D5 partition \(partition) has the epoch \(epoch), and serves a reader of \(known)")
                }
            }
        }
    }

    /// The operator lets another replica lead. No connection breaks, so only the epoch in its fetches tells the consumer.
    private func readWhileTheLeaderChanges() {
        let id = TopicPartition(DeathWorld.topic, 0)
        let reader = ClusterClientProcess("c", world, internet, oracle, writer.client.settings.bootstrap)
        var settings = ConsumerSettings()
        settings.fetchWait = .milliseconds(100)
        let consumer = Consumer(reader.client, settings)
        var isReading = false
        consumer.onEvent = { _ in isReading = true }
        reader.inside { consumer.assign(id, from: Offset(self.acknowledged[id.partition] ?? 0)) }
        guard world.run(seconds: 10, until: { isReading }) else { return oracle.violate("D6 a consumer gets no records") }
        guard let former = leader(of: id.partition), let known = reader.client.metadata.leader(of: id),
            let next = former.leader?.inSync.first(where: { $0 != known })
        else { return }
        let replicas = [next] + (1...3).map { NodeId($0) }.filter { $0 != next }
        writer.inside { [writer] in
            let admin = Admin(writer.client, timeout: .seconds(5))
            admin.reassign([(id, replicas)]) { _ in admin.electLeaders(.preferred, [id]) { _ in } }
        }
        guard world.run(seconds: 5, until: { former.follower?.leader == next }) else { return }
        world.addTrace("\(next) leads \(id) instead of \(known)")
        if !world.run(seconds: 2, until: { reader.client.metadata.leader(of: id) == next }) {
            oracle.violate("D6 a consumer stays with \(known), and \(next) leads \(id)")
        }
    }
}
