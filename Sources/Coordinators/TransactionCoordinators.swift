// The transaction coordinators: their configuration, and the way of a request to them, on this node or on another one.

package import Basics
import ClusterImage
import Configuration
package import Coordination
package import Environment
package import Metadata
package import Operations
import Peers
import Records
import Replicas
package import Transactions
package import WireProtocol

/// Owner: the loop.
package final class TransactionCoordinators {
    package typealias Decide<Reply: Sendable> = Question<TransactionCoordinator>.Decide<Reply>

    private let context: LoopContext
    private let driver: CoordinatorDriver<TransactionCoordinator>
    package let producerIds: ProducerIds
    /// Writes the ends of transactions to the partitions that this node leads.
    package let markerWriter: MarkerWriter

    package init(
        _ context: LoopContext, _ groups: GroupCoordinators, among drivers: PerLoop<CoordinatorDriver<TransactionCoordinator>>
    ) {
        self.context = context
        driver = CoordinatorDriver(.transactions(context.node.configuration), context, among: drivers)
        producerIds = ProducerIds(context.node, on: context.loop)
        markerWriter = MarkerWriter(context: context, groups: groups.driver)
        let markers = MarkerSender(context, driver, markerWriter)
        driver.perform = { [unowned self] effect, term in
            switch effect {
            case .writeMarkers(let end): markers.begin(end, term)
            case .abort(let id, let start):
                askWithProducerId(id) { core, freshId, token, moment in
                    core.abortOverdue(id, start: start, freshId: freshId, token, moment)
                } then: { _ in
                }
            }
        }
    }

    /// The number of transactional ids in each state, at the coordinators of this loop.
    package var states: [String: Int] { driver.cores.reduce(into: [:]) { $0.merge($1.states, uniquingKeysWith: +) } }

    package func updateView() { driver.updateView() }

    package func close() { driver.close() }

    /// Runs `decide` on the coordinator of a transactional id, then `then` in this loop.
    package func ask<Reply>(
        _ transactionalId: String, decide: @escaping Decide<Reply>, then: @escaping (Result<Reply, CoordinatorError>) -> Void
    ) { driver.ask(transactionalId, Question(decide, then: then)) }

    package func askAll<Reply>(_ decide: @escaping Decide<Reply>, then: @escaping (Result<[Reply], CoordinatorError>) -> Void) {
        driver.askAll(decide, then: then)
    }

    /// Runs `decide` on the coordinator of a transactional id, and again with a new producer id if the decision needs one.
    package func askWithProducerId<Reply>(
        _ transactionalId: String, freshId: Int64? = nil,
        decide:
            @escaping @Sendable (inout TransactionCoordinator, Int64?, ReplyToken<TransactionReply<Reply>>, Moment) ->
            TransactionResult,
        then: @escaping (Result<Reply, CoordinatorError>) -> Void
    ) {
        ask(transactionalId) { core, token, moment in
            decide(&core, freshId, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.decided(let reply)): then(.success(reply))
            case .failure(let error): then(.failure(error))
            case .success(.needsProducerId):
                // A request that has waited in the coordinator has lost its id. Its client asks again.
                guard freshId == nil else { return then(.failure(.loading)) }
                self.producerIds.next { id in
                    guard let id else { return then(.failure(.loading)) }
                    self.askWithProducerId(transactionalId, freshId: id, decide: decide, then: then)
                }
            }
        }
    }

    /// Adds partitions to a transaction whose coordinator is on this node.
    package func add(
        _ partitions: Set<TopicPartition>, to id: String, _ producer: ProducerIdentity, clientVersion: Int16,
        then: @escaping (ErrorCode) -> Void
    ) {
        ask(id) { core, token, moment in
            core.addPartitions(partitions, to: id, producer, clientVersion: clientVersion, token, moment)
        } then: { outcome in
            then(outcome.reply { $0 })
        }
    }

    // MARK: From the leaders of partitions

    /// Whether a log takes the first batch of a transaction of the older protocol only if the coordinator knows of it.
    package var verifiesPartitions: Bool {
        let (key, configuration) = ("transaction.partition.verification.enable", context.node.configuration)
        return context.view.image.brokerSetting(key, of: configuration.nodeId).map { isTrue($0) } ?? configuration.bool(key)
    }

    /// Asks the coordinator of a transaction whether partitions belong to it, or adds them. `then` gets the result of each partition.
    package func confirm(
        _ partitions: Set<TopicPartition>, in transactionalId: String, _ producer: ProducerIdentity, isNewProtocol: Bool,
        then: @escaping ([TopicPartition: ErrorCode]) -> Void
    ) {
        let answerAll = { (code: ErrorCode) in then(Dictionary(partitions.map { ($0, code) }) { first, _ in first }) }
        guard let coordinator = context.peers.coordinator(of: transactionalId, in: .transactions) else {
            return answerAll(.coordinatorNotAvailable)
        }
        guard coordinator != context.node.nodeId else {
            return confirmHere(partitions, in: transactionalId, producer, isNewProtocol: isNewProtocol, then: then)
        }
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
        context.peers.ask(coordinator, request, .transactions, timeout: .seconds(10), requiresAllFields: true) { response in
            guard let response, !response.errorCode.isError,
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
    package func confirmHere(
        _ partitions: Set<TopicPartition>, in transactionalId: String, _ producer: ProducerIdentity, isNewProtocol: Bool,
        then: @escaping ([TopicPartition: ErrorCode]) -> Void
    ) {
        let answerAll = { (code: ErrorCode) in then(Dictionary(partitions.map { ($0, code) }) { first, _ in first }) }
        guard !isNewProtocol else { return add(partitions, to: transactionalId, producer, clientVersion: 2, then: answerAll) }
        ask(transactionalId) { core, token, _ in
            core.verify(partitions, in: transactionalId, producer, token)
        } then: { outcome in
            switch outcome {
            case .success(let results): then(results)
            case .failure(let error): answerAll(error.code)
            }
        }
    }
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
    fileprivate static func transactions(_ node: NodeConfiguration) -> CoordinatorKind {
        let settings = TransactionSettings(node)
        return CoordinatorKind(
            topic: .transactions,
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
