// What a produce request asks the coordinator of its transaction: all partitions in one question.

import Basics
import Coordinators
import Environment
import Log
import Operations
import Records
import Replication
import Transactions
import WireProtocol

/// Owner: the loop of the request's connection.
final class TransactionQuestions {
    /// The first version of Produce of the newer protocol, whose clients add no partitions (KIP-890).
    private static let firstVersionWithNewProtocol: Int16 = 12
    /// The first version whose clients know TRANSACTION_ABORTABLE.
    private static let firstVersionWithAbortable: Int16 = 11

    private let transactionalId: String
    private let call: Call
    /// That of the first batch; all others must have its id.
    private var producer: ProducerIdentity?
    private var waiting: [(partition: TopicPartition, completion: (ErrorCode) -> Void)] = []

    init(_ transactionalId: String, _ call: Call) { (self.transactionalId, self.call) = (transactionalId, call) }

    private var version: Int16 { call.version }
    private var isNewProtocol: Bool { version >= TransactionQuestions.firstVersionWithNewProtocol }

    /// The check for a request without a transactional id.
    static func refuseAll(
        _: AppendOperation, _: BatchHeader, _: Partition, then: @escaping (Result<AppendOrigin, any Error>) -> Void
    ) {
        then(.failure(ProduceError(code: .transactionalIdAuthorizationFailed)))
    }

    /// Admits a batch whose transaction is open in the log. For the first batch of a transaction the coordinator is asked before.
    func check(
        _ operation: AppendOperation, _ header: BatchHeader, _ replica: Partition,
        then: @escaping (Result<AppendOrigin, any Error>) -> Void
    ) {
        let first = producer ?? ProducerIdentity(id: header.producerId, epoch: header.producerEpoch)
        producer = first
        guard first.id == header.producerId else { return then(.failure(ProduceError(code: .invalidProducerIdMapping))) }
        guard call.shard.transactions.verifiesPartitions || isNewProtocol else { return then(.success(.trusted)) }
        let admission = replica.log.admitTransaction(
            of: header.producerId, epoch: header.producerEpoch, sequence: header.baseSequence, isNewProtocol: isNewProtocol)
        switch admission {
        case .fenced: then(.failure(ProduceError(code: .invalidProducerEpoch)))
        case .known: then(.success(.producer()))
        case .needsCoordinator(let permit):
            operation.startWaiting()
            ask(replica.id, of: first) { [self] code in
                guard code.isError else { return then(.success(.producer(permit: permit))) }
                then(.failure(ProduceError(code: clientError(for: code), message: reason(code))))
            }
        }
    }

    /// Asks about `partition`, together with the others of the same turn of the loop. The connection begins no later request before the
    /// answer: once the transaction is open, later batches of the producer need none, and would overtake those that wait for theirs.
    private func ask(_ partition: TopicPartition, of producer: ProducerIdentity, completion: @escaping (ErrorCode) -> Void) {
        waiting.append((partition, completion))
        guard waiting.count == 1 else { return }
        call.pauseConnection()
        call.loop.runNext { [call] in
            let asked = self.waiting
            self.waiting = []
            call.shard.transactions.confirm(
                Set(asked.map(\.partition)), in: self.transactionalId, producer, isNewProtocol: self.isNewProtocol
            ) { codes in
                for (partition, completion) in asked { completion(codes[partition] ?? .unknownServerError) }
                call.resumeConnection()
            }
        }
    }

    /// Returns the error for the client. All clients repeat a request that found too few replicas; not all know the errors of a
    /// coordinator there.
    private func clientError(for code: ErrorCode) -> ErrorCode {
        switch code {
        case .coordinatorLoadInProgress, .coordinatorNotAvailable, .notCoordinator: .notEnoughReplicas
        case .concurrentTransactions: isNewProtocol ? code : .notEnoughReplicas
        case .transactionAbortable: version < TransactionQuestions.firstVersionWithAbortable ? .invalidTxnState : code
        case .producerFenced: .invalidProducerEpoch
        default: code
        }
    }

    /// Returns a message with the coordinator's error; nil if the client gets this error itself.
    private func reason(_ code: ErrorCode) -> String? {
        clientError(for: code) == code ? nil : "The coordinator of the transaction responded: \(code.message)"
    }
}
