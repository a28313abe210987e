// Produce: validates each record batch and queues it in the append lane of its partition. The response leaves when all
// partitions of the request have a result, or when the client's timeout has passed.

import Access
import Authorization
import Basics
import Bytes
import ClusterImage
import Controller
import Environment
import Log
import Metadata
import Monitoring
import Records
import Replicas
import Replication
import Transactions
import WireProtocol

/// One Produce request in flight. Owner: the loop of its connection.
final class ProduceOperation {
    /// Position of a partition, both in the request and in the response.
    private struct Position: Sendable {
        var topic: Int
        var partition: Int
    }

    private let call: Call
    private let acks: Int16
    private let timeoutMs: Int32
    private let transactionalId: String?
    /// Whether the client names topics by id.
    private let usesTopicIds: Bool
    /// The response to a request for one partition, as long as nothing has failed.
    private var single: SingleProduceResponse?
    /// The response to any other request.
    private var response = ProduceResponse()
    /// Partitions without a result.
    private var remaining = 0
    private var timer: TimerToken?
    private var hasError = false
    /// What the loop may still decompress for this request.
    private var briefBudget = ProduceBatchValidator.briefBytesMax
    /// Throttle time of the client: a disk gets full, or a quota is exceeded.
    private var throttleTime: Duration = .zero
    /// What the coordinator of a transaction is asked; nil without one.
    private var questions: TransactionQuestions?

    private init(
        _ call: Call, acks: Int16, timeoutMs: Int32, transactionalId: String? = nil, single: SingleProduceResponse? = nil
    ) {
        self.call = call
        self.single = single
        self.acks = acks
        self.timeoutMs = timeoutMs
        self.transactionalId = transactionalId
        usesTopicIds = call.version >= 13
    }

    // MARK: Start

    /// Handles a request for one partition, as most are. Returns false, and does nothing, for any other request, for an unknown topic, and
    /// until the general way has found that the client may write to the topic.
    static func startSingle(_ reader: ByteReader, _ call: Call) -> Bool {
        guard let request = SingleProduceRequest(reader, version: call.version),
            let topic = call.shard.topic(request.topicName, request.topicId),
            call.access?.hasAllowed(.write, .topic, topic.name) ?? true
        else { return false }
        let response = SingleProduceResponse(
            topicName: request.topicName == nil ? "" : topic.name, topicId: request.topicId, partition: request.partition,
            baseOffset: pendingBaseOffset)
        let operation = ProduceOperation(call, acks: request.acks, timeoutMs: request.timeoutMs, single: response)
        operation.remaining = 1
        operation.append(.bytes(request.records), request.partition, topic, Position(topic: 0, partition: 0))
        return true
    }

    static func start(_ request: ProduceRequest, _ call: Call) {
        ProduceOperation(
            call, acks: request.acks, timeoutMs: request.timeoutMs, transactionalId: request.transactionalId
        ).start(mergeRepeated(request.topicData))
    }

    /// The data is not kept: the request may wait long for the followers.
    private func start(_ data: [ProduceRequest.TopicProduceData]) {
        // Spans, since an iterator copies each element.
        let topics = data.span
        response.responses.reserveCapacity(topics.count)
        for index in topics.indices {
            response.responses.append(pendingResponse(to: topics[index]))
            remaining += topics[index].partitionData.count
        }
        guard remaining > 0 else { return finish() }
        for topicIndex in topics.indices {
            let view = topicView(topics[topicIndex].topicId, topics[topicIndex].name)
            let partitions = topics[topicIndex].partitionData.span
            for index in partitions.indices {
                append(
                    partitions[index].records, partitions[index].index, view, Position(topic: topicIndex, partition: index))
            }
        }
    }

    private func pendingResponse(to topic: ProduceRequest.TopicProduceData) -> ProduceResponse.TopicProduceResponse {
        var response = ProduceResponse.TopicProduceResponse()
        response.name = topic.name
        response.topicId = topic.topicId
        response.partitionResponses.reserveCapacity(topic.partitionData.count)
        for index in topic.partitionData.indices {
            response.partitionResponses.append(ProduceResponse.PartitionProduceResponse())
            response.partitionResponses[index].baseOffset = ProduceOperation.pendingBaseOffset
            response.partitionResponses[index].index = topic.partitionData[index].index
        }
        return response
    }

    private func topicView(_ id: Uuid, _ name: String) -> TopicView? {
        call.shard.topic(name, id, usesIds: usesTopicIds)
    }

    /// Keeps only the last data of a partition that the request names twice, as Kafka does.
    private static func mergeRepeated(_ data: [ProduceRequest.TopicProduceData]) -> [ProduceRequest.TopicProduceData] {
        guard data.count > 1 || data.first?.partitionData.count ?? 0 > 1 else { return data }
        var data = data
        var seen: Set<PartitionKey> = []
        var emptied: Set<Int> = []
        for topicIndex in data.indices.reversed() {
            let topic = data[topicIndex]
            var kept: [ProduceRequest.PartitionProduceData] = []
            for partition in topic.partitionData.reversed() {
                let key = PartitionKey(topicId: topic.topicId, topicName: topic.name, partition: partition.index)
                if seen.insert(key).inserted { kept.append(partition) }
            }
            guard kept.count < topic.partitionData.count else { continue }
            data[topicIndex].partitionData = kept.reversed()
            if kept.isEmpty { emptied.insert(topicIndex) }
        }
        return emptied.isEmpty ? data : data.indices.filter { !emptied.contains($0) }.map { data[$0] }
    }

