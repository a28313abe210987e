// The basic scenario: one broker, a producer and a consumer. The broker is repeatedly killed, with or without losing
// unsynced data. After the faults, the producer must finish and the whole log is verified.

import Basics
import Broker
import Bytes
import Environment
import KafkaProtocol
import Records
import ReplicaManagement

/// Sends numbered records one batch at a time, retrying until acknowledged.
final class SimulatedProducer {
    private let simulator: Simulator
    private let peer: Peer
    private let oracle: PartitionOracle
    private let total: Int
    private var next = 0
    private(set) var isDone = false
    /// The broker said that the topic is there.
    private(set) var hasTopic = false

    init(_ simulator: Simulator, internet: VirtualInternet, oracle: PartitionOracle, total: Int) {
        self.simulator = simulator
        self.oracle = oracle
        self.total = total
        peer = Peer("producer \(oracle.topic)", simulator: simulator, internet: internet)
    }

    func start() {
        peer.loop.enter(after: simulator.delay(upTo: 1000)) { self.connect() }
    }

    private func retry() {
        peer.loop.enter(after: 20_000_000 + simulator.delay(upTo: 20_000)) { self.connect() }
    }

    private func connect() {
        guard !peer.isConnected else { return send() }
        peer.connect { isThere in
            guard isThere else { return self.retry() }
            let creation = CreateTopicsRequest {
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = self.oracle.topic
                        $0.numPartitions = 1
                        $0.replicationFactor = 1
                        var configs = self.oracle.policy.settings
                        if self.oracle.usesFsync { configs.append(("durability", "fsync")) }
                        $0.configs = configs.map { pair in
                            CreateTopicsRequest.CreatableTopicConfig {
                                $0.name = pair.0
                                $0.value = pair.1
                            }
                        }
                    }
                ]
            }
            self.peer.call(creation, version: 7) { response in
                let code = response?.topics.first?.errorCode
                self.hasTopic = self.hasTopic || code == ErrorCode.none || code == .topicAlreadyExists
                self.send()
            }
        }
    }

    private func send() {
        guard next < total else {
            isDone = true
            return simulator.addTrace("producer done")
        }
        let values = (0..<min(simulator.number(in: 1...5), total - next)).map { "v\(next + $0)" }
        let records = values.map { value in
            PlainRecord(key: oracle.policy.key(of: value).map { Array($0.utf8) }, value: Array(value.utf8))
        }
        let batch = RecordBatch(
            plain: records, at: .zero, epoch: .none, timestamp: VirtualClock(simulator: simulator).wallClock,
            isControl: false)
        let request = ProduceRequest {
            $0.acks = simulator.chance(50) ? 1 : -1
            $0.timeoutMs = 5000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = self.oracle.topic
                    $0.partitionData = [
                        ProduceRequest.PartitionProduceData { $0.records = .bytes(batch.bytes) }
                    ]
                }
            ]
        }
        let powerCuts = oracle.powerCuts
        peer.call(request, version: 9) { response in
            guard let result = response?.responses.first?.partitionResponses.first else { return self.retry() }
            guard result.errorCode == .none else {
                self.simulator.addTrace("produce refused \(result.errorCode)")
                return self.retry()
            }
            self.simulator.addTrace("acknowledged \(values[0]) x\(values.count) at \(result.baseOffset)")
            let isOverrun = powerCuts != self.oracle.powerCuts && !self.oracle.usesFsync
            for (index, value) in values.enumerated() where !isOverrun {
                self.oracle.acknowledge(value, at: result.baseOffset + Int64(index))
            }
            self.next += values.count
            self.peer.loop.enter(after: self.simulator.delay(upTo: 5000)) { self.send() }
        }
    }
}

/// Reads from an offset on, as far as it gets, and checks every record.
final class SimulatedConsumer {
    private let simulator: Simulator
    private let peer: Peer
    private let oracle: PartitionOracle
    private(set) var offset: Int64 = 0
    private(set) var records: [(offset: Int64, value: String)] = []
    private(set) var startOffset: Int64 = 0
    private(set) var highWatermark: Int64 = -1
    private var rewinds = 0

