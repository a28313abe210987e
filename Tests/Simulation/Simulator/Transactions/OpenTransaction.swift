// Simulates one version 1 transaction with a record and a group offset, on a broker that may be killed while it is
// open. The producer commits, aborts or goes silent, and has no successor.
//
// - O1: A partition that was not added rejects the transaction's records, since it would never get a marker.
// - O2: A stable offset fetch returns no offset that the transaction may still change (KIP-447).
// - O3: The transaction ends by its timeout. Read-committed consumers then proceed, and the group has the correct
//   offset.
// - O4: A batch whose verification is overtaken by the transaction's marker cannot start another transaction.

import Basics
import Broker
import Bytes
import KafkaProtocol
import Log
import Partitions
import Records

package final class OpenTransaction {
    private enum End: CaseIterable { case commit, abort, silence }

    private static let topic = "t"
    private static let group = "g"
    private static let id = "x"
    private static let offset: Int64 = 7
    private static let timeoutSeconds: Int64 = 5

    private let simulator: Simulator
    private let internet: VirtualInternet
    private let machine: Machine
    private var producer: (id: Int64, epoch: Int16) = (-1, -1)
    private var violations: [String] = []

    private init(seed: UInt64) {
        simulator = Simulator(seed: seed)
        internet = VirtualInternet(simulator)
        machine = Machine(
            simulator, internet: internet,
            settings: [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")])
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = OpenTransaction(seed: seed)
        scenario.run()
        return ReplicaScenario.outcome(scenario.simulator, violations: scenario.violations)
    }

    private func run() {
        guard start(), begin(), produce(to: 0), addOffset() else { return violations.append("no transaction begins") }
        if simulator.chance(50) {
            machine.kill(power: false)
            guard start() else { return violations.append("the broker does not start again") }
        }
        if produce(to: 1) { violations.append("O1 a partition that was not added takes a record of the transaction") }
        let early = stableOffset()
        let unwrittenLog = machine.broker?.partitions.first { $0.id == TopicPartition(OpenTransaction.topic, 2) }?.log
        guard let unwrittenLog,
            case .needsCoordinator(let permit) = unwrittenLog.admitTransaction(
                of: producer.id, epoch: producer.epoch, sequence: 0, isTransactionV2: false)
        else { return violations.append("O4 a transaction's first batch needs no verification") }
        let end = End.allCases[simulator.number(in: 0...End.allCases.count - 1)]
        simulator.addTrace("\(end) of the transaction")
        if end != .silence, !finish(isCommitted: end == .commit) {
            return violations.append("the producer cannot \(end)")
        }
        let expected = end == .commit ? OpenTransaction.offset : -1
        if let early, early != expected {
            violations.append("O2 the stable offset was \(early), and becomes \(expected)")
        }
        guard simulator.run(seconds: end == .silence ? OpenTransaction.timeoutSeconds + 1 : 1, until: { self.isStable })
        else {
            return violations.append("O3 the transaction stays open after its \(end)")
        }
        if !eventually({ stableOffset() == expected }) {
            violations.append("O3 the group is not at \(expected) after the \(end)")
        }
        if !eventually({ unwrittenLog.appendDecision(on: firstBatch(), from: .producer(permit: permit)) != .append }) {
            violations.append("O4 a late batch is accepted after the \(end)")
        }
    }

    private func start() -> Bool {
        machine.start()
        return simulator.run(seconds: 30) { self.machine.hasStarted }
    }

    /// Whether readers of committed records may read all logs to their ends.
    private var isStable: Bool {
        machine.broker?.partitions.allSatisfy { $0.lastStableOffset == $0.log.endOffset } ?? false
    }

    // MARK: Requests

    private func sendRequest<Request: RequestMessage>(_ request: Request, version: Int16) -> Request.Response? {
        Peer("client", simulator: simulator, internet: internet).sendRequest(request, version: version, in: simulator)
    }

    /// Tries `action` for about a second. Returns whether it has succeeded.
    private func eventually(_ action: () -> Bool) -> Bool {
        for _ in 0..<50 {
            if action() { return true }
            var isDue = false
            simulator.after(20_000_000) { isDue = true }
            _ = simulator.run(seconds: 1) { isDue }
        }
        return false
    }

    /// Sends a request again while its error is retriable. Returns whether it has succeeded.
    private func succeeds<Request: RequestMessage>(
        _ request: Request, version: Int16, code: (Request.Response) -> ErrorCode?
    )
        -> Bool
    {
        var last: ErrorCode?
        _ = eventually {
            last = sendRequest(request, version: version).flatMap(code)
            return last.map { !$0.isRetriable } ?? false
        }
        simulator.addTrace("\(Request.apiKey): \(last.map { "\($0)" } ?? "no response")")
        return last == ErrorCode.none
    }

    /// Creates the topics, and begins a transaction in partitions 0 and 2.
    private func begin() -> Bool {
        let topic = CreateTopicsRequest.CreatableTopic {
            $0.name = OpenTransaction.topic
            $0.numPartitions = 3
            $0.replicationFactor = 1
        }
        guard succeeds(CreateTopicsRequest { $0.topics = [topic] }, version: 7, code: { $0.topics.first?.errorCode })
        else {
            return false
        }
        for (key, type) in [(OpenTransaction.group, Int8(0)), (OpenTransaction.id, 1)] {
            guard
                succeeds(
                    FindCoordinatorRequest {
                        $0.key = key
                        $0.keyType = type
                    }, version: 3, code: { $0.errorCode })
            else {
                return false
            }
        }
        let identify = InitProducerIdRequest {
            $0.transactionalId = OpenTransaction.id
            $0.transactionTimeoutMs = Int32(OpenTransaction.timeoutSeconds * 1000)
        }
        let isKnown = succeeds(identify, version: 4) { response in
            producer = (response.producerId, response.producerEpoch)
            return response.errorCode
        }
        let add = AddPartitionsToTxnRequest {
            $0.v3AndBelowTransactionalId = OpenTransaction.id
            ($0.v3AndBelowProducerId, $0.v3AndBelowProducerEpoch) = producer
            $0.v3AndBelowTopics = [
                AddPartitionsToTxnRequest.AddPartitionsToTxnTopic {
                    $0.name = topic.name
                    $0.partitions = [0, 2]
                }
            ]
        }
        return isKnown
            && succeeds(add, version: 3) {
                $0.resultsByTopicV3AndBelow.first?.resultsByPartition.first?.partitionErrorCode
            }
    }

    private func firstBatch() -> RecordBatch {
        var builder = RecordBatchBuilder()
        builder.isTransactional = true
        builder.producerId = producer.id
        builder.producerEpoch = producer.epoch
        builder.baseSequence = 0
        builder.append(timestamp: VirtualClock(simulator: simulator).wallClock, key: nil, value: ByteSlice([1]))
        return builder.finishUncompressed()
    }

    private func produce(to partition: Int32) -> Bool {
        let data = ProduceRequest.PartitionProduceData {
            $0.index = partition
            $0.records = .bytes(firstBatch().bytes)
        }
        let request = ProduceRequest {
            $0.transactionalId = OpenTransaction.id
            $0.acks = -1
            $0.timeoutMs = 2000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = OpenTransaction.topic
                    $0.partitionData = [data]
                }
            ]
        }
        return succeeds(request, version: Int16(simulator.number(in: 3...11))) {
            $0.responses.first?.partitionResponses.first?.errorCode
        }
    }

    private func addOffset() -> Bool {
        let add = AddOffsetsToTxnRequest {
            $0.transactionalId = OpenTransaction.id
            $0.groupId = OpenTransaction.group
            ($0.producerId, $0.producerEpoch) = producer
        }
        let offset = TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition {
            $0.committedOffset = OpenTransaction.offset
        }
        let commit = TxnOffsetCommitRequest {
            $0.transactionalId = OpenTransaction.id
            $0.groupId = OpenTransaction.group
            ($0.producerId, $0.producerEpoch) = producer
            $0.topics = [
                TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic {
                    $0.name = OpenTransaction.topic
                    $0.partitions = [offset]
                }
            ]
        }
        return succeeds(add, version: 3) { $0.errorCode }
            && succeeds(commit, version: 3) { $0.topics.first?.partitions.first?.errorCode }
    }

    private func finish(isCommitted: Bool) -> Bool {
        let request = EndTxnRequest {
            $0.transactionalId = OpenTransaction.id
            $0.committed = isCommitted
            ($0.producerId, $0.producerEpoch) = producer
        }
        return succeeds(request, version: 3) { $0.errorCode }
    }

    /// Where a new member of the group would begin; -1 if the group has no offset, nil if the member must ask again.
    private func stableOffset() -> Int64? {
        let request = OffsetFetchRequest {
            $0.groupId = OpenTransaction.group
            $0.requireStable = true
            $0.topics = [
                OffsetFetchRequest.OffsetFetchRequestTopic {
                    $0.name = OpenTransaction.topic
                    $0.partitionIndexes = [0]
                }
            ]
        }
        guard let response = sendRequest(request, version: 7), response.errorCode == .none,
            let found = response.topics.first?.partitions.first
        else { return nil }
        return found.errorCode == .none ? found.committedOffset : nil
    }
}
