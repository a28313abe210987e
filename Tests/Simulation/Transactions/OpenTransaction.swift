// One broker, and one transaction of the older protocol with a record and an offset of a group. The broker may be killed while it is open.
// Its producer commits it, aborts it, or falls silent; nobody takes over the transactional id.
//
// O1   a partition that was not added to the transaction rejects its records: it would never get a marker
// O2   who asks for stable offsets gets none that the transaction may still change (KIP-447)
// O3   the transaction ends, by its timeout at the latest: readers of committed records go on, and the group has the right offset

import Basics
import Broker
import Bytes
import Log
import Records
import Replication
import WireProtocol

/// One world of this kind.
package final class OpenTransaction {
    private enum End: CaseIterable { case commit, abort, silence }

    private static let topic = "t"
    private static let group = "g"
    private static let id = "x"
    private static let offset: Int64 = 7
    private static let timeoutSeconds: Int64 = 5

    private let world: World
    private let internet: VirtualInternet
    private let machine: Machine
    private var producer: (id: Int64, epoch: Int16) = (-1, -1)
    private var violations: [String] = []

    private init(seed: UInt64) {
        world = World(seed: seed)
        internet = VirtualInternet(world)
        machine = Machine(world, internet, [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")])
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = OpenTransaction(seed: seed)
        one.run()
        return ReplicaWorld.outcome(one.world, one.violations)
    }

    private func run() {
        guard start(), begin(), produce(to: 0), addOffset() else { return violations.append("no transaction begins") }
        if world.chance(50) {
            machine.kill(power: false)
            guard start() else { return violations.append("the broker does not start again") }
        }
        if produce(to: 1) { violations.append("O1 a partition that was not added takes a record of the transaction") }
        let early = stableOffset()
        let end = End.allCases[world.number(in: 0...End.allCases.count - 1)]
        world.addTrace("\(end) of the transaction")
        if end != .silence, !finish(isCommitted: end == .commit) { return violations.append("the producer cannot \(end)") }
        let expected = end == .commit ? OpenTransaction.offset : -1
        if let early, early != expected { violations.append("O2 the stable offset was \(early), and becomes \(expected)") }
        guard world.run(seconds: end == .silence ? OpenTransaction.timeoutSeconds + 1 : 1, until: { self.isStable }) else {
            return violations.append("O3 the transaction stays open after its \(end)")
        }
        if !repeated({ stableOffset() == expected }) { violations.append("O3 the group is not at \(expected) after the \(end)") }
    }

    private func start() -> Bool {
        machine.start()
        return world.run(seconds: 30) { self.machine.hasStarted }
    }

    /// Whether readers of committed records may read all logs to their ends.
    private var isStable: Bool { machine.broker?.partitions.allSatisfy { $0.lastStableOffset == $0.log.endOffset } ?? false }

    // MARK: Requests

    private func ask<Request: RequestMessage>(_ request: Request, version: Int16) -> Request.Response? {
        Peer("client", world, internet).ask(request, version: version, in: world)
    }

    /// Tries `action` for about a second. Returns whether it has succeeded.
    private func repeated(_ action: () -> Bool) -> Bool {
        for _ in 0..<50 {
            if action() { return true }
            var isDue = false
            world.after(20_000_000) { isDue = true }
            _ = world.run(seconds: 1) { isDue }
        }
        return false
    }

    /// Sends a request again while its error is retriable. Returns whether it has succeeded.
    private func succeeds<Request: RequestMessage>(_ request: Request, version: Int16, _ code: (Request.Response) -> ErrorCode?)
        -> Bool
    {
        var last: ErrorCode?
        _ = repeated {
            last = ask(request, version: version).flatMap(code)
            return last.map { !$0.isRetriable } ?? false
        }
        world.addTrace("\(Request.apiKey): \(last.map { "\($0)" } ?? "no response")")
        return last == ErrorCode.none
    }

    /// Creates the topics, and begins a transaction in partition 0.
    private func begin() -> Bool {
        let topic = CreateTopicsRequest.CreatableTopic {
            ($0.name, $0.numPartitions, $0.replicationFactor) = (OpenTransaction.topic, 2, 1)
        }
        guard succeeds(CreateTopicsRequest { $0.topics = [topic] }, version: 7, { $0.topics.first?.errorCode }) else {
            return false
        }
        for (key, type) in [(OpenTransaction.group, Int8(0)), (OpenTransaction.id, 1)] {
            guard succeeds(FindCoordinatorRequest { ($0.key, $0.keyType) = (key, type) }, version: 3, { $0.errorCode }) else {
                return false
            }
        }
        let identify = InitProducerIdRequest {
            ($0.transactionalId, $0.transactionTimeoutMs) = (OpenTransaction.id, Int32(OpenTransaction.timeoutSeconds * 1000))
        }
        let isKnown = succeeds(identify, version: 4) { response in
            producer = (response.producerId, response.producerEpoch)
            return response.errorCode
        }
        let add = AddPartitionsToTxnRequest {
            $0.v3AndBelowTransactionalId = OpenTransaction.id
            ($0.v3AndBelowProducerId, $0.v3AndBelowProducerEpoch) = producer
            $0.v3AndBelowTopics = [
                AddPartitionsToTxnRequest.AddPartitionsToTxnTopic { ($0.name, $0.partitions) = (topic.name, [0]) }
            ]
        }
        return isKnown
            && succeeds(add, version: 3) { $0.resultsByTopicV3AndBelow.first?.resultsByPartition.first?.partitionErrorCode }
    }

    private func produce(to partition: Int32) -> Bool {
        var builder = RecordBatchBuilder()
        builder.isTransactional = true
        (builder.producerId, builder.producerEpoch, builder.baseSequence) = (producer.id, producer.epoch, 0)
        builder.append(timestamp: VirtualClock(world: world).wallClock, key: nil, value: ByteSlice([1]))
        guard let bytes = try? builder.finish() else { preconditionFailure("a short batch that cannot be encoded") }
        let data = ProduceRequest.PartitionProduceData { ($0.index, $0.records) = (partition, .bytes(bytes)) }
        let request = ProduceRequest {
            ($0.transactionalId, $0.acks, $0.timeoutMs) = (OpenTransaction.id, -1, 2000)
            $0.topicData = [ProduceRequest.TopicProduceData { ($0.name, $0.partitionData) = (OpenTransaction.topic, [data]) }]
        }
        return succeeds(request, version: Int16(world.number(in: 3...11))) {
            $0.responses.first?.partitionResponses.first?.errorCode
        }
    }

    private func addOffset() -> Bool {
        let add = AddOffsetsToTxnRequest {
            ($0.transactionalId, $0.groupId) = (OpenTransaction.id, OpenTransaction.group)
            ($0.producerId, $0.producerEpoch) = producer
        }
        let offset = TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition { $0.committedOffset = OpenTransaction.offset }
        let commit = TxnOffsetCommitRequest {
            ($0.transactionalId, $0.groupId) = (OpenTransaction.id, OpenTransaction.group)
            ($0.producerId, $0.producerEpoch) = producer
            $0.topics = [
                TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic { ($0.name, $0.partitions) = (OpenTransaction.topic, [offset]) }
            ]
        }
        return succeeds(add, version: 3) { $0.errorCode }
            && succeeds(commit, version: 3) { $0.topics.first?.partitions.first?.errorCode }
    }

    private func finish(isCommitted: Bool) -> Bool {
        let request = EndTxnRequest {
            ($0.transactionalId, $0.committed) = (OpenTransaction.id, isCommitted)
            ($0.producerId, $0.producerEpoch) = producer
        }
        return succeeds(request, version: 3) { $0.errorCode }
    }

    /// Where a new member of the group would begin; -1 if the group has no offset, nil if the member must ask again.
    private func stableOffset() -> Int64? {
        let request = OffsetFetchRequest {
            ($0.groupId, $0.requireStable) = (OpenTransaction.group, true)
            $0.topics = [
                OffsetFetchRequest.OffsetFetchRequestTopic { ($0.name, $0.partitionIndexes) = (OpenTransaction.topic, [0]) }
            ]
        }
        guard let response = ask(request, version: 7), response.errorCode == .none,
            let found = response.topics.first?.partitions.first
        else { return nil }
        return found.errorCode == .none ? found.committedOffset : nil
    }
}