    // MARK: Append

    /// Validates the data of one partition, then queues it. The pool validates compressed batches that take long.
    private func append(_ records: RecordsField, _ index: Int32, _ topic: TopicView?, _ position: Position) {
        guard (-1...1).contains(acks) else { return fail(position, .invalidRequiredAcks) }
        guard let topic else { return fail(position, usesTopicIds ? .unknownTopicId : .unknownTopicOrPartition) }
        let replica = topic.replicas[index]
        guard replica != nil || topic.image.partitions.keys.contains(index) else {
            return fail(position, .unknownTopicOrPartition)
        }
        guard !TopicName.isInternal(topic.name) else { return fail(position, .invalidTopicException) }
        guard let partition = replica else {
            return fail(position, topic.missingReplicaError(of: index, at: call.shard.node.nodeId))
        }
        let validator = ProduceBatchValidator(topic, partition.id, version: call.version, now: call.shard.node.wallClock)
        do throws(InvalidBatchError) {
            let batch = try validator.validateBriefly(records, budget: &briefBudget)
            if let batch { return append(batch, partition, position) }
        } catch {
            return fail(error, partition, position)
        }
        call.runOnPoolInOrder({ Result { () throws(InvalidBatchError) in try validator.validate(records) } }) { result in
            switch result {
            case .success(let batch): self.append(batch, partition, position)
            case .failure(let error): self.fail(error, partition, position)
            }
        }
    }

    private func fail(_ error: InvalidBatchError, _ partition: Partition, _ position: Position) {
        let start = error.namesStart ? partition.log.startOffset : .none
        fail(position, error.code, error.message, error.recordErrors, start: start)
    }

    /// Appends a valid batch.
    private func append(_ batch: RecordBatch, _ partition: Partition, _ position: Position) {
        if batch.header.isTransactional { return appendTransactional(batch, partition, position) }
        append(batch, from: .producer(), partition, position)
    }

    private func append(_ batch: RecordBatch, from origin: AppendOrigin, _ partition: Partition, _ position: Position) {
        throttleTime = max(throttleTime, partition.folder.throttleProducer())
        let operation = Confined(self, to: call.loop)
        let loop = call.loop
        let appendTime = batch.header.isLogAppendTime ? batch.header.maxTimestamp : Timestamp.none
        partition.append(
            AppendRequest(batch, acks: acks, from: origin) { progress in
                if loop.isInside { return operation.value.handleProgress(progress, position, appendTime) }
                loop.post { operation.value.handleProgress(progress, position, appendTime) }
            }, on: loop)
    }

    // MARK: Transactions

    /// Appends a batch whose transaction is open in the log. For the first batch of a transaction the coordinator is asked before.
    private func appendTransactional(_ batch: RecordBatch, _ partition: Partition, _ position: Position) {
        guard let transactionalId else { return fail(position, .transactionalIdAuthorizationFailed) }
        let header = batch.header
        let producer = ProducerIdentity(id: header.producerId, epoch: header.producerEpoch)
        if questions == nil { questions = TransactionQuestions(transactionalId, producer, version: call.version) }
        guard let questions, questions.producer.id == producer.id else { return fail(position, .invalidProducerIdMapping) }
        guard call.shard.verifiesTransactions || questions.isNewProtocol else {
            return append(batch, from: .trusted, partition, position)
        }
        let admission = partition.log.admitTransaction(
            of: producer.id, epoch: producer.epoch, sequence: header.baseSequence, isNewProtocol: questions.isNewProtocol)
        switch admission {
        case .fenced: fail(position, .invalidProducerEpoch)
        case .known: append(batch, from: .producer(), partition, position)
        case .needsCoordinator(let permit):
            if timer == nil { startTimer() }
            questions.ask(partition.id, call) { [self] code in
                // The request may have timed out meanwhile.
                guard isPending(position) else { return }
                guard code == .none else { return fail(position, questions.clientError(for: code), questions.reason(code)) }
                append(batch, from: .producer(permit: permit), partition, position)
            }
        }
    }

    private func handleProgress(_ progress: AppendProgress, _ position: Position, _ appendTime: Timestamp) {
        switch progress {
        case .parked: if remaining > 0, timer == nil { startTimer() }
        case .done(.appended(let base, let start)): succeed(position, base, appendTime, start)
        case .done(.duplicate(let base, let timestamp, let start)): succeed(position, base, timestamp, start)
        case .done(.rejected(let error)): fail(position, error.code, error.explanation)
        }
    }

    private func startTimer() {
        call.waitsForOthers()
        let deadline = call.loop.now + .milliseconds(Int64(max(0, timeoutMs)))
        timer = call.loop.schedule(at: deadline) { [weak self] in self?.timeOut() }
    }

