// The transaction coordinators: their configuration, and the way of a request to them, on this node or on another one.

import Basics
import ClusterImage
import Configuration
import Coordination
import Environment
import Metadata
import Records
import Replicas
import Transactions
import WireProtocol

typealias TransactionDriver = CoordinatorDriver<TransactionCoordinator>

extension TransactionCoordinator: ServedCore {
    static var topic: CoordinatorTopic { .transactions }
    static func driver(of shard: Shard) -> TransactionDriver { shard.transactions }
}

extension TransactionSettings {
    fileprivate init(_ node: NodeConfiguration) {
        self.init()
        timeoutMaxMs = Int32(clamping: node.int("transaction.max.timeout.ms"))
        idExpiration = .milliseconds(Int64(node.int("transactional.id.expiration.ms")))
        idExpirationCheckInterval = .milliseconds(Int64(node.int("transaction.remove.expired.transaction.cleanup.interval.ms")))
    }

    /// Returns the settings with the values that can change while the node runs.
    fileprivate func current(in view: ClusterView) -> TransactionSettings {
        var settings = self
        if let topic = view.topic(CoordinatorTopic.transactions.name) {
            settings.recordBytesMax = topic.configuration.messageBytesMax
        }
        settings.version = view.image.features["transaction.version"] ?? 0
        return settings
    }
}

extension CoordinatorKind<TransactionCoordinator> {
    static func transactions(_ node: NodeConfiguration) -> CoordinatorKind {
        let settings = TransactionSettings(node)
        return CoordinatorKind(
            topic: CoordinatorTopic.transactions.name,
            compression: .none,
            batchBytesMax: { settings.current(in: $0).recordBytesMax },
            commitTimeout: .milliseconds(Int64(node.int("offsets.commit.timeout.ms"))),
            makeCore: { TransactionCoordinator(settings.current(in: $0)) },
            updateView: { core, view, _ in
                core.settings = settings.current(in: view)
                return TransactionResult()
            })
    }
}

extension Shard {
    /// Runs `decide` on the coordinator of a transactional id, and again with a new producer id if the decision needs one.
    func decideTransaction(
        _ transactionalId: String,
        _ decide: @escaping @Sendable (inout TransactionCoordinator, Int64?, ReplyToken, Moment) -> TransactionResult,
        freshId: Int64? = nil, then: @escaping (TransactionDriver.Outcome) -> Void
    ) {
        guard let partition = coordinatorPartition(of: transactionalId, .transactions) else {
            return then(.failure(.notCoordinator))
        }
        runOnCoordinator(TransactionCoordinator.self, partition) { core, token, moment in
            decide(&core, freshId, token, moment)
        } then: { outcome in
            guard case .success(.needsProducerId) = outcome, freshId == nil else { return then(outcome) }
            self.producerIds.next { id in
                guard let id else { return then(.failure(.loading)) }
                self.decideTransaction(transactionalId, decide, freshId: id, then: then)
            }
        }
    }

    // MARK: From the leaders of partitions

    /// Asks the coordinator of a transaction whether partitions belong to it, or adds them. `then` gets the result of each partition.
    func confirm(
        _ partitions: Set<TopicPartition>, in transactionalId: String, _ producer: ProducerIdentity, isNewProtocol: Bool,
        then: @escaping ([TopicPartition: ErrorCode]) -> Void
    ) {
        let answerAll = { (code: ErrorCode) in then(Dictionary(partitions.map { ($0, code) }) { first, _ in first }) }
        guard let number = coordinatorPartition(of: transactionalId, .transactions),
            let leader = view.topic(CoordinatorTopic.transactions.name)?.image.partitions[number]?.leader
        else { return answerAll(.coordinatorNotAvailable) }
        guard leader != node.nodeId else {
            return confirmHere(partitions, in: transactionalId, producer, isNewProtocol: isNewProtocol, then: then)
        }
        guard let endpoint = replicas.interBrokerEndpoint(of: leader) else { return answerAll(.coordinatorNotAvailable) }
        let address = SocketAddress(host: endpoint.host, port: endpoint.port)
        let request = AddPartitionsToTxnRequest {
            $0.transactions = [
                AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction {
                    $0.transactionalId = transactionalId
                    $0.producerId = producer.id
                    $0.producerEpoch = producer.epoch
                    $0.verifyOnly = !isNewProtocol
                    $0.topics = partitions.byTopic.map { topic, partitions in
                        AddPartitionsToTxnRequest.AddPartitionsToTxnTopic {
                            $0.name = topic
                            $0.partitions = partitions
                        }
                    }
                }
            ]
        }
        nodePeers.send(request, to: address, .transactions, timeout: .seconds(10), requiresAllFields: true) { result in
            guard case .success(let response) = result, !response.errorCode.isError,
                let transaction = response.resultsByTransaction.first
            else { return answerAll(.coordinatorNotAvailable) }
            let pairs = transaction.topicResults.flatMap { topic in
                topic.resultsByPartition.map { (TopicPartition(topic.name, $0.partitionIndex), $0.partitionErrorCode) }
            }
            let results = Dictionary(pairs) { first, _ in first }
            then(Dictionary(partitions.map { ($0, results[$0] ?? .coordinatorNotAvailable) }) { first, _ in first })
        }
    }

    /// Asks a coordinator on this node whether partitions belong to a transaction, or adds them. `then` gets the result of each
    /// partition.
    func confirmHere(
        _ partitions: Set<TopicPartition>, in transactionalId: String, _ producer: ProducerIdentity, isNewProtocol: Bool,
        then: @escaping ([TopicPartition: ErrorCode]) -> Void
    ) {
        let answerAll = { (code: ErrorCode) in then(Dictionary(partitions.map { ($0, code) }) { first, _ in first }) }
        decideTransaction(transactionalId) { core, _, token, moment in
            isNewProtocol
                ? core.addPartitions(partitions, to: transactionalId, producer, clientVersion: 2, token, moment)
                : core.verify(partitions, in: transactionalId, producer, token)
        } then: { outcome in
            switch outcome {
            case .success(.verified(let results)): then(results)
            case .success(.added(let code)): answerAll(code)
            case .success: answerAll(.unknownServerError)
            case .failure(let error): answerAll(error.code)
            }
        }
    }
}

extension Set<TopicPartition> {
    /// The partition numbers by topic, sorted.
    var byTopic: [(topic: String, partitions: [Int32])] {
        Dictionary(grouping: self, by: \.topic).map { ($0.key, $0.value.map(\.partition).sorted()) }.sorted { $0.topic < $1.topic }
    }
}
