// Produce: gives the record batches of a request to a `SingleAppend` or an `AppendOperation`, and makes the response of the results.

import Authorization
import Basics
import Bytes
import ClusterImage
import Environment
import Log
import Monitoring
import Operations
import Quotas
import Replicas
import Replication
import WireProtocol

/// Why Kafka's protocol refuses a batch that the log could take.
struct ProduceError: Error {
    var code: ErrorCode
    var message: String?
}

enum ProduceHandler {
    /// The first version that allows zstd (KIP-110).
    private static let firstVersionWithZstd: Int16 = 7
    /// The first version that names topics by id.
    private static let firstVersionWithTopicIds: Int16 = 13

    /// Handles a request for one partition, as most are. Returns false, and does nothing, for any other request, for an unknown topic, and
    /// until the general way has found that the client may write to the topic.
    static func handleSingle(_ reader: ByteReader, _ call: Call) -> Bool {
        let context = call.shard.context
        guard let request = SingleProduceRequest(reader, version: call.version), (-1...1).contains(request.acks),
            let topic = context.topic(request.topicName, request.topicId),
            call.access?.wasAllowedToProduce(to: topic.name) ?? true
        else { return false }
        let (index, allowsZstd) = (request.partition, call.version >= firstVersionWithZstd)
        var budget = ProduceBatchValidator.briefBytesMax
        let checked = CheckedBatch(request.records, for: index, of: topic, allowsZstd: allowsZstd, budget: &budget, context)
        if case .valid(let batch, let replica) = checked,
            SingleAppend.start(
                batch, to: replica, of: topic, acks: request.acks, timeoutMs: request.timeoutMs, for: call, on: context.loop)
        {
            return true
        }
        AppendOperation(
            context, for: call, count: 1, acks: request.acks, timeoutMs: request.timeoutMs, allowsZstd: allowsZstd,
            checkTransaction: TransactionQuestions.refuseAll
        ) { respond([named(topic, call)], $0.parts, acks: $0.acks, throttleTime: $0.throttleTime, call) }
        .append(checked, to: index, of: topic)
        return true
    }