    init(_ name: String, simulator: Simulator, internet: VirtualInternet, oracle: PartitionOracle) {
        self.simulator = simulator
        self.oracle = oracle
        peer = Peer(name, simulator: simulator, internet: internet)
    }

    func start() { peer.loop.enter(after: simulator.delay(upTo: 1000)) { self.connect() } }

    private func retry() {
        peer.loop.enter(after: 20_000_000 + simulator.delay(upTo: 20_000)) { self.connect() }
    }

    private func connect() {
        guard !peer.isConnected else { return fetch() }
        peer.connect { isThere in
            if isThere { self.fetch() } else { self.retry() }
        }
    }

    private func fetch() {
        let request = FetchRequest {
            $0.maxWaitMs = 100
            $0.minBytes = 1
            $0.maxBytes = Int32(simulator.number(in: 1...5000))
            $0.sessionEpoch = -1
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topic = oracle.topic
                    $0.partitions = [
                        FetchRequest.FetchPartition {
                            $0.fetchOffset = offset
                            $0.partitionMaxBytes = Int32(simulator.number(in: 1...5000))
                        }
                    ]
                }
            ]
        }
        let rewindsAtRequest = rewinds
        peer.call(request, version: 11) { response in
            // Ignore the response to a fetch sent before a rewind.
            guard self.rewinds == rewindsAtRequest else { return self.retry() }
            guard let data = response?.responses.first?.partitions.first else { return self.retry() }
            if data.errorCode == .offsetOutOfRange {
                self.simulator.addTrace("consumer out of range at \(self.offset)")
                return self.seekEarliest()
            }
            guard data.errorCode == .none else { return self.retry() }
            self.handle(data)
            self.peer.loop.enter(after: self.simulator.delay(upTo: 3000)) { self.fetch() }
        }
    }

    /// Restarts at the log start offset.
    private func seekEarliest() {
        rewind()
        let rewindsAtRequest = rewinds
        let request = ListOffsetsRequest {
            $0.replicaId = -1
            $0.topics = [
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = self.oracle.topic
                    $0.partitions = [ListOffsetsRequest.ListOffsetsPartition { $0.timestamp = -2 }]
                }
            ]
        }
        peer.call(request, version: 5) { response in
            let found = response?.topics.first?.partitions.first
            if let found, found.errorCode == .none, self.rewinds == rewindsAtRequest { self.offset = found.offset }
            self.retry()
        }
    }

    /// Discards the records read so far, since a power loss may have truncated the log.
    func rewind() {
        rewinds += 1
        offset = 0
        records = []
    }

    private func handle(_ data: FetchResponse.PartitionData) {
        highWatermark = data.highWatermark
        startOffset = max(startOffset, data.logStartOffset)
        for batch in RecordBatchSequence(data.records.slice ?? .empty) {
            if !batch.hasValidChecksum {
                oracle.recordViolation("a batch with a wrong checksum at \(batch.header.baseOffset)")
            }
            guard let records = try? batch.plainRecords() else {
                oracle.recordViolation("a batch that does not decode at \(batch.header.baseOffset)")
                continue
            }
            for (at, record) in records where at.rawValue >= offset {
                if at.rawValue != offset, oracle.policy != .compact {
                    oracle.recordViolation("skipped from \(offset) to \(at)")
                }
                if at.rawValue >= data.highWatermark { oracle.recordViolation("read \(at) beyond the high watermark") }
                let value = String(decoding: record.value ?? [], as: UTF8.self)
                oracle.recordRead(value, at: at.rawValue)
                self.records.append((at.rawValue, value))
                offset = at.rawValue + 1
            }
            // Skip offsets that compaction removed from the end of the batch.
            offset = max(offset, batch.header.nextOffset.rawValue)
        }
    }
}

