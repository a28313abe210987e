// Delayed records and ids on three whole brokers, around midnight, so that two days have waiting logs. Producers of Kafka and publishers of
// AMQP send while leaders are killed and links are cut. What must be true:
//
// 1. No record appears before its time, also when the clocks jump.
// 2. None appears twice, and none that was acknowledged is lost.
// 3. Records of one producer that are due in the same millisecond keep their order.
// 4. A topic with a window has each acknowledged id once. A second copy is acknowledged only when the first one is committed.
// 5. The topic of a day goes when all of it has appeared, and not before.

import Basics
import Broker
import Bytes
import ClusterImage
import Configuration
import Log
import Records
import Replicas
import Replication
import WireProtocol

package final class DelayWorld {
    private static let hour: Int64 = 3_600_000

    let cluster: QueueCluster
    private var violations: [String] = []
    /// When each record that was sent is due, by its value.
    var dues: [String: Int64] = [:]
    var acknowledged: Set<String> = []
    var isStopped = false

    var world: World { cluster.world }
    var now: Int64 { VirtualClock(world: world).wallClock.milliseconds }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { node in
            [
                ("martlet.amqp.listeners", "AMQP://\(node):5672"), ("martlet.amqp.guest.remote", "true"),
                ("share.coordinator.state.topic.num.partitions", "1"), ("martlet.delay.topic.num.partitions", "2"),
                ("martlet.delay.topic.replication.factor", "3"),
            ]
        }
        cluster.world.wallClockJump = 24 * DelayWorld.hour - 25_000
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = DelayWorld(seed: seed)
        if one.begin() { one.run() } else { one.violate("the cluster has no topics") }
        return one.cluster.outcome(one.violations)
    }

    func violate(_ text: String) {
        world.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    // MARK: The course of a world

    private func begin() -> Bool {
        let full = ["martlet.queue": "true", "martlet.queue.max.records": "0", "martlet.queue.overflow": "reject"]
        return cluster.start() && cluster.create("timed", ["message.timestamp.type": "LogAppendTime"])
            && cluster.create("once", ["martlet.dedup.window.ms": "\(DelayWorld.hour)"]) && cluster.create("full", full)
            && DelayPublisher.declare(self)
    }

    private func run() {
        world.pass(seconds: 1)
        let (stuck, far) = (send("stuck", to: "full", due: now + 1000), send("far", to: "timed", due: now + 10 * DelayWorld.hour))
        if !stuck || !far { violate("a delayed record is refused in calm times") }
        let producers = (0..<4).map { DelayProducer(Int64(5_000_000 + $0), to: $0 < 2 ? "timed" : "once", self) }
        for broker in cluster.brokers { DelayPublisher.begin(at: broker, self) }
        for _ in 0..<5 {
            world.pass(seconds: 2)
            breakSomething()
        }
        isStopped = true
        if !world.repeated({ !producers.contains(where: \.isWaiting) }) { violate("a batch is never acknowledged") }
        if !world.repeated({ missing == ["far", "stuck"] }) { violate("acknowledged, and lost: \(missing.prefix(5))") }
        sendCopyWithoutFollowers()
        if violations.isEmpty, world.chance(50) { passADay() }
        check()
    }

    private func breakSomething() {
        let topics = ["timed", "once", "queue.later"] + waitingTopics + waitingTopics
        let partitions = cluster.image?.topic(named: topics[world.number(in: 0...topics.count - 1)])?.partitions
        let leader = partitions?[Int32(clamping: world.number(in: 0...max(0, (partitions?.count ?? 0) - 1)))]?.leader.rawValue
        let victim = cluster.brokers.first { $0.name == "n\(leader ?? 2)" } ?? cluster.brokers[0]
        let other = cluster.brokers.filter { $0 !== victim }[world.number(in: 0...1)]
        switch world.number(in: 0...4) {
        case 0:
            cluster.separate(victim, from: cluster.machines, for: 12_000_000_000)
            world.pass(seconds: 13)
        case 1:
            cluster.internet.close(from: victim.name, to: other.name, for: 6_000_000_000)
            world.pass(seconds: 6)
        case let fault:
            // It dies with what no follower has got.
            if fault == 2 {
                cluster.separate(victim, from: cluster.brokers, for: 1_000_000_000)
                world.pass(seconds: 1)
            }
            victim.kill(power: false)
            world.pass(seconds: 2)
            victim.start()
        }
        _ = world.repeated { victim.hasStarted && cluster.isInSync }
    }

    private func sendCopyWithoutFollowers() {
        guard let leader = cluster.leader(of: "once") else { return violate("a topic has no leader") }
        cluster.separate(leader, from: cluster.brokers, for: 3_000_000_000)
        let results = (0..<2).map { _ in send("lonely", to: "once", due: nil, acks: 1) }
        if results != [true, false] { violate("without followers, two copies of an id are acknowledged as \(results)") }
        world.pass(seconds: 4)
    }

    /// All clocks jump. The nodes believe them after a restart.
    private func passADay() {
        let yesterday = waitingTopics[0]
        world.wallClockJump += 20 * DelayWorld.hour
        world.pass(seconds: 40)
        if !missing.contains("far") { violate("a jump of the clocks has released a record") }
        for broker in cluster.brokers {
            broker.stop()
            broker.start()
            _ = world.repeated { broker.hasStarted && cluster.isInSync }
        }
        if !world.repeated({ missing == ["stuck"] }) { violate("a record does not appear after a restart") }
        world.pass(seconds: 70)
        if !waitingTopics.contains(yesterday) { violate("\(yesterday) is deleted while a record waits in it") }
        if !cluster.configure("full", "martlet.queue.max.records", "10") { violate("a limit cannot be raised") }
        if !world.repeated({ missing.isEmpty && !waitingTopics.contains(yesterday) }) {
            violate("\(yesterday) stays, or its record")
        }
    }

    // MARK: Requests

    static func request(_ batch: RecordBatch, to topic: String, acks: Int16 = -1) -> ProduceRequest {
        let partition = ProduceRequest.PartitionProduceData { $0.records = .bytes(ByteSlice(batch.bytes.array)) }
        return ProduceRequest {
            ($0.acks, $0.timeoutMs, $0.topicData) = (acks, 2000, [.init { ($0.name, $0.partitionData) = (topic, [partition]) }])
        }
    }

    /// The value is the id of the record, too.
    func append(_ value: String, due: Int64?, to builder: inout RecordBatchBuilder) {
        let headers = [("martlet-id", value)] + (due.map { [("martlet-deliver-at", "\($0)")] } ?? [])
        dues[value] = min(dues[value] ?? .max, due ?? 0)
        builder.append(
            timestamp: Timestamp(milliseconds: now), key: nil, value: ByteSlice(value.utf8),
            headers: headers.map { RecordHeader(key: $0, value: ByteSlice($1.utf8)) })
    }

    private func send(_ value: String, to topic: String, due: Int64?, acks: Int16 = -1) -> Bool {
        var builder = RecordBatchBuilder()
        append(value, due: due, to: &builder)
        let request = DelayWorld.request(builder.finishPlain(), to: topic, acks: acks)
        let response = cluster.leader(of: topic).flatMap { cluster.ask(request, version: 9, at: $0) }
        guard response?.responses.first?.partitionResponses.first?.errorCode == ErrorCode.none else { return false }
        if acks == -1 { acknowledged.insert(value) }
        return true
    }

    // MARK: Watching

    private var waitingTopics: [String] {
        (cluster.image?.topicIds.keys.filter { TopicName.day(ofDelayed: $0) != nil } ?? []).sorted()
    }

    private func records(of topic: String) -> [(value: String, time: Int64)] {
        guard let replica = cluster.leader(of: topic)?.broker?.replicas.view.topic(topic)?.replicas[0] else { return [] }
        var found: [(value: String, time: Int64)] = []
        for batch in (try? replica.log.batches(from: .zero, countMax: 16 << 20)) ?? []
        where batch.header.nextOffset <= replica.highWatermark {
            guard var reader = try? RecordReader(batch, expansionLimit: .max) else { continue }
            while let record = try? reader.next() { found.append((record.value?.string ?? "", record.timestamp.milliseconds)) }
        }
        return found
    }

    private static let topics = ["timed", "once", "full", "queue.later"]

    private var missing: [String] { acknowledged.subtracting(DelayWorld.topics.flatMap(records).map(\.value)).sorted() }

    private func check() {
        var seen: Set<String> = []
        // By producer and due time: the number of its last record.
        var last: [String: Int] = [:]
        for topic in DelayWorld.topics {
            for (value, time) in records(of: topic) {
                guard let due = dues[value] else { return violate("nobody has sent \(value)") }
                if !seen.insert(value).inserted { violate("\(value) is twice in \(topic)") }
                if time < due { violate("\(value) has appeared \(due - time) ms early") }
                guard topic == "timed", case let parts = value.split(separator: "/"), let number = Int(parts.last ?? "") else {
                    continue
                }
                if last.updateValue(number, forKey: "\(parts[0]) \(due)") ?? 0 > number { violate("\(value) was overtaken") }
            }
        }
    }
}