    /// The data is not kept: the request may wait long for the followers.
    static func handle(_ request: ProduceRequest, _ call: Call) {
        let (context, data) = (call.shard.context, mergeRepeated(request.topicData))
        // Spans, since an iterator copies each element.
        let topics = data.span
        var (named, count) = ([NamedTopic](), 0)
        for index in topics.indices {
            named.append((topics[index].name, topics[index].topicId, topics[index].partitionData.count))
            count += topics[index].partitionData.count
        }
        guard count > 0 else { return respond(named, [], acks: request.acks, throttleTime: .zero, call) }
        let questions = request.transactionalId.map { TransactionQuestions($0, call) }
        let operation = AppendOperation(
            context, for: call, count: count, acks: request.acks, timeoutMs: request.timeoutMs,
            allowsZstd: call.version >= firstVersionWithZstd, checkTransaction: questions?.check ?? TransactionQuestions.refuseAll
        ) { [named] in respond(named, $0.parts, acks: $0.acks, throttleTime: $0.throttleTime, call) }
        for topic in topics.indices {
            let view = context.topic(topics[topic].name, topics[topic].topicId, usesIds: call.version >= firstVersionWithTopicIds)
            let partitions = topics[topic].partitionData.span
            for index in partitions.indices {
                if (-1...1).contains(request.acks) {
                    operation.append(partitions[index].records.slice, to: partitions[index].index, of: view)
                } else {
                    operation.refuse(partitions[index].index, of: view, ProduceError(code: .invalidRequiredAcks))
                }
            }
        }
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

    // MARK: Response

    /// A topic as the request names it, with the number of its partitions there.
    private typealias NamedTopic = (name: String, id: Uuid, count: Int)

    /// `topic` with one partition.
    private static func named(_ topic: TopicView, _ call: Call) -> NamedTopic {
        call.version >= firstVersionWithTopicIds ? ("", topic.id, 1) : (topic.name, .zero, 1)
    }

    /// The short form of the response has no place for an error or a throttle time.
    static func respond(to append: SingleAppend, _ outcome: AppendOutcome, _ call: Call) {
        let topic = append.topic
        guard case .stored(let base, let time, let start) = outcome, append.acks != 0, append.throttleTime == .zero,
            !call.shard.limited.produce, !call.shard.limited.request
        else {
            let part = AppendOperation.Part(topic: topic, partition: append.partition, result: outcome)
            return respond([named(topic, call)], [part], acks: append.acks, throttleTime: append.throttleTime, call)
        }
        var response = SingleProduceResponse()
        (response.topicName, response.topicId, response.partition) = (topic.name, topic.id, append.partition)
        (response.baseOffset, response.logAppendTimeMs, response.logStartOffset) = (
            base.rawValue, time.milliseconds, start.rawValue
        )
        call.answer(response)
    }

    private static func respond(
        _ topics: [NamedTopic], _ parts: [AppendOperation.Part], acks: Int16, throttleTime: Duration, _ call: Call
    ) {
        let throttleTime = max(throttleTime, call.recordProduce())
        for index in parts.indices {
            guard case .failed(.notDelayed(wasFirst: true)) = parts[index].result else { continue }
            return call.fail("the first batch of a producer has delayed records, and their topic has not taken them")
        }
        guard acks != 0 else { return finishWithoutResponse(parts, throttleTime, call) }
        var response = ProduceResponse()
        response.throttleTimeMs = Int32(clamping: throttleTime.wholeMilliseconds)
        response.responses.reserveCapacity(topics.count)
        var (next, leaders) = (0, [Int32]())
        for topic in topics {
            var responded = ProduceResponse.TopicProduceResponse()
            (responded.name, responded.topicId) = (topic.name, topic.id)
            responded.partitionResponses = (next..<next + topic.count).map { partitionResponse(parts[$0], &leaders, call) }
            response.responses.append(responded)
            next += topic.count
        }
        if !leaders.isEmpty { response.nodeEndpoints = call.endpoints(of: leaders) }
        call.answer(response)
    }

    /// Without a response, only the end of the connection can show an error to the client, and nothing else counts it.
    private static func finishWithoutResponse(_ parts: [AppendOperation.Part], _ throttleTime: Duration, _ call: Call) {
        var hasError = false
        for part in parts {
            guard case .failed(let failure) = part.result else { continue }
            call.shard.counters.count(error(failure, call).code, of: .produce)
            hasError = true
        }
        guard !hasError else { return call.fail("a produce with acks=0 failed") }
        call.answerNothing()
        call.mute(for: throttleTime)
    }

    /// Adds the leader to `leaders` if the response names it (KIP-951).
    private static func partitionResponse(
        _ part: AppendOperation.Part, _ leaders: inout [Int32], _ call: Call
    ) -> ProduceResponse.PartitionProduceResponse {
        var response = ProduceResponse.PartitionProduceResponse()
        response.index = part.partition
        switch part.result ?? .failed(.timedOut) {
        case .stored(let base, let time, let start):
            (response.baseOffset, response.logAppendTimeMs) = (base.rawValue, time.milliseconds)
            response.logStartOffset = start.rawValue
        case .failed(let failure):
            let error = error(failure, call)
            (response.errorCode, response.errorMessage, response.baseOffset) = (error.code, error.message, -1)
            if case .batch(let error, let start) = failure {
                response.logStartOffset = start.rawValue
                response.recordErrors = error.faults.map { fault in
                    ProduceResponse.BatchIndexAndErrorMessage {
                        ($0.batchIndex, $0.batchIndexErrorMessage) = (fault.index, fault.message)
                    }
                }
            }
            let image = call.shard.view.image
            guard error.code == .notLeaderOrFollower,
                let known = part.topic.flatMap({ image.topics[$0.id]?.partitions[part.partition] }),
                image.brokers[known.leader]?.endpoint(call.context.listener) != nil
            else { break }
            (response.currentLeader.leaderId, response.currentLeader.leaderEpoch) = (
                known.leader.rawValue, known.leaderEpoch.rawValue
            )
            leaders.append(known.leader.rawValue)
        }
        return response
    }

    private static func error(_ failure: AppendFailure, _ call: Call) -> ProduceError {
        switch failure {
        case .partition(let error): ProduceError(code: error.code(usesTopicIds: call.version >= firstVersionWithTopicIds))
        case .batch(let error, _): ProduceError(code: error.kind.code, message: error.message)
        case .log(.storage(.file(let error))) where error.kind == .noSpace:
            ProduceError(code: .kafkaStorageError, message: "The disk of the broker is full.")
        case .log(.queueIsFull):
            ProduceError(
                code: AppendError.queueIsFull.code,
                message: "The queue is full: start workers, or raise martlet.queue.max.records or .bytes of the topic.")
        case .log(.idIsInTransaction):
            ProduceError(
                code: AppendError.idIsInTransaction.code,
                message: "An open transaction has a record with the same martlet-id: try again until it has ended.")
        case .notDelayed:
            ProduceError(
                code: .requestTimedOut,
                message: "The topic for delayed records has not taken them: martlet cluster health says what it lacks.")
        case .log(let error): ProduceError(code: error.code)
        case .timedOut: ProduceError(code: .requestTimedOut)
        case .refused(let reason): reason as? ProduceError ?? ProduceError(code: .unknownServerError)
        }
    }
}

extension InvalidBatchError.Kind {
    fileprivate var code: ErrorCode {
        switch self {
        case .invalid: .invalidRecord
        case .corrupt: .corruptMessage
        case .timestamp: .invalidTimestamp
        case .tooLarge: .messageTooLarge
        case .largerThanSegment: .recordListTooLarge
        case .codecNotAllowed: .unsupportedCompressionType
        case .codec: .unknownServerError
        }
    }
}
