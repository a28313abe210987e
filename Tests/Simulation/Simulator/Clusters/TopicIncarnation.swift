// One incarnation of a repeatedly recreated topic, with its own producer and consumer. They address it by topic ID
// (KIP-516), so every acknowledgement and record belongs to this incarnation. Each value starts with the incarnation
// number.

import Basics
import Bytes
import ClientCore
import ClusterImage
import Environment
import KafkaProtocol
import Records

/// A topic and what is known of its records.
final class TopicIncarnation {
    /// What is known of one partition.
    private final class PartitionModel {
        let oracle: PartitionOracle
        var leader = NodeId.none
        /// A record was acknowledged since `forgetAcknowledgements`.
        var isAcknowledged = false
        /// What was read since the last `rewind`, and the offsets that the last response to a fetch told of.
        var records: [(offset: Int64, value: String)] = []
        var position: Int64 = 0
        var start: Int64 = 0
        var highWatermark: Int64?

        init(_ oracle: PartitionOracle) { self.oracle = oracle }
    }

    let name: String
    let id: Uuid
    let number: Int
    private let policy: Policy
    private let client: ClusterClient
    private let simulator: Simulator
    private let oracle: ClusterOracle
    private let chance: RandomStream
    private let newest: () -> ClusterImage?
    private let known: [PartitionModel]
    private var next = 0
    private var inFlight = 0
    private var rewinds = 0
    /// Deletion was requested, so the topic's records are no longer guaranteed.
    var isDeleted = false
    var producerStops = false
    var readerStops = false

    init(
        _ topic: TopicImage, number: Int, policy: Policy, plan: ClusterPlan, client: ClusterClient,
        oracle: ClusterOracle, chance: RandomStream, newest: @escaping () -> ClusterImage?
    ) {
        name = topic.name
        id = topic.id
        self.number = number
        self.policy = policy
        self.client = client
        simulator = oracle.simulator
        self.oracle = oracle
        self.chance = chance
        self.newest = newest
        known = topic.sortedPartitions.map { index, _ in
            let truth = PartitionOracle(
                oracle.simulator, policy: policy, usesFsync: plan.usesFsync,
                topic: "\(topic.name)-\(index), topic \(number)")
            truth.report = oracle.recordViolation
            return PartitionModel(truth)
        }
    }

    var partitions: [TopicPartition] { known.indices.map { TopicPartition(name, Int32($0)) } }

    func start() {
        produce()
        for index in known.indices { fetch(index) }
    }

    private func after(milliseconds: ClosedRange<Int>, action: @escaping () -> Void) {
        let delay = Int64(chance.number(in: milliseconds)) * 1_000_000
        (client.loop as? VirtualLoop)?.enter(after: delay, action: action)
    }

    /// The partition's current or last known leader.
    private func leader(of index: Int) -> NodeId? {
        let leader = newest()?.topics[id]?.partitions[Int32(index)]?.leader ?? .none
        if leader != .none { known[index].leader = leader }
        return known[index].leader == .none ? nil : known[index].leader
    }

    // MARK: Producer

    private func produce() {
        guard !producerStops else { return }
        let index = chance.number(in: 0...known.count - 1)
        if inFlight < 10, let leader = leader(of: index) { produce(to: index, leader: leader) }
        after(milliseconds: 50...250) { self.produce() }
    }

    private func produce(to index: Int, leader: NodeId) {
        let values = (0..<chance.number(in: 1...4)).map { "\(number)/\(next + $0)" }
        next += values.count
        inFlight += 1
        client.request(request(values, index: index), to: .node(leader), deadline: client.loop.now + .seconds(4)) {
            [self] result in
            inFlight -= 1
            guard !isDeleted, case .success(let response) = result, let topic = response.responses.first,
                topic.topicId == id,
                let partition = topic.partitionResponses.first, partition.errorCode == .none, partition.baseOffset >= 0
            else { return }
            simulator.addTrace("acknowledged \(values[0]) x\(values.count) \(name)-\(index)@\(partition.baseOffset)")
            known[index].isAcknowledged = true
            for (place, value) in values.enumerated() {
                known[index].oracle.acknowledge(value, at: partition.baseOffset + Int64(place))
            }
        }
    }

