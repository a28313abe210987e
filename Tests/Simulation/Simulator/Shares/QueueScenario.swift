// Simulates a queue topic on three brokers with expiry, a length limit, dead-lettering and one or two share groups. The
// queue is filled before consumers start; brokers are then killed and partitioned while publishing continues.
// `QueueOracle` checks the invariants.

import Basics
import Broker
import Bytes
import ClusterImage
import Environment
import KafkaProtocol
import Log
import Partitions
import Records
import ReplicaManagement

package final class QueueScenario {
    static let lockTime: Int64 = 5_000_000_000
    private static let limit = 12

    let cluster: QueueCluster
    let oracle = QueueOracle()
    private(set) var topicId = Uuid.zero
    private let groups: [String]
    private let rejects: Bool
    /// The topic's TTL in milliseconds.
    private let ttl: Int64?
    var simulator: Simulator { cluster.simulator }
    private var brokers: [Machine] { cluster.brokers }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { _ in
            [
                ("share.coordinator.state.topic.num.partitions", "2"),
                ("group.share.min.record.lock.duration.ms", "1000"),
                ("group.share.record.lock.duration.ms", "\(QueueScenario.lockTime / 1_000_000)"),
                ("group.share.delivery.count.limit", "3"),
            ]
        }
        let simulator = cluster.simulator
        groups = simulator.chance(50) ? ["q"] : ["q", "audit"]
        rejects = simulator.chance(50)
        ttl = simulator.chance(40) ? 4000 : nil
        oracle.hasSingleActive = simulator.chance(40)
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = QueueScenario(seed: seed)
        if scenario.begin() { scenario.run() } else { scenario.oracle.recordViolation("the cluster has no queue") }
        return scenario.cluster.outcome(scenario.oracle.violations)
    }

    // MARK: Phases

    private func run() {
        fill()
        // The second group is slow, so that the first one is done with messages that must stay.
        var workers = startWorkers("q")
        for round in 0..<6 {
            if round == 3, groups.count > 1 { workers += startWorkers("audit") }
            for _ in 0..<simulator.number(in: 3...10) {
                _ = publish(ttl: simulator.chance(50) ? Int64(simulator.number(in: 1...1500)) : nil)
            }
            injectFault()
        }
        cluster.internet.heal()
        let isDone = { (start: Offset) in start.rawValue > self.oracle.stored.keys.max() ?? 0 }
        if !simulator.eventually({ self.brokers.allSatisfy { self.start(at: $0).map(isDone) ?? false } }) {
            oracle.recordViolation(
                "done messages stay: the logs begin at \(brokers.map { start(at: $0)?.rawValue ?? -1 })")
        }
        for group in groups {
            let known = deadLetters(of: group).union(oracle.accepted[group] ?? [])
            let lost = oracle.stored.keys.filter { !known.contains($0) }.sorted()
            if !lost.isEmpty {
                oracle.recordViolation("\(lost) are deleted, and \(group) has neither done them nor their dead letters")
            }
        }
        for worker in workers { worker.isStopped = true }
    }

    /// Checks that, without consumers, the limit is enforced and expired or excess messages are dead-lettered.
    private func fill() {
        let began = simulator.now
        let count = (0..<QueueScenario.limit + 5).count { _ in publish(ttl: nil) }
        if rejects, count > QueueScenario.limit, ttl == nil || simulator.now - began < 3_000_000_000 {
            oracle.recordViolation("a queue with a limit of \(QueueScenario.limit) has taken \(count) messages")
        }
        let expected = ttl != nil ? count : rejects ? 0 : count - QueueScenario.limit
        if !simulator.eventually({ self.deadLetters(of: "q").count >= expected }) {
            oracle.recordViolation("without workers \(expected) are not given up")
        }
    }

    private func startWorkers(_ group: String) -> [QueueWorker] {
        brokers.flatMap { broker in
            (1...2).map { QueueWorker("\(group)\($0)-\(broker.name)", of: group, at: broker, queue: self) }
        }
    }

    private func injectFault() {
        let victim = simulator.chance(60) ? cluster.leader(of: "q") ?? brokers[0] : brokers[simulator.number(in: 0...2)]
        switch simulator.number(in: 0...3) {
        case 0: simulator.pass(seconds: 3)
        case 1:
            cluster.separate(victim, from: cluster.machines, for: 12_000_000_000)
            simulator.pass(seconds: 15)
        default:
            victim.kill(power: false)
            simulator.pass(seconds: 3)
            victim.start()
            _ = simulator.eventually { victim.hasStarted && cluster.isInSync }
        }
    }

    // MARK: Requests

    private func begin() -> Bool {
        guard cluster.start() else { return false }
        let settings = [
            "martlet.queue": "true", "martlet.queue.groups": groups.joined(separator: ","),
            "martlet.queue.keep.ms": "500", "martlet.queue.max.records": "\(QueueScenario.limit)",
            "martlet.queue.overflow": rejects ? "reject" : "drop-oldest",
            "martlet.record.ttl.ms": "\(ttl ?? -1)",
        ]
        guard cluster.create("q", settings: settings),
            groups.allSatisfy({
                cluster.create("dlq.\($0)", settings: ["errors.deadletterqueue.group.enable": "true"]) && configure($0)
            })
        else { return false }
        topicId = cluster.image?.topicIds["q"] ?? .zero
        simulator.pass(seconds: 1)
        return true
    }

    private func configure(_ group: String) -> Bool {
        var resource = IncrementalAlterConfigsRequest.AlterConfigsResource {
            $0.resourceType = 32
            $0.resourceName = group
        }
        for (key, value) in [
            ("errors.deadletterqueue.topic.name", "dlq.\(group)"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
            ("martlet.share.single.active", "\(oracle.hasSingleActive)"),
        ] {
            resource.configs.append(
                IncrementalAlterConfigsRequest.AlterableConfig {
                    $0.name = key
                    $0.value = value
                })
        }
        let request = IncrementalAlterConfigsRequest { $0.resources = [resource] }
        return cluster.sendRequest(request, version: 1, at: brokers[0])?.responses.first?.errorCode == ErrorCode.none
    }

    /// Returns whether the message is stored.
    private func publish(ttl own: Int64?) -> Bool {
        var builder = RecordBatchBuilder()
        let headers = own.map { [RecordHeader(key: "martlet-ttl", value: ByteSlice(Array("\($0)".utf8)))] } ?? []
        builder.append(
            timestamp: VirtualClock(simulator: simulator).wallClock, key: nil, value: ByteSlice([1]), headers: headers)
        guard let leader = cluster.leader(of: "q"), let bytes = try? builder.finish() else { return false }
        let request = ProduceRequest {
            $0.acks = -1
            $0.timeoutMs = 2000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    ($0.name, $0.partitionData) = (
                        "q", [ProduceRequest.PartitionProduceData { $0.records = .bytes(bytes) }]
                    )
                }
            ]
        }
        guard
            let result = cluster.sendRequest(request, version: 9, at: leader)?.responses.first?.partitionResponses
                .first,
            !result.errorCode.isError
        else { return false }
        oracle.store(
            result.baseOffset,
            expiredAt: [own, ttl].compactMap(\.self).min().map { simulator.now + $0 * 1_000_000 } ?? .max)
        return true
    }

    /// The offsets of the messages whose dead letters have their content.
    private func deadLetters(of group: String) -> Set<Int64> {
        guard
            let log = cluster.leader(of: "dlq.\(group)")?.broker?.replicas.view.topic("dlq.\(group)")?.replicas[0]?.log
        else {
            return []
        }
        var offsets: Set<Int64> = []
        for batch in (try? log.batches(from: .zero, maxBytes: 1 << 20)) ?? [] {
            guard var reader = try? RecordReader(batch, maxDecompressedBytes: .max) else { continue }
            while let record = try? reader.next() {
                let offset = record.headers.first { $0.key == "__dlq.errors.offset" }?.value.flatMap {
                    Int64($0.string)
                }
                if let offset, record.value != nil { offsets.insert(offset) }
            }
        }
        return offsets
    }

    private func start(at machine: Machine) -> Offset? {
        machine.broker?.replicas.view.topic("q")?.replicas[0]?.log.startOffset
    }
}

extension Peer {
    /// Connects, sends a request and runs the simulation until the response arrives.
    func sendRequest<Request: RequestMessage>(_ request: Request, version: Int16, in simulator: Simulator) -> Request
        .Response?
    {
        var result: (isDone: Bool, response: Request.Response?) = (false, nil)
        loop.enter(after: 0) { self.connect { _ in self.call(request, version: version) { result = (true, $0) } } }
        _ = simulator.run(seconds: 30) { result.isDone }
        return result.response
    }
}
