// AddPartitionsToTxn and AddOffsetsToTxn. Clients send the older AddPartitionsToTxn versions, with one transaction
// each. Partition leaders send the newer ones to add or verify partitions (KIP-890).

import Basics
import ClusterImage
import Configuration
import CoordinatorRuntime
import KafkaProtocol
import Peers
import ReplicaManagement
import Transactions

enum AddPartitionsHandler {
    private typealias Result = AddPartitionsToTxnResponse.AddPartitionsToTxnResult
    private typealias Transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction

    /// The first version that nodes send to each other.
    static let firstInterBrokerVersion: Int16 = 4
    /// The first version that supports PRODUCER_FENCED.
    static let firstVersionWithFenced: Int16 = 2

    static func handle(_ request: AddPartitionsToTxnRequest, call: Call) {
        call.startRemoteTime()
        guard call.version < firstInterBrokerVersion else { return handleAll(request.transactions, call: call) }
        let transaction = Transaction {
            $0.transactionalId = request.v3AndBelowTransactionalId
            $0.producerId = request.v3AndBelowProducerId
            $0.producerEpoch = request.v3AndBelowProducerEpoch
            $0.topics = request.v3AndBelowTopics
        }
        handle(transaction, call: call) { result in
            call.respond(AddPartitionsToTxnResponse { $0.resultsByTopicV3AndBelow = result.topicResults })
        }
    }

    private static func handleAll(_ transactions: [Transaction], call: Call) {
        gather(transactions) { transaction, done in
            handle(transaction, call: call, completion: done)
        } completion: { results in
            call.respond(AddPartitionsToTxnResponse { $0.resultsByTransaction = results })
        }
    }

    /// Adds the partitions at this node's transaction coordinator. For `verifyOnly`, it only checks that they are
    /// already in the transaction, which is what `addOrVerifyLocally` does without transaction version 2. Brokers add
    /// partitions only for producers that use transaction version 2; a client that adds its own is recorded as version
    /// 0.
    private static func handle(_ transaction: Transaction, call: Call, completion: @escaping (Result) -> Void) {
        let partitions = Set(
            transaction.topics.flatMap { topic in topic.partitions.map { TopicPartition(topic.name, $0) } })
        let partitionErrors = partitionErrors(partitions, call: call)
        // If any partition is invalid, none is added.
        guard partitionErrors.isEmpty else {
            return completion(result(transaction) { partitionErrors[$0] ?? .operationNotAttempted })
        }
        let producer = ProducerIdentity(id: transaction.producerId, epoch: transaction.producerEpoch)
        let id = transaction.transactionalId
        guard !id.isEmpty else { return completion(result(transaction) { _ in .invalidRequest }) }
        guard !transaction.verifyOnly else {
            return call.shard.transactions.addOrVerifyLocally(
                partitions, in: id, producer: producer, isTransactionV2: false
            ) { codes in
                completion(result(transaction) { codes[$0] ?? .unknownServerError })
            }
        }
        let transactionVersion: Int16 = call.version >= firstInterBrokerVersion ? 2 : 0
        call.shard.transactions.add(partitions, to: id, producer: producer, clientVersion: transactionVersion) { code in
            completion(result(transaction) { _ in call.version < firstVersionWithFenced ? code.forOldProducers : code })
        }
    }

    /// Returns errors for partitions that cannot join a transaction. Clients may not add internal topics; they use
    /// AddOffsetsToTxn for offsets.
    private static func partitionErrors(_ partitions: Set<TopicPartition>, call: Call) -> [TopicPartition: ErrorCode] {
        var partitionErrors: [TopicPartition: ErrorCode] = [:]
        for partition in partitions {
            if call.version < firstInterBrokerVersion, TopicName.isInternal(partition.topic) {
                partitionErrors[partition] = .topicAuthorizationFailed
            } else if call.shard.view.topic(partition.topic)?.image.partitions[partition.partition] == nil {
                partitionErrors[partition] = .unknownTopicOrPartition
            }
        }
        return partitionErrors
    }

    private static func result(_ transaction: Transaction, code: (TopicPartition) -> ErrorCode) -> Result {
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
    /// `__consumer_offsets` may not exist yet, because the client looks up the group coordinator only after this
    /// request.
    static func handle(_ request: AddOffsetsToTxnRequest, call: Call) {
        CoordinatorTopic.groups.createIfMissing(call.shard.context) { add(request, call: call) }
    }

    private static func add(_ request: AddOffsetsToTxnRequest, call: Call) {
        func respond(_ code: ErrorCode) {
            let clientCode = call.version < AddPartitionsHandler.firstVersionWithFenced ? code.forOldProducers : code
            call.respond(AddOffsetsToTxnResponse { $0.errorCode = clientCode })
        }
        guard !request.transactionalId.isEmpty else { return respond(.invalidRequest) }
        guard let partition = CoordinatorTopic.groups.partition(of: request.groupId, in: call.shard.view) else {
            return respond(.coordinatorNotAvailable)
        }
        let producer = ProducerIdentity(id: request.producerId, epoch: request.producerEpoch)
        call.startRemoteTime()
        let offsets = TopicPartition(CoordinatorTopic.groups.name, partition)
        call.shard.transactions.add(
            [offsets], to: request.transactionalId, producer: producer, clientVersion: 0, completion: respond)
    }
}
