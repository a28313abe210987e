// What a produce request asks the coordinator of its transaction: all partitions in one question.

import Basics
import Environment
import Transactions
import WireProtocol

/// Owner: the loop of the request's connection.
final class TransactionQuestions {
    /// The first version of Produce of the newer protocol, whose clients add no partitions (KIP-890).
    private static let firstVersionWithNewProtocol: Int16 = 12
    /// The first version whose clients know TRANSACTION_ABORTABLE.
    private static let firstVersionWithAbortable: Int16 = 11

    let producer: ProducerIdentity
    private let transactionalId: String
    private let version: Int16
    private var waiting: [(partition: TopicPartition, completion: (ErrorCode) -> Void)] = []

    init(_ transactionalId: String, _ producer: ProducerIdentity, version: Int16) {
        self.transactionalId = transactionalId
        self.producer = producer
        self.version = version
    }

    var isNewProtocol: Bool { version >= TransactionQuestions.firstVersionWithNewProtocol }

    /// Asks about `partition`, together with the others of the same turn of the loop. The connection begins no later request before the
    /// answer: once the transaction is open, later batches of the producer need none, and would overtake those that wait for theirs.
    func ask(_ partition: TopicPartition, _ call: Call, completion: @escaping (ErrorCode) -> Void) {
        waiting.append((partition, completion))
        guard waiting.count == 1 else { return }
        call.pauseConnection()
        call.loop.runNext {
            let asked = self.waiting
            self.waiting = []
            call.shard.confirm(
                Set(asked.map(\.partition)), in: self.transactionalId, self.producer, isNewProtocol: self.isNewProtocol
            ) { codes in
                for (partition, completion) in asked { completion(codes[partition] ?? .unknownServerError) }
                call.resumeConnection()
            }
        }
    }

    /// Returns the error for the client. All clients repeat a request that found too few replicas; not all know the errors of a
    /// coordinator there.
    func clientError(for code: ErrorCode) -> ErrorCode {
        switch code {
        case .coordinatorLoadInProgress, .coordinatorNotAvailable, .notCoordinator: .notEnoughReplicas
        case .concurrentTransactions: isNewProtocol ? code : .notEnoughReplicas
        case .transactionAbortable: version < TransactionQuestions.firstVersionWithAbortable ? .invalidTxnState : code
        case .producerFenced: .invalidProducerEpoch
        default: code
        }
    }

    /// Returns a message with the coordinator's error; nil if the client gets this error itself.
    func reason(_ code: ErrorCode) -> String? {
        clientError(for: code) == code ? nil : "The coordinator of the transaction responded: \(code.message)"
    }
}
