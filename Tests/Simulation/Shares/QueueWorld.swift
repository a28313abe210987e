// A queue on three whole brokers, with expiry, a limit, dead letters, and one or two groups. It is filled before any worker is there. Then
// workers come, brokers are killed and cut off from each other, and messages go on coming. `QueueOracle` has what must be true.

import Basics
import Broker
import Bytes
import ClusterImage
import Environment
import Log
import Records
import Replicas
import Replication
import WireProtocol

package final class QueueWorld {
    static let lockTime: Int64 = 5_000_000_000
    private static let limit = 12

    let cluster: QueueCluster
    let oracle = QueueOracle()
    private(set) var topicId = Uuid.zero
    private let groups: [String]
    private let rejects: Bool
    /// Of the topic, in milliseconds.
    private let ttl: Int64?
    var world: World { cluster.world }
    private var brokers: [Machine] { cluster.brokers }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { _ in
            [
                ("share.coordinator.state.topic.num.partitions", "2"), ("group.share.min.record.lock.duration.ms", "1000"),
                ("group.share.record.lock.duration.ms", "\(QueueWorld.lockTime / 1_000_000)"),
                ("group.share.delivery.count.limit", "3"),
            ]
        }
        let world = cluster.world
        (groups, rejects, ttl) = (world.chance(50) ? ["q"] : ["q", "audit"], world.chance(50), world.chance(40) ? 4000 : nil)
        oracle.hasSingleActive = world.chance(40)
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = QueueWorld(seed: seed)
        if one.begin() { one.run() } else { one.oracle.violate("the cluster has no queue") }
        return one.cluster.outcome(one.oracle.violations)
    }

    // MARK: The course of a world

    private func run() {
        fill()
        // The second group is slow, so that the first one is done with messages that must stay.
        var workers = hire("q")
        for round in 0..<6 {
            if round == 3, groups.count > 1 { workers += hire("audit") }
            for _ in 0..<world.number(in: 3...10) { _ = publish(ttl: world.chance(50) ? Int64(world.number(in: 1...1500)) : nil) }
            breakSomething()
        }
        cluster.internet.openWays()
        let isDone = { (start: Offset) in start.rawValue > self.oracle.stored.keys.max() ?? 0 }
        if !world.repeated({ self.brokers.allSatisfy { self.start(at: $0).map(isDone) ?? false } }) {
            oracle.violate("done messages stay: the logs begin at \(brokers.map { start(at: $0)?.rawValue ?? -1 })")
        }
        for group in groups {
            let known = letters(of: group).union(oracle.accepted[group] ?? [])
            let lost = oracle.stored.keys.filter { !known.contains($0) }.sorted()
            if !lost.isEmpty { oracle.violate("\(lost) are deleted, and \(group) has neither done them nor their dead letters") }
        }
        for worker in workers { worker.isStopped = true }
    }

    /// Without workers: the limit holds, and what expires or is too much becomes a dead letter.
    private func fill() {
        let began = world.now
        let count = (0..<QueueWorld.limit + 5).count { _ in publish(ttl: nil) }
        if rejects, count > QueueWorld.limit, ttl == nil || world.now - began < 3_000_000_000 {
            oracle.violate("a queue with a limit of \(QueueWorld.limit) has taken \(count) messages")
        }
        let expected = ttl != nil ? count : rejects ? 0 : count - QueueWorld.limit
        if !world.repeated({ self.letters(of: "q").count >= expected }) {
            oracle.violate("without workers \(expected) are not given up")
        }
    }

    private func hire(_ group: String) -> [QueueWorker] {
        brokers.flatMap { broker in (1...2).map { QueueWorker("\(group)\($0)-\(broker.name)", of: group, at: broker, self) } }
    }

    private func breakSomething() {
        let victim = world.chance(60) ? cluster.leader(of: "q") ?? brokers[0] : brokers[world.number(in: 0...2)]
        switch world.number(in: 0...3) {
        case 0: world.pass(seconds: 3)
        case 1:
            cluster.separate(victim, from: cluster.machines, for: 12_000_000_000)
            world.pass(seconds: 15)
        default:
            victim.kill(power: false)
            world.pass(seconds: 3)
            victim.start()
            _ = world.repeated { victim.hasStarted && cluster.isInSync }
        }
    }

    // MARK: Requests

    private func begin() -> Bool {
        guard cluster.start() else { return false }
        let settings = [
            "martlet.queue": "true", "martlet.queue.groups": groups.joined(separator: ","), "martlet.queue.keep.ms": "500",
            "martlet.queue.max.records": "\(QueueWorld.limit)", "martlet.queue.overflow": rejects ? "reject" : "drop-oldest",
            "martlet.record.ttl.ms": "\(ttl ?? -1)",
        ]
        guard cluster.create("q", settings),
            groups.allSatisfy({ cluster.create("dlq.\($0)", ["errors.deadletterqueue.group.enable": "true"]) && configure($0) })
        else { return false }
        topicId = cluster.image?.topicIds["q"] ?? .zero
        world.pass(seconds: 1)
        return true
    }

    private func configure(_ group: String) -> Bool {
        var resource = IncrementalAlterConfigsRequest.AlterConfigsResource { ($0.resourceType, $0.resourceName) = (32, group) }
        for (key, value) in [
            ("errors.deadletterqueue.topic.name", "dlq.\(group)"), ("errors.deadletterqueue.copy.record.enable", "true"),
            ("martlet.share.single.active", "\(oracle.hasSingleActive)"),
        ] {
            resource.configs.append(IncrementalAlterConfigsRequest.AlterableConfig { ($0.name, $0.value) = (key, value) })
        }
        let request = IncrementalAlterConfigsRequest { $0.resources = [resource] }
        return cluster.ask(request, version: 1, at: brokers[0])?.responses.first?.errorCode == ErrorCode.none
    }

    /// Returns whether the message is stored.
    private func publish(ttl own: Int64?) -> Bool {
        var builder = RecordBatchBuilder()
        let headers = own.map { [RecordHeader(key: "martlet-ttl", value: ByteSlice(Array("\($0)".utf8)))] } ?? []
        builder.append(timestamp: VirtualClock(world: world).wallClock, key: nil, value: ByteSlice([1]), headers: headers)
        guard let leader = cluster.leader(of: "q"), let bytes = try? builder.finish() else { return false }
        let request = ProduceRequest {
            ($0.acks, $0.timeoutMs) = (-1, 2000)
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    ($0.name, $0.partitionData) = ("q", [ProduceRequest.PartitionProduceData { $0.records = .bytes(bytes) }])
                }
            ]
        }
        guard let result = cluster.ask(request, version: 9, at: leader)?.responses.first?.partitionResponses.first,
            !result.errorCode.isError
        else { return false }
        oracle.store(result.baseOffset, expiredAt: [own, ttl].compactMap(\.self).min().map { world.now + $0 * 1_000_000 } ?? .max)
        return true
    }

    /// The offsets of the messages whose dead letters have their content.
    private func letters(of group: String) -> Set<Int64> {
        guard let log = cluster.leader(of: "dlq.\(group)")?.broker?.replicas.view.topic("dlq.\(group)")?.replicas[0]?.log else {
            return []
        }
        var offsets: Set<Int64> = []
        for batch in (try? log.batches(from: .zero, countMax: 1 << 20)) ?? [] {
            guard var reader = try? RecordReader(batch, expansionLimit: .max) else { continue }
            while let record = try? reader.next() {
                let offset = record.headers.first { $0.key == "__dlq.errors.offset" }?.value.flatMap { Int64($0.string) }
                if let offset, record.value != nil { offsets.insert(offset) }
            }
        }
        return offsets
    }

    private func start(at machine: Machine) -> Offset? { machine.broker?.replicas.view.topic("q")?.replicas[0]?.log.startOffset }
}

extension Peer {
    /// Connects, and lets the world run until the response is there.
    func ask<Request: RequestMessage>(_ request: Request, version: Int16, in world: World) -> Request.Response? {
        var result: (isDone: Bool, response: Request.Response?) = (false, nil)
        loop.enter(after: 0) { self.connect { _ in self.call(request, version: version) { result = (true, $0) } } }
        _ = world.run(seconds: 30) { result.isDone }
        return result.response
    }
}
