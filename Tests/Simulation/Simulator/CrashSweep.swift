// Crashes a fixed workload at each of its disk operations in turn, by a kill or a power loss. The workload covers
// formatting, startup, appends, segment rolls, compaction, retention, DeleteRecords, topic deletion, checkpoints,
// metadata snapshots and a graceful restart. After the crash the node must start, keep all guaranteed data, restore
// nothing deleted, and finish the workload.

import Basics
import Broker
import KafkaProtocol
import ReplicaManagement
import Synchronization

/// Each seed selects one crash point.
package enum CrashSweep {
    /// More than twice the disk operations of a workload.
    package static let seedsPerWorkload: UInt64 = 10_000

    /// Runs the crash for `seed`. Each operation takes two seeds, a kill and a power loss.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let history = (seed &- 1) / seedsPerWorkload + 1
        let index = Int((seed &- 1) % seedsPerWorkload) % (2 * operations(of: history))
        return CrashRun(seed: history, cut: index / 2 + 1, power: index % 2 == 0).run()
    }

    /// The number of disk operations in a workload without a crash.
    package static func operations(of history: UInt64) -> Int {
        if let known = counts.withLock({ $0[history] }) { return known }
        let whole = CrashRun(seed: history, cut: .max, power: false)
        let outcome = whole.run()
        precondition(outcome.violations.isEmpty, "a history without a cut: \(outcome.violations)")
        counts.withLock { $0[history] = whole.operations }
        return whole.operations
    }

    private static let counts = Mutex<[UInt64: Int]>([:])
}

/// One run of the workload.
private final class CrashRun {
    private let simulator: Simulator
    private let internet: VirtualInternet
    private let machine: Machine
    private let power: Bool
    private let users: [(oracle: PartitionOracle, producer: SimulatedProducer)]
    private let admin: Peer
    private var durable: [String: Int64] = [:]
    private var deletedBelow: Int64 = 0
    private var reader: SimulatedConsumer?
    /// Whether the temporary topic's creation and deletion were acknowledged.
    private var temporaryTopic = (wasMade: false, isGone: false)

    var operations: Int { machine.disk.faults.operations }

    init(seed: UInt64, cut: Int, power: Bool) {
        let simulator = Simulator(seed: seed)
        self.simulator = simulator
        self.power = power
        internet = VirtualInternet(simulator)
        machine = Machine(
            simulator, internet: internet,
            settings: [
                ("replica.high.watermark.checkpoint.interval.ms", "100"),
                ("metadata.log.max.record.bytes.between.snapshots", "600"),
                ("internal.metadata.log.segment.bytes", "500"), ("metadata.max.retention.bytes", "1500"),
            ])
        let policies: [(String, Policy, Bool)] = [("c", .compact, true), ("d", .delete, false), ("k", .keepAll, true)]
        users = policies.map { [internet] topic, policy, usesFsync in
            let oracle = PartitionOracle(simulator, policy: policy, usesFsync: usesFsync, topic: topic)
            return (oracle, SimulatedProducer(simulator, internet: internet, oracle: oracle, total: 40))
        }
        admin = Peer("admin", simulator: simulator, internet: internet)
        if cut < .max { machine.disk.faults.crash(at: cut) { [weak self] in self?.crash() } }
    }

    private func crash() {
        noteDurable()
        simulator.addTrace("CUT at operation \(operations)")
        machine.kill(power: power)
    }

    private func noteDurable() {
        for status in machine.broker?.replicaStatus ?? [] {
            durable[status.id.topic] = max(durable[status.id.topic] ?? 0, status.recoveryPoint.rawValue)
        }
    }

    private func recordViolation(_ text: String) { users[0].oracle.recordViolation(text) }

    // MARK: Workload