/// Runs the scenario with one seed.
package enum ProduceAndFetch {
    /// The result of one run of any scenario.
    package struct SimulationOutcome: Sendable {
        package var violations: [String]
        package var trace: [String]
        package var traceHash: UInt64
        package var events: Int
        package var simulatedSeconds: Double
        /// The documented limit at which the run ended early.
        package var exemption: String?
    }

    package static func run(seed: UInt64) -> SimulationOutcome {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        internet.breakChance = simulator.chance(30) ? 1 : 0
        let machine = Machine(simulator, internet: internet, settings: metadataSettings(simulator))
        let policy: Policy = simulator.chance(40) ? .compact : simulator.chance(30) ? .delete : .keepAll
        let oracle = PartitionOracle(simulator, policy: policy, usesFsync: simulator.chance(40))
        let producer = SimulatedProducer(
            simulator, internet: internet, oracle: oracle, total: simulator.number(in: 20...120))
        let consumer = SimulatedConsumer("consumer", simulator: simulator, internet: internet, oracle: oracle)
        machine.start()
        producer.start()
        consumer.start()
        for _ in 0..<simulator.number(in: 0...4) {
            _ = simulator.run(seconds: 0, until: { false })
            let moment = simulator.now + 200_000_000 + simulator.delay(upTo: 1_000_000)
            _ = simulator.run(seconds: 2, until: { simulator.now >= moment })
            fault(simulator, machine: machine, oracle: oracle, producer: producer, consumer: consumer)
            if machine.failure != nil { break }
        }
        internet.breakChance = 0
        finish(simulator, internet: internet, machine: machine, oracle: oracle, producer: producer)
        return SimulationOutcome(
            violations: oracle.violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    /// Chooses random metadata snapshot intervals and metadata log retention.
    private static func metadataSettings(_ simulator: Simulator) -> [(key: String, value: String)] {
        func pick(_ values: [Int]) -> String { String(values[simulator.number(in: 0...values.count - 1)]) }
        return [
            ("metadata.log.max.record.bytes.between.snapshots", pick([1, 1000, 20 << 20])),
            ("metadata.log.max.snapshot.interval.ms", pick([0, 100, 3_600_000])),
            ("internal.metadata.log.segment.bytes", pick([300, 2000, 1 << 30])),
            ("metadata.max.retention.bytes", pick([1, 5000, 100 << 20])),
            ("metadata.max.retention.ms", pick([1, 604_800_000])),
            ("metadata.max.idle.interval.ms", pick([0, 50])),
        ]
    }

    private static func fault(
        _ simulator: Simulator, machine: Machine, oracle: PartitionOracle, producer: SimulatedProducer,
        consumer: SimulatedConsumer
    ) {
        let hadTopic = producer.hasTopic
        let before = machine.broker?.replicaStatus.first { $0.id.topic == "t" }
        let power = simulator.chance(40)
        if !power, simulator.chance(40), machine.isServing { machine.stop() } else { machine.kill(power: power) }
        if let failure = machine.failure { return oracle.recordViolation("did not stop: \(failure)") }
        _ = simulator.run(seconds: 1, until: { simulator.chance(1) })
        machine.start()
        if let failure = machine.failure { return oracle.recordViolation("did not start: \(failure)") }
        let after = machine.broker?.replicaStatus.first { $0.id.topic == "t" }
        if hadTopic, after == nil { oracle.recordViolation("the topic was created and is gone") }
        guard power else { return }
        oracle.lostPower(
            durableBelow: before?.recoveryPoint.rawValue ?? 0, end: after?.endOffset.rawValue ?? 0)
        consumer.rewind()
    }

    /// No more faults: the producer must finish, and a new consumer must read everything.
    private static func finish(
        _ simulator: Simulator, internet: VirtualInternet, machine: Machine, oracle: PartitionOracle,
        producer: SimulatedProducer
    ) {
        guard simulator.run(seconds: 60, until: { producer.isDone }) else {
            return oracle.recordViolation("the producer does not come to an end")
        }
        let last = SimulatedConsumer("last", simulator: simulator, internet: internet, oracle: oracle)
        last.start()
        // After a restart the high watermark may wait for a sync before it is where it was.
        let newest = oracle.acknowledged.keys.max() ?? -1
        let isWhole = simulator.run(
            seconds: 60,
            until: { last.highWatermark > newest && last.highWatermark >= 0 && last.offset == last.highWatermark })
        guard isWhole else { return oracle.recordViolation("the last consumer does not come to the end") }
        oracle.final(last.records, from: last.startOffset, to: last.offset)
        simulator.addTrace("end at \(last.offset)")
    }
}