    private func timeOut() {
        timer = nil
        if single != nil { return fail(Position(topic: 0, partition: 0), .requestTimedOut) }
        for topic in response.responses.indices {
            for partition in response.responses[topic].partitionResponses.indices {
                let position = Position(topic: topic, partition: partition)
                if isPending(position) { fail(position, .requestTimedOut) }
            }
        }
    }

    // MARK: Response

    /// Base offset of a partition without a result. No result has this offset.
    private static let pendingBaseOffset = Int64.min

    private func isPending(_ position: Position) -> Bool {
        if let single { return single.baseOffset == ProduceOperation.pendingBaseOffset }
        let partition = response.responses[position.topic].partitionResponses[position.partition]
        return partition.baseOffset == ProduceOperation.pendingBaseOffset
    }

    private func succeed(_ position: Position, _ base: Offset, _ appendTime: Timestamp, _ start: Offset) {
        guard single == nil else {
            guard isPending(position) else { return }
            single?.baseOffset = base.rawValue
            single?.logAppendTimeMs = appendTime.milliseconds
            single?.logStartOffset = start.rawValue
            remaining = 0
            return finish()
        }
        setResult(position) {
            $0.baseOffset = base.rawValue
            $0.logAppendTimeMs = appendTime.milliseconds
            $0.logStartOffset = start.rawValue
        }
    }

    private func fail(
        _ position: Position, _ code: ErrorCode, _ message: String? = nil,
        _ recordErrors: [ProduceResponse.BatchIndexAndErrorMessage] = [], start: Offset = .none
    ) {
        hasError = true
        if let general = single?.general { (single, response) = (nil, general) }
        if isPending(position) { countError(position, code) }
        if code == .notLeaderOrFollower { addLeader(position) }
        setResult(position) {
            $0.errorCode = code
            $0.errorMessage = message
            $0.baseOffset = -1
            $0.logStartOffset = start.rawValue
            $0.recordErrors = recordErrors
        }
    }

    private func countError(_ position: Position, _ code: ErrorCode) {
        // Without a response, nothing else counts the error.
        if acks == 0 { call.shard.counters.count(code, of: .produce) }
        let topic = response.responses[position.topic]
        topicView(topic.topicId, topic.name)?.replicas[topic.partitionResponses[position.partition].index]?.traffic.failedAppend()
    }

    /// Sets the result of a partition that has none yet. The last one completes the request.
    private func setResult(_ position: Position, _ fill: (inout ProduceResponse.PartitionProduceResponse) -> Void) {
        guard isPending(position) else { return }
        fill(&response.responses[position.topic].partitionResponses[position.partition])
        remaining -= 1
        if remaining == 0 { finish() }
    }

    /// Adds the leader of the partition and its endpoint to the response (KIP-951).
    private func addLeader(_ position: Position) {
        let topic = response.responses[position.topic]
        let index = topic.partitionResponses[position.partition].index
        guard let partition = topicView(topic.topicId, topic.name)?.image.partitions[index],
            let endpoint: ProduceResponse.NodeEndpoint = call.endpoint(ofLeader: partition.leader)
        else { return }
        response.responses[position.topic].partitionResponses[position.partition].currentLeader =
            ProduceResponse.LeaderIdAndEpoch {
                $0.leaderId = partition.leader.rawValue
                $0.leaderEpoch = partition.leaderEpoch.rawValue
            }
        if !response.nodeEndpoints.contains(where: { $0.nodeId == endpoint.nodeId }) { response.nodeEndpoints.append(endpoint) }
    }

    private func finish() {
        if let timer { call.loop.cancel(timer) }
        throttleTime = max(throttleTime, call.recordProduce())
        if acks == 0 {
            // Without a response, only the end of the connection can show an error to the client.
            guard !hasError else { return call.fail("a produce with acks=0 failed") }
            call.answerNothing()
            return call.mute(for: throttleTime)
        }
        single?.throttleTimeMs = Int32(clamping: throttleTime.wholeMilliseconds)
        if let single { return call.answer(single) }
        response.throttleTimeMs = Int32(clamping: throttleTime.wholeMilliseconds)
        call.answer(response)
    }
}

extension AppendError {
    /// What the code does not say.
    fileprivate var explanation: String? {
        guard case .storage(.file(let error)) = self, error.kind == .noSpace else { return nil }
        return "The disk of the broker is full."
    }

    var code: ErrorCode {
        switch self {
        case .notLeader: .notLeaderOrFollower
        case .notEnoughReplicas: .notEnoughReplicas
        case .notEnoughReplicasAfterAppend: .notEnoughReplicasAfterAppend
        case .outOfOrderSequence: .outOfOrderSequenceNumber
        case .fencedProducerEpoch: .invalidProducerEpoch
        case .fencedCoordinatorEpoch: .transactionCoordinatorFenced
        case .transactionIsOpen, .transactionIsUnknown: .invalidTxnState
        case .storage: .kafkaStorageError
        }
    }
}