    func run() -> ProduceAndFetch.SimulationOutcome {
        start()
        for user in users { user.producer.start() }
        _ = advance(30) { self.users.allSatisfy { $0.producer.hasTopic } }
        make("gone")
        _ = advance(60) { self.users.allSatisfy { $0.producer.isDone } }
        delete(topic: "gone")
        deleteRecords(of: "d")
        // Time for compaction and retention.
        _ = advance(1) { false }
        noteDurable()
        machine.stop()
        start()
        finish()
        return ProduceAndFetch.SimulationOutcome(
            violations: users.flatMap(\.oracle.violations), trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    /// Starts the node, and restarts it if it crashes during startup.
    private func start() {
        if machine.disk.faults.hasCrashed { return recover() }
        machine.start()
        if machine.disk.faults.hasCrashed { return recover() }
        if let failure = machine.failure { recordViolation("did not start: \(failure)") }
    }

    private func recover() {
        machine.disk.faults.clearCrash()
        machine.start()
        if let failure = machine.failure { return recordViolation("did not start after the cut: \(failure)") }
        let status = machine.broker?.replicaStatus ?? []
        for (oracle, producer) in users {
            let after = status.first { $0.id.topic == oracle.topic }
            if producer.hasTopic, after == nil { oracle.recordViolation("the topic was created and is gone") }
            guard power else { continue }
            oracle.lostPower(durableBelow: durable[oracle.topic] ?? 0, end: after?.endOffset.rawValue ?? 0)
        }
        if power { reader?.rewind() }
        let isThere = status.contains { $0.id.topic == "gone" }
        if temporaryTopic.isGone, isThere { recordViolation("a deleted topic is back") }
        if temporaryTopic.wasMade, !temporaryTopic.isGone, !isThere, !isDeleting {
            recordViolation("a topic was made and is gone")
        }
    }

    /// Runs the simulation, restarting the node if it crashes.
    private func advance(_ seconds: Int64, until isDone: () -> Bool) -> Bool {
        let isEnded = simulator.run(seconds: seconds, until: { isDone() || machine.disk.faults.hasCrashed })
        guard machine.disk.faults.hasCrashed else { return isEnded }
        recover()
        return machine.failure == nil && advance(seconds, until: isDone)
    }

    // MARK: Administration

    private var isDeleting = false

    /// Retries a request until `isGood` accepts the response.
    private func sendRequest<Request: RequestMessage>(
        _ what: String, request: Request, version: Int16, isGood: @escaping (Request.Response) -> Bool
    ) {
        var isDone = false
        func again() { admin.loop.enter(after: 20_000_000) { attempt() } }
        func attempt() {
            guard admin.isConnected else {
                return admin.connect { isThere in if isThere { attempt() } else { again() } }
            }
            admin.call(request, version: version) { response in
                if let response, isGood(response) { isDone = true } else { again() }
            }
        }
        admin.loop.enter(after: 0) { attempt() }
        if !advance(60, until: { isDone }) { recordViolation("\(what) does not come to an end") }
    }

    private func make(_ topic: String) {
        let request = CreateTopicsRequest {
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = topic
                    $0.numPartitions = 1
                    $0.replicationFactor = 1
                }
            ]
        }
        sendRequest("the creation", request: request, version: 7) { response in
            let code = response.topics[0].errorCode
            self.temporaryTopic.wasMade = code == ErrorCode.none || code == .topicAlreadyExists
            return self.temporaryTopic.wasMade
        }
    }

    private func delete(topic: String) {
        isDeleting = true
        let request = DeleteTopicsRequest { $0.topicNames = [topic] }
        sendRequest("the deletion", request: request, version: 4) { response in
            let code = response.responses[0].errorCode
            self.temporaryTopic.isGone = code == ErrorCode.none || code == .unknownTopicOrPartition
            return self.temporaryTopic.isGone
        }
    }

    private func deleteRecords(of topic: String) {
        let request = DeleteRecordsRequest {
            $0.timeoutMs = 1000
            $0.topics = [
                DeleteRecordsRequest.DeleteRecordsTopic {
                    $0.name = topic
                    $0.partitions = [DeleteRecordsRequest.DeleteRecordsPartition { $0.offset = -1 }]
                }
            ]
        }
        sendRequest("the deletion of records", request: request, version: 1) { response in
            let result = response.topics[0].partitions[0]
            guard result.errorCode == .none else { return false }
            self.deletedBelow = result.lowWatermark
            return true
        }
    }

    private func finish() {
        for (oracle, producer) in users where machine.failure == nil {
            guard advance(60, until: { producer.isDone }) else {
                return oracle.recordViolation("the producer does not come to an end")
            }
            let last = SimulatedConsumer(
                "last \(oracle.topic)", simulator: simulator, internet: internet, oracle: oracle)
            reader = last
            last.start()
            let isWhole = advance(60) { last.highWatermark >= 0 && last.offset >= last.highWatermark }
            guard isWhole else { return oracle.recordViolation("the last consumer does not come to the end") }
            let status = machine.broker?.replicaStatus.first { $0.id.topic == oracle.topic }
            let start = max(last.startOffset, status?.startOffset.rawValue ?? 0)
            oracle.final(last.records, from: start, to: last.offset)
            if oracle.policy == .delete, start < deletedBelow { oracle.recordViolation("deleted records are back") }
        }
    }
}
