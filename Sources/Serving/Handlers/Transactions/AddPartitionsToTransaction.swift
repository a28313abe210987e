// AddPartitionsToTxn and AddOffsetsToTxn. Older versions come from clients and have one transaction; newer ones come from the leaders of
// partitions, which add them or ask whether they belong to a transaction (KIP-890).

import Basics
import ClusterImage
import Configuration
import Coordinators
import Peers
import Replicas
import Transactions
import WireProtocol

enum AddPartitionsHandler {
    private typealias Result = AddPartitionsToTxnResponse.AddPartitionsToTxnResult
    private typealias Transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction

    /// The first version that nodes send to each other.
    static let firstVersionOfNodes: Int16 = 4
    /// The first version whose clients know PRODUCER_FENCED.
    static let firstVersionWithFenced: Int16 = 2

    static func handle(_ request: AddPartitionsToTxnRequest, _ call: Call) {
        call.waitsForOthers()
        guard call.version < firstVersionOfNodes else { return handleAll(request.transactions, call) }
        let transaction = Transaction {
            $0.transactionalId = request.v3AndBelowTransactionalId
            $0.producerId = request.v3AndBelowProducerId
            $0.producerEpoch = request.v3AndBelowProducerEpoch
            $0.topics = request.v3AndBelowTopics
        }
        handle(transaction, call) { result in
            call.answer(AddPartitionsToTxnResponse { $0.resultsByTopicV3AndBelow = result.topicResults })
        }
    }

    private static func handleAll(_ transactions: [Transaction], _ call: Call) {
        guard !transactions.isEmpty else { return call.answer(AddPartitionsToTxnResponse()) }
        var results = [Result?](repeating: nil, count: transactions.count)
        var remaining = transactions.count
        for (index, transaction) in transactions.enumerated() {
            handle(transaction, call) { result in
                results[index] = result
                remaining -= 1
                guard remaining == 0 else { return }
                let all = results.compactMap(\.self)
                call.answer(AddPartitionsToTxnResponse { $0.resultsByTransaction = all })
            }
        }
    }

    private static func handle(_ transaction: Transaction, _ call: Call, then: @escaping (Result) -> Void) {
        let partitions = Set(transaction.topics.flatMap { topic in topic.partitions.map { TopicPartition(topic.name, $0) } })
        let refused = refused(partitions, call)
        // All or nothing.
        guard refused.isEmpty else { return then(result(transaction) { refused[$0] ?? .operationNotAttempted }) }
        let producer = ProducerIdentity(id: transaction.producerId, epoch: transaction.producerEpoch)
        let id = transaction.transactionalId
        guard !id.isEmpty else { return then(result(transaction) { _ in .invalidRequest }) }
        guard !transaction.verifyOnly else {
            return call.shard.transactions.confirmHere(partitions, in: id, producer, isNewProtocol: false) { codes in
                then(result(transaction) { codes[$0] ?? .unknownServerError })
            }
        }
        let clientVersion: Int16 = call.version >= firstVersionOfNodes ? 2 : 0
        call.shard.transactions.add(partitions, to: id, producer, clientVersion: clientVersion) { code in
            then(result(transaction) { _ in call.version < firstVersionWithFenced ? code.forOldProducers : code })
        }
    }

    /// Returns the errors of partitions that cannot take part. Clients write to no internal topic: their offsets come by AddOffsetsToTxn.
    private static func refused(_ partitions: Set<TopicPartition>, _ call: Call) -> [TopicPartition: ErrorCode] {
        var refused: [TopicPartition: ErrorCode] = [:]
        for partition in partitions {
            if call.version < firstVersionOfNodes, TopicName.isInternal(partition.topic) {
                refused[partition] = .topicAuthorizationFailed
            } else if call.shard.view.topic(partition.topic)?.image.partitions[partition.partition] == nil {
                refused[partition] = .unknownTopicOrPartition
            }
        }
        return refused
    }

    private static func result(_ transaction: Transaction, _ code: (TopicPartition) -> ErrorCode) -> Result {
        Result {
            $0.transactionalId = transaction.transactionalId
            $0.topicResults = transaction.topics.map { topic in
                AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult {
                    $0.name = topic.name
                    $0.resultsByPartition = topic.partitions.map { index in
                        AddPartitionsToTxnResponse.AddPartitionsToTxnPartitionResult {
                            $0.partitionIndex = index
                            $0.partitionErrorCode = code(TopicPartition(topic.name, index))
                        }
                    }
                }
            }
        }
    }
}

enum AddOffsetsHandler {
    /// The group may be the first one: its client looks for the coordinator only after this request.
    static func handle(_ request: AddOffsetsToTxnRequest, _ call: Call) {
        CoordinatorTopic.groups.createIfMissing(call.shard.context) { add(request, call) }
    }

    private static func add(_ request: AddOffsetsToTxnRequest, _ call: Call) {
        func answer(_ code: ErrorCode) {
            let known = call.version < AddPartitionsHandler.firstVersionWithFenced ? code.forOldProducers : code
            call.answer(AddOffsetsToTxnResponse { $0.errorCode = known })
        }
        guard !request.transactionalId.isEmpty else { return answer(.invalidRequest) }
        guard let partition = CoordinatorTopic.groups.partition(of: request.groupId, in: call.shard.view) else {
            return answer(.coordinatorNotAvailable)
        }
        let producer = ProducerIdentity(id: request.producerId, epoch: request.producerEpoch)
        call.waitsForOthers()
        let offsets = TopicPartition(CoordinatorTopic.groups.name, partition)
        call.shard.transactions.add([offsets], to: request.transactionalId, producer, clientVersion: 0, then: answer)
    }
}
