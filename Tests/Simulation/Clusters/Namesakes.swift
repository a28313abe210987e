// A topic that is deleted and made anew under the same name, again and again, in a world of clusters: while retention or
// compaction goes on in it, replicas of it move between folders and brokers, and clients produce to it and read it. An
// acknowledged record of the last topic is there at the end, no topic has a record of another, and what was under way for a
// deleted one changes nothing in the folders of the next.

import AdminClient
import Basics
import Broker
import Bytes
import Client
import ClusterImage
import Environment
import Log
import Records
import Replication
import WireProtocol

/// Deletes and makes the topic.
final class Namesakes: ClusterClientProcess {
    private static func name(_ policy: Policy) -> String { "same-\(policy)" }

    static func isCompacted(_ topic: String) -> Bool { topic == name(.compact) }

    /// Whether the oldest records of a topic go by themselves.
    static func expires(_ topic: String) -> Bool { topic == name(.delete) }

    private let plan: ClusterPlan
    private let nodes: [ClusterNode]
    private let policy: Policy
    private let topic: String
    private let chance: Chance
    private let newest: () -> ClusterImage?
    private var used: Set<Uuid> = []
    private(set) var current: Namesake?
    private var inspectsAt: Int64 = 0
    /// The topic that is there, or is being made, stays.
    var isEnding = false

    init(
        _ world: World, _ internet: VirtualInternet, _ oracle: ClusterOracle, _ plan: ClusterPlan, _ nodes: [ClusterNode],
        newest: @escaping () -> ClusterImage?
    ) {
        (self.plan, self.nodes, self.newest) = (plan, nodes, newest)
        chance = Chance(seed: world.seed ^ 0x7361_6d65)
        policy = [.keepAll, .delete, .compact][chance.number(in: 0...2)]
        topic = Namesakes.name(policy)
        super.init("o2", world, internet, oracle, plan.bootstrap)
    }

    /// The topic that stays, once it is there.
    var last: Namesake? { isEnding ? current.flatMap { $0.isDeleted ? nil : $0 } : nil }

    func start() { inside { self.create() } }

    private func after(milliseconds: ClosedRange<Int>, _ action: @escaping () -> Void) {
        inside(after: Int64(chance.number(in: milliseconds)) * 1_000_000, action)
    }

    // MARK: Creation and deletion

    /// Asks until the cluster has a topic of the name that was not there before. A request without a response may make it late.
    private func create() {
        if let made = newest()?.topic(named: topic), !used.contains(made.id) { return use(made) }
        var wanted = plan.topic(topic, partitions: chance.number(in: 1...2))
        let settings = policy.settings.map { (name: $0.0, value: Optional($0.1)) }
        wanted.configs.removeAll { config in settings.contains { $0.name == config.name } }
        wanted.configs += settings
        Admin(client, timeout: .seconds(5)).createTopics([wanted]) { _ in
            self.after(milliseconds: 20...60) { self.create() }
        }
    }

    private func use(_ made: TopicImage) {
        used.insert(made.id)
        world.addTrace("\(topic) is topic \(used.count), \(made.id)")
        let namesake = Namesake(made, number: used.count, policy, plan, client, oracle, chance, newest: newest)
        current = namesake
        namesake.start()
        after(milliseconds: 500...7000) { self.disturb(namesake) }
    }

    /// Has replicas move, and deletes the topic meanwhile.
    private func disturb(_ namesake: Namesake) {
        for partition in namesake.partitions where !isEnding {
            switch chance.number(in: 0...3) {
            case 0: reassign(partition)
            case 1, 2: relocate(partition)
            default: break
            }
        }
        after(milliseconds: 0...(chance.chance(50) ? 30 : 1000)) {
            guard !self.isEnding else { return }
            namesake.isDeleted = true
            self.delete(namesake)
        }
    }

    /// By its id, so that a late request does not befall the next one.
    private func delete(_ namesake: Namesake) {
        let request = DeleteTopicsRequest {
            $0.topics = [DeleteTopicsRequest.DeleteTopicState { ($0.name, $0.topicId) = (nil, namesake.id) }]
            $0.timeoutMs = 5000
        }
        client.request(request, to: .controller, deadline: client.loop.now + .seconds(5)) { [self] result in
            let code = (try? result.get())?.responses.first?.errorCode
            world.addTrace("delete \(topic) \(namesake.number): \(code.map { "\($0)" } ?? "no response")")
            guard code == ErrorCode.none || code == .unknownTopicId else {
                return after(milliseconds: 100...300) { self.delete(namesake) }
            }
            // Its clients learn late of the deletion.
            after(milliseconds: 0...2000) { (namesake.producerStops, namesake.readerStops) = (true, true) }
            create()
        }
    }

    // MARK: Moves

    private func reassign(_ partition: TopicPartition) {
        var brokers = nodes.filter(\.plan.isBroker).map { NodeId($0.plan.id) }
        let replicas = (0..<plan.replicationFactor).map { _ in brokers.remove(at: chance.number(in: 0...brokers.count - 1)) }
        world.addTrace("move \(partition) to \(replicas)")
        Admin(client, timeout: .seconds(5)).reassign([(partition, replicas)]) { _ in }
    }

    private func relocate(_ partition: TopicPartition) {
        let replicas = newest()?.topic(named: topic)?.partitions[partition.partition]?.replicas ?? []
        for node in nodes where replicas.contains(NodeId(node.plan.id)) && node.plan.folders.count > 1 {
            node.moves = true
            let folder = node.plan.folders[chance.number(in: 0...node.plan.folders.count - 1)]
            world.addTrace("move \(partition) of \(node.plan.name) to \(folder)")
            let request = ClusterOperator.relocation(of: partition, to: folder)
            client.request(request, to: .node(NodeId(node.plan.id)), deadline: client.loop.now + .seconds(5)) { _ in }
        }
    }

    // MARK: Disks

    /// Holds the folders of the topic against its logs, once in a while.
    func inspect() {
        guard let current, !current.isDeleted, inspectsAt <= world.now else { return }
        inspectsAt = world.now + 500_000_000
        for node in nodes where node.isSteady && !node.hasGaps {
            for replica in node.machine.broker?.partitions ?? [] where replica.topicId == current.id {
                inspect(replica.log, node, current)
            }
        }
    }

    private func inspect(_ log: PartitionLog, _ node: ClusterNode, _ current: Namesake) {
        // A full disk has stopped a truncation: the files follow when it is tried again, and until then nothing is written.
        guard !log.needsTruncationRetry else { return }
        let (view, disk) = (log.view, node.machine.disk)
        for (index, segment) in view.segments.enumerated() {
            let path = segment.path(.log)
            let count = disk[path]?.count ?? -1
            if count < view.size(of: index) {
                oracle.violate("\(path) of \(node.plan.name) has \(count) bytes, and its log has \(view.size(of: index)) there")
            }
        }
        for path in disk.files(in: log.directory) where path.hasSuffix(".log") {
            for batch in RecordBatchSequence(ByteSlice(disk[path] ?? [])) {
                for (offset, record) in (try? batch.plainRecords()) ?? [] {
                    current.check(String(decoding: record.value ?? [], as: UTF8.self), "\(node.plan.name) \(path)@\(offset)")
                }
            }
        }
    }
}
