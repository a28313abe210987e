// A producer for transaction protocol version 1, which all but the newest Java clients use. It adds partitions
// explicitly and keeps its epoch across transactions. Request versions are random.
//
// Up to three batches per partition are in flight. After an abort drops some, the next sequence number is unknown, so
// the producer bumps its epoch (KIP-360), immediately or at the next transaction.
//
// Some requests are delayed until the transaction ends or later, after the producer has retried or abandoned them.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records

final class TransactionV1Producer: TransactionalProducer {
    private static let maxInFlight = 3
    /// The first version of InitProducerId in which a producer names its present identity.
    private static let firstVersionWithIdentity: Int16 = 3

    private final class Batch {
        let record: ProducerRecord
        /// As it was sent first: a repetition must be the same.
        var bytes: ByteSlice?
        var isInFlight = false
        var hasFailed = false

        init(_ record: ProducerRecord) { self.record = record }
    }

    private struct Queue {
        var batches: [Batch] = []
        var nextSequence: Int32 = 0
    }

    private let client: ClusterClient
    private let connections: VersionedConnections
    private let transactionalId: String
    private let timeout: Duration
    private let chance: RandomStream
    /// Whether requests may be delayed. True until fault injection ends.
    private let mayHoldBack: () -> Bool
    /// Asks for the next epoch only when it begins the next transaction.
    private let bumpsEpochLate: Bool
    private let versions: (initialize: Int16, add: Int16, produce: Int16, end: Int16, offsets: Int16)
    private var identity: (id: Int64, epoch: Int16)?
    /// Whether the sequence numbers have a gap.
    private var needsNextEpoch = false
    private var queues: [TopicPartition: Queue] = [:]
    private var added: Set<TopicPartition> = []
    private var isAdding = false
    private var hasOffsets = false
    private var isAborting = false
    private var error: ClientError?
    /// Another process has the transactional id.
    private var fencingError: ClientError?
    /// Requests that the network holds back.
    private var heldBack: [() -> Void] = []
    /// Called when nothing waits or is in flight, or the transaction has failed.
    private var whenDone: (() -> Void)?

    init(
        _ client: ClusterClient, connections: VersionedConnections, transactionalId: String, chance: RandomStream,
        timeout: Duration, mayHoldBack: @escaping () -> Bool
    ) {
        self.client = client
        self.connections = connections
        self.transactionalId = transactionalId
        self.timeout = timeout
        self.chance = chance
        self.mayHoldBack = mayHoldBack
        bumpsEpochLate = chance.chance(50)
        versions = (
            Int16(chance.number(in: 0...4)), Int16(chance.number(in: 0...3)), Int16(chance.number(in: 3...11)),
            Int16(chance.number(in: 0...4)), Int16(chance.number(in: 3...4))
        )
    }

    private var loop: any EventLoop { client.loop }

    private func after(_ milliseconds: Int64, action: @escaping () -> Void) {
        _ = loop.schedule(at: loop.now + .milliseconds(milliseconds), action: action)
    }

    // MARK: Identity

    func begin(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        let present = versions.initialize >= TransactionV1Producer.firstVersionWithIdentity ? identity : nil
        let request = InitProducerIdRequest {
            $0.transactionalId = transactionalId
            $0.transactionTimeoutMs = Int32(clamping: timeout.wholeMilliseconds)
            $0.producerId = present?.id ?? -1
            $0.producerEpoch = present?.epoch ?? -1
        }
        sendRequest(request, version: versions.initialize, deadline: deadline, code: \.errorCode) { [self] result in
            if case .success(let response) = result {
                identity = (response.producerId, response.producerEpoch)
                needsNextEpoch = false
                for partition in queues.keys { queues[partition]?.nextSequence = 0 }
            }
            completion(result.map { _ in })
        }
    }

    private func sendRequest<Request: RequestMessage>(
        _ request: Request, version: Int16, deadline: Instant, code: KeyPath<Request.Response, ErrorCode>,
        completion: @escaping (Result<Request.Response, ClientError>) -> Void
    ) {
        connections.sendRequest(
            request, version: version, kind: .transactions, key: transactionalId, deadline: deadline,
            code: { $0[keyPath: code] }, completion: completion
        )
    }

    private func fail(_ error: ClientError) {
        self.error = self.error ?? error
        proceed()
    }

    // MARK: Records

    func send(_ record: ProducerRecord, to partition: TopicPartition) {
        queues[partition, default: Queue()].batches.append(Batch(record))
        proceed()
    }

    /// Adds partitions, sends what may be sent, and tells when all is done.
    private func proceed() {
        if isAborting || error != nil { dropUnsent() }
        let partitions = queues.keys.sorted()
        if error == nil, !isAborting {
            let missing = partitions.filter { !added.contains($0) && queues[$0]?.batches.isEmpty == false }
            if !missing.isEmpty { return isAdding ? () : add(missing) }
            for partition in partitions { sendBatches(to: partition) }
        }
        guard let whenDone, partitions.allSatisfy({ queues[$0]?.batches.isEmpty ?? true }), !isAdding else { return }
        self.whenDone = nil
        loop.runNext(whenDone)
    }