    private func request(_ values: [String], index: Int) -> ProduceRequest {
        let records = values.map { value in
            PlainRecord(key: policy.key(of: value).map { Array($0.utf8) }, value: Array(value.utf8))
        }
        let batch = RecordBatch(
            plain: records, at: .zero, epoch: .none, timestamp: VirtualClock(simulator: simulator).wallClock,
            isControl: false)
        return ProduceRequest {
            $0.acks = -1
            $0.timeoutMs = 3000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = name
                    $0.topicId = id
                    $0.partitionData = [
                        ProduceRequest.PartitionProduceData {
                            $0.index = Int32(index)
                            $0.records = .bytes(batch.bytes)
                        }
                    ]
                }
            ]
        }
    }

    /// Whether the producer has ended, with all its responses.
    var isProduced: Bool { producerStops && inFlight == 0 }

    func forgetAcknowledgements() { for entry in known { entry.isAcknowledged = false } }

    /// Partitions with an acknowledged record since `forgetAcknowledgements`.
    var acknowledged: Set<TopicPartition> { Set(zip(partitions, known).filter(\.1.isAcknowledged).map(\.0)) }

    // MARK: Reader

    private func fetch(_ index: Int) {
        guard !readerStops else { return }
        guard let leader = leader(of: index) else { return after(milliseconds: 100...300) { self.fetch(index) } }
        let rewindsAtRequest = rewinds
        client.request(request(index), to: .node(leader), deadline: client.loop.now + .seconds(4)) { [self] result in
            if case .success(let response) = result, rewindsAtRequest == rewinds, let topic = response.responses.first,
                topic.topicId == id, let partition = topic.partitions.first
            {
                if partition.errorCode == .offsetOutOfRange { return findStart(index, leader: leader) }
                read(partition, index: index)
            }
            after(milliseconds: 50...400) { self.fetch(index) }
        }
    }

    /// Retention has removed what the reader wanted next: it goes on with the first record that is left.
    private func findStart(_ index: Int, leader: NodeId) {
        let rewindsAtRequest = rewinds
        let request = ListOffsetsRequest {
            $0.topics = [
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = name
                    $0.partitions = [
                        ListOffsetsRequest.ListOffsetsPartition {
                            $0.partitionIndex = Int32(index)
                            $0.timestamp = -2
                        }
                    ]
                }
            ]
        }
        client.request(request, to: .node(leader), deadline: client.loop.now + .seconds(4)) { [self] result in
            if case .success(let response) = result, rewindsAtRequest == rewinds,
                let found = response.topics.first?.partitions.first, found.errorCode == .none
            {
                known[index].position = max(known[index].position, found.offset)
            }
            after(milliseconds: 50...400) { self.fetch(index) }
        }
    }

    private func request(_ index: Int) -> FetchRequest {
        FetchRequest {
            $0.maxWaitMs = 300
            $0.minBytes = 1
            $0.maxBytes = 8000
            $0.sessionEpoch = -1
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topic = name
                    $0.topicId = id
                    $0.partitions = [
                        FetchRequest.FetchPartition {
                            $0.partition = Int32(index)
                            $0.fetchOffset = known[index].position
                            $0.partitionMaxBytes = 8000
                        }
                    ]
                }
            ]
        }
    }

    private func read(_ data: FetchResponse.PartitionData, index: Int) {
        let known = known[index]
        guard data.errorCode == .none else { return }
        known.start = data.logStartOffset
        known.highWatermark = data.highWatermark
        for batch in RecordBatchSequence(data.records.slice ?? .empty) {
            for (offset, record) in (try? batch.plainRecords()) ?? [] where offset.rawValue >= known.position {
                let value = String(decoding: record.value ?? [], as: UTF8.self)
                check(value, place: "\(name)-\(index)@\(offset)")
                if !isDeleted { known.oracle.recordRead(value, at: offset.rawValue) }
                known.records.append((offset.rawValue, value))
            }
            known.position = max(known.position, batch.header.nextOffset.rawValue)
        }
    }

    /// No record of another topic is in this one.
    func check(_ value: String, place: String) {
        if !value.hasPrefix("\(number)/") {
            oracle.recordViolation("\(place) of topic \(number) is \(value), of another topic of that name")
        }
    }

    // MARK: The end

    /// Reads all partitions from their beginning.
    func rewind() {
        rewinds += 1
        for entry in known {
            entry.records = []
            entry.position = 0
            entry.highWatermark = nil
        }
    }

    /// Whether all was read since `rewind`.
    var isRead: Bool {
        known.allSatisfy { $0.highWatermark.map { [position = $0.position] in position >= $0 } ?? false }
    }

    /// What was read holds all that was acknowledged, but for what compaction and retention remove.
    func final() {
        for entry in known {
            entry.oracle.final(entry.records, from: entry.start, to: entry.position)
            // Retention leaves 1000 bytes, and no record takes more than 100.
            if policy != .delete ? entry.start > 0 : entry.position - entry.start < min(entry.position, 8) {
                entry.oracle.recordViolation("the log begins at \(entry.start) and ends at \(entry.position)")
            }
        }
    }
}
