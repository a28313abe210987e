// Simulates delayed delivery and deduplication on three brokers around midnight, so that two days have delay logs.
// Kafka producers and AMQP publishers send while leaders are killed and links are cut. Invariants:
//
// 1. No record appears before its time, also when the clocks jump.
// 2. None appears twice, and none that was acknowledged is lost.
// 3. Records of one producer that are due in the same millisecond keep their order.
// 4. A deduplicated topic contains each acknowledged ID once. A duplicate is acknowledged only after the original is
//    committed.
// 5. A day's delay topic is deleted once all its records are released, and not before.

import Basics
import Broker
import Bytes
import ClusterImage
import Configuration
import KafkaProtocol
import Log
import Partitions
import Records
import ReplicaManagement

package final class DelayScenario {
    private static let hour: Int64 = 3_600_000

    let cluster: QueueCluster
    private var violations: [String] = []
    /// When each record that was sent is due, by its value.
    var dueTimes: [String: Int64] = [:]
    var acknowledged: Set<String> = []
    var isStopped = false

    var simulator: Simulator { cluster.simulator }
    var now: Int64 { VirtualClock(simulator: simulator).wallClock.milliseconds }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { node in
            [
                ("martlet.amqp.listeners", "AMQP://\(node):5672"), ("martlet.amqp.guest.remote", "true"),
                ("share.coordinator.state.topic.num.partitions", "1"), ("martlet.delay.topic.num.partitions", "2"),
                ("martlet.delay.topic.replication.factor", "3"),
            ]
        }
        cluster.simulator.wallClockJump = 24 * DelayScenario.hour - 25_000
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = DelayScenario(seed: seed)
        if scenario.begin() { scenario.run() } else { scenario.recordViolation("the cluster has no topics") }
        return scenario.cluster.outcome(scenario.violations)
    }

    func recordViolation(_ text: String) {
        simulator.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    // MARK: Phases

    private func begin() -> Bool {
        let full = ["martlet.queue": "true", "martlet.queue.max.records": "0", "martlet.queue.overflow": "reject"]
        return cluster.start() && cluster.create("timed", settings: ["message.timestamp.type": "LogAppendTime"])
            && cluster.create("once", settings: ["martlet.dedup.window.ms": "\(DelayScenario.hour)"])
            && cluster.create("full", settings: full)
            && DelayPublisher.declare(self)
    }

    private func run() {
        simulator.pass(seconds: 1)
        let stuck = send("stuck", to: "full", due: now + 1000)
        let far = send("far", to: "timed", due: now + 10 * DelayScenario.hour)
        if !stuck || !far { recordViolation("a delayed record is refused in calm times") }
        let producers = (0..<4).map { DelayProducer(Int64(5_000_000 + $0), to: $0 < 2 ? "timed" : "once", owner: self) }
        for broker in cluster.brokers { DelayPublisher.begin(at: broker, owner: self) }
        for _ in 0..<5 {
            simulator.pass(seconds: 2)
            injectFault()
        }
        isStopped = true
        if !simulator.eventually({ !producers.contains(where: \.isWaiting) }) {
            recordViolation("a batch is never acknowledged")
        }
        if !simulator.eventually({ missing == ["far", "stuck"] }) {
            recordViolation("acknowledged, and lost: \(missing.prefix(5))")
        }
        sendDuplicateWithoutFollowers()
        if violations.isEmpty, simulator.chance(50) { passADay() }
        check()
    }

    private func injectFault() {
        let topics = ["timed", "once", "queue.later"] + delayTopics + delayTopics
        let partitions = cluster.image?.topic(named: topics[simulator.number(in: 0...topics.count - 1)])?.partitions
        let leader = partitions?[Int32(clamping: simulator.number(in: 0...max(0, (partitions?.count ?? 0) - 1)))]?
            .leader.rawValue
        let victim = cluster.brokers.first { $0.name == "n\(leader ?? 2)" } ?? cluster.brokers[0]
        let other = cluster.brokers.filter { $0 !== victim }[simulator.number(in: 0...1)]
        switch simulator.number(in: 0...4) {
        case 0:
            cluster.separate(victim, from: cluster.machines, for: 12_000_000_000)
            simulator.pass(seconds: 13)
        case 1:
            cluster.internet.close(from: victim.name, to: other.name, for: 6_000_000_000)
            simulator.pass(seconds: 6)
        case let fault:
            // Isolate the leader first, so that it dies with unreplicated records.
            if fault == 2 {
                cluster.separate(victim, from: cluster.brokers, for: 1_000_000_000)
                simulator.pass(seconds: 1)
            }
            victim.kill(power: false)
            simulator.pass(seconds: 2)
            victim.start()
        }
        _ = simulator.eventually { victim.hasStarted && cluster.isInSync }
    }

    private func sendDuplicateWithoutFollowers() {
        guard let leader = cluster.leader(of: "once") else { return recordViolation("a topic has no leader") }
        cluster.separate(leader, from: cluster.brokers, for: 3_000_000_000)
        let results = (0..<2).map { _ in send("lonely", to: "once", due: nil, acks: 1) }
        if results != [true, false] {
            recordViolation("without followers, two copies of an id are acknowledged as \(results)")
        }
        simulator.pass(seconds: 4)
    }

    /// Moves all wall clocks forward. Nodes trust the new time only after a restart.
    private func passADay() {
        let yesterday = delayTopics[0]
        simulator.wallClockJump += 20 * DelayScenario.hour
        simulator.pass(seconds: 40)
        if !missing.contains("far") { recordViolation("a jump of the clocks has released a record") }
        for broker in cluster.brokers {
            broker.stop()
            broker.start()
            _ = simulator.eventually { broker.hasStarted && cluster.isInSync }
        }
        if !simulator.eventually({ missing == ["stuck"] }) {
            recordViolation("a record does not appear after a restart")
        }
        simulator.pass(seconds: 70)
        if !delayTopics.contains(yesterday) { recordViolation("\(yesterday) is deleted while a record waits in it") }
        if !cluster.configure("full", key: "martlet.queue.max.records", value: "10") {
            recordViolation("a limit cannot be raised")
        }
        if !simulator.eventually({ missing.isEmpty && !delayTopics.contains(yesterday) }) {
            recordViolation("\(yesterday) stays, or its record")
        }
    }

    // MARK: Requests

    static func request(_ batch: RecordBatch, to topic: String, acks: Int16 = -1) -> ProduceRequest {
        let partition = ProduceRequest.PartitionProduceData { $0.records = .bytes(ByteSlice(batch.bytes.array)) }
        return ProduceRequest {
            ($0.acks, $0.timeoutMs, $0.topicData) = (
                acks, 2000,
                [
                    .init {
                        $0.name = topic
                        $0.partitionData = [partition]
                    }
                ]
            )
        }
    }

    /// The value is the id of the record, too.
    func append(_ value: String, due: Int64?, to builder: inout RecordBatchBuilder) {
        let headers = [("martlet-id", value)] + (due.map { [("martlet-deliver-at", "\($0)")] } ?? [])
        dueTimes[value] = min(dueTimes[value] ?? .max, due ?? 0)
        builder.append(
            timestamp: Timestamp(milliseconds: now), key: nil, value: ByteSlice(value.utf8),
            headers: headers.map { RecordHeader(key: $0, value: ByteSlice($1.utf8)) })
    }

    private func send(_ value: String, to topic: String, due: Int64?, acks: Int16 = -1) -> Bool {
        var builder = RecordBatchBuilder()
        append(value, due: due, to: &builder)
        let request = DelayScenario.request(builder.finishUncompressed(), to: topic, acks: acks)
        let response = cluster.leader(of: topic).flatMap { cluster.sendRequest(request, version: 9, at: $0) }
        guard response?.responses.first?.partitionResponses.first?.errorCode == ErrorCode.none else { return false }
        if acks == -1 { acknowledged.insert(value) }
        return true
    }

    // MARK: Watching

    private var delayTopics: [String] {
        (cluster.image?.topicIds.keys.filter { TopicName.day(ofDelayed: $0) != nil } ?? []).sorted()
    }

    private func records(of topic: String) -> [(value: String, time: Int64)] {
        guard let replica = cluster.leader(of: topic)?.broker?.replicas.view.topic(topic)?.replicas[0] else {
            return []
        }
        var found: [(value: String, time: Int64)] = []
        for batch in (try? replica.log.batches(from: .zero, maxBytes: 16 << 20)) ?? []
        where batch.header.nextOffset <= replica.highWatermark {
            guard var reader = try? RecordReader(batch, maxDecompressedBytes: .max) else { continue }
            while let record = try? reader.next() {
                found.append((record.value?.string ?? "", record.timestamp.milliseconds))
            }
        }
        return found
    }

    private static let topics = ["timed", "once", "full", "queue.later"]

    private var missing: [String] {
        acknowledged.subtracting(DelayScenario.topics.flatMap(records).map(\.value)).sorted()
    }

    private func check() {
        var seen: Set<String> = []
        // By producer and due time: the number of its last record.
        var last: [String: Int] = [:]
        for topic in DelayScenario.topics {
            for (value, time) in records(of: topic) {
                guard let due = dueTimes[value] else { return recordViolation("nobody has sent \(value)") }
                if !seen.insert(value).inserted { recordViolation("\(value) is twice in \(topic)") }
                if time < due { recordViolation("\(value) has appeared \(due - time) ms early") }
                guard topic == "timed", case let parts = value.split(separator: "/"), let number = Int(parts.last ?? "")
                else {
                    continue
                }
                if last.updateValue(number, forKey: "\(parts[0]) \(due)") ?? 0 > number {
                    recordViolation("\(value) was overtaken")
                }
            }
        }
    }
}