    private func dropUnsent() {
        for partition in queues.keys {
            if queues[partition]?.batches.contains(where: { $0.bytes != nil && !$0.isInFlight }) ?? false {
                needsNextEpoch = true
            }
            queues[partition]?.batches.removeAll { !$0.isInFlight }
        }
    }

    private func add(_ partitions: [TopicPartition]) {
        isAdding = true
        guard let identity, !needsNextEpoch else {
            return begin(deadline: loop.now + .seconds(20)) { [self] result in
                isAdding = false
                guard case .failure(let error) = result else { return proceed() }
                if case .refused = error { fencingError = error }
                fail(error)
            }
        }
        let request = AddPartitionsToTxnRequest {
            $0.v3AndBelowTransactionalId = transactionalId
            $0.v3AndBelowProducerId = identity.id
            $0.v3AndBelowProducerEpoch = identity.epoch
            $0.v3AndBelowTopics = Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }.map {
                topic, partitions in
                AddPartitionsToTxnRequest.AddPartitionsToTxnTopic {
                    $0.name = topic
                    $0.partitions = partitions.map(\.partition)
                }
            }
        }
        connections.sendRequest(
            request, version: versions.add, kind: .transactions, key: transactionalId,
            deadline: loop.now + .seconds(10),
            code: { response in
                response.resultsByTopicV3AndBelow.lazy.flatMap(\.resultsByPartition).map(\.partitionErrorCode).first(
                    where: \.isError)
                    ?? .none
            }
        ) { [self] result in
            isAdding = false
            switch result {
            case .success:
                added.formUnion(partitions)
                proceed()
            case .failure(let error):
                // It may have been added.
                added.formUnion(partitions)
                fail(error)
            }
        }
    }

    private func sendBatches(to partition: TopicPartition) {
        guard let identity, var queue = queues[partition] else { return }
        for (index, batch) in queue.batches.prefix(TransactionV1Producer.maxInFlight).enumerated()
        where !batch.isInFlight {
            // Batches after a failed one would fail too.
            if index > 0, queue.batches[..<index].contains(where: \.hasFailed) { break }
            if batch.bytes == nil {
                batch.bytes = encode(batch.record, identity: identity, sequence: queue.nextSequence)
                queue.nextSequence += 1
            }
            batch.isInFlight = true
            queues[partition] = queue
            send(batch, to: partition)
        }
    }

    private func encode(_ record: ProducerRecord, identity: (id: Int64, epoch: Int16), sequence: Int32) -> ByteSlice {
        var builder = RecordBatchBuilder()
        builder.isTransactional = true
        builder.producerId = identity.id
        builder.producerEpoch = identity.epoch
        builder.baseSequence = sequence
        builder.append(
            timestamp: record.timestamp ?? client.environment.clock.wallClock, key: record.key, value: record.value)
        guard let bytes = try? builder.finish() else { preconditionFailure("a short batch that cannot be encoded") }
        return bytes
    }

    private func send(_ batch: Batch, to partition: TopicPartition) {
        let leader = client.metadata.leader(of: partition).flatMap { client.metadata.broker($0)?.address }
        guard let leader, let bytes = batch.bytes else { return retry(batch, of: partition) }
        let request = ProduceRequest {
            $0.transactionalId = transactionalId
            $0.acks = -1
            $0.timeoutMs = 2000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = partition.topic
                    $0.partitionData = [
                        ProduceRequest.PartitionProduceData {
                            $0.index = partition.partition
                            $0.records = .bytes(bytes)
                        }
                    ]
                }
            ]
        }
        guard !mayHoldBack() || !chance.chance(10) else {
            heldBack.append { [self] in
                // Make the leader's verification request race with the transaction markers.
                if chance.chance(50) {
                    connections.slow(leader.host, by: 20_000)
                } else {
                    connections.slowResponses(ofCoordinatorOf: transactionalId, to: leader.host, by: 100_000)
                }
                connections.send(request, version: versions.produce, at: leader)
            }
            return after(Int64(chance.number(in: 10...1000))) { self.retry(batch, of: partition) }
        }
        connections.call(request, version: versions.produce, at: leader) { [self] (response: ProduceResponse?) in
            guard let code = response?.responses.first?.partitionResponses.first?.errorCode else {
                return retry(batch, of: partition)
            }
            handle(code, of: batch, in: partition)
        }
    }

    private func handle(_ code: ErrorCode, of batch: Batch, in partition: TopicPartition) {
        let isFirst = queues[partition]?.batches.first === batch
        switch code {
        case .none, .duplicateSequenceNumber: remove(batch, from: partition)
        case .outOfOrderSequenceNumber where !isFirst: retry(batch, of: partition)
        case _ where code.isRetriable: retry(batch, of: partition)
        default:
            remove(batch, from: partition)
            needsNextEpoch = true
            return fail(.refused(code, "\(partition)"))
        }
        proceed()
    }

    private func remove(_ batch: Batch, from partition: TopicPartition) {
        queues[partition]?.batches.removeAll { $0 === batch }
    }

    private func retry(_ batch: Batch, of partition: TopicPartition) {
        batch.hasFailed = true
        client.refreshMetadata(topics: [partition.topic], deadline: loop.now + .seconds(2)) { [self] _ in
            after(50) { [self] in
                batch.isInFlight = false
                batch.hasFailed = false
                proceed()
            }
        }
    }

    // MARK: Offsets

    func add(
        _ offsets: [TopicPartition: Offset], of consumer: GroupConsumer, deadline: Instant,
        completion: @escaping ResultHandler<Void>
    ) {
        // The offsets go with the generation that has read them: in a later one their partitions may belong to another
        // member.
        add(offsets, of: consumer.settings.group, as: consumer.identity, deadline: deadline, completion: completion)
    }

    private func add(
        _ offsets: [TopicPartition: Offset], of group: String, as member: MemberIdentity, deadline: Instant,
        completion: @escaping ResultHandler<Void>
    ) {
        guard !isAdding else {
            // An epoch bump may be in progress.
            return after(10) { self.add(offsets, of: group, as: member, deadline: deadline, completion: completion) }
        }
        guard let identity else { return completion(.failure(.invalid("there is no identity"))) }
        let request = AddOffsetsToTxnRequest {
            $0.transactionalId = transactionalId
            $0.groupId = group
            $0.producerId = identity.id
            $0.producerEpoch = identity.epoch
        }
        hasOffsets = true
        sendRequest(request, version: versions.add, deadline: deadline, code: \.errorCode) { [self] result in
            if case .failure(let error) = result { return completion(.failure(error)) }
            let commit = TxnOffsetCommitRequest {
                $0.transactionalId = transactionalId
                $0.groupId = group
                $0.producerId = identity.id
                $0.producerEpoch = identity.epoch
                $0.memberId = member.memberId
                $0.generationIdOrMemberEpoch = member.generation
                $0.groupInstanceId = member.instanceId
                $0.topics = Dictionary(grouping: offsets, by: \.key.topic).sorted { $0.key < $1.key }.map {
                    topic, offsets in
                    TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic {
                        $0.name = topic
                        $0.partitions = offsets.sorted { $0.key < $1.key }.map { partition, offset in
                            TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition {
                                $0.partitionIndex = partition.partition
                                $0.committedOffset = offset.rawValue
                                $0.committedMetadata = ""
                            }
                        }
                    }
                }
            }
            connections.sendRequest(
                commit, version: versions.offsets, kind: .group, key: group, deadline: deadline,
                code: { $0.topics.lazy.flatMap(\.partitions).map(\.errorCode).first(where: \.isError) ?? .none }
            ) { completion($0.map { _ in }) }
        }
    }

    // MARK: End

    func commit(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        whenDone = { [self] in
            if let error { return completion(.failure(error)) }
            end(isCommitted: true, deadline: deadline, completion: completion)
        }
        proceed()
    }

    func abort(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        isAborting = true
        whenDone = { [self] in
            if let fencingError { return completion(.failure(fencingError)) }
            end(isCommitted: false, deadline: deadline) { [self] result in
                guard case .success = result, needsNextEpoch, !bumpsEpochLate else { return completion(result) }
                begin(deadline: deadline, completion: completion)
            }
        }
        proceed()
    }

    private func end(isCommitted: Bool, deadline: Instant, completion: @escaping ResultHandler<Void>) {
        let isEmpty = added.isEmpty && !hasOffsets
        guard !isEmpty, let identity else {
            reset()
            return completion(.success(()))
        }
        let request = EndTxnRequest {
            $0.transactionalId = transactionalId
            $0.committed = isCommitted
            $0.producerId = identity.id
            $0.producerEpoch = identity.epoch
        }
        releaseHeldBack { [self] in
            sendRequest(request, version: versions.end, deadline: deadline, code: \.errorCode) { [self] result in
                // Without a response, only InitProducerId ensures that the transaction has ended.
                if case .failure(.timedOut) = result { self.identity = nil }
                if self.identity == nil || result.isSuccess { reset() }
                completion(result.map { _ in })
            }
        }
    }

    /// Requests that were held back arrive from now on: some together with what `end` sends, some later.
    private func releaseHeldBack(end: @escaping () -> Void) {
        guard !heldBack.isEmpty else { return end() }
        for send in heldBack { after(chance.chance(50) ? 0 : Int64(chance.number(in: 0...300)), action: send) }
        heldBack = []
        after(Int64(chance.number(in: 0...20)), action: end)
    }

    private func reset() {
        added = []
        hasOffsets = false
        isAborting = false
        error = nil
    }
}

extension Result {
    fileprivate var isSuccess: Bool { if case .success = self { true } else { false } }
}
