// The partitions of a transaction. A partition appends records of a transaction only if the coordinator has the partition in its
// list: else it would never get a marker. Older clients add partitions by themselves. For newer ones the leader of the partition
// does it, before it appends their first record (KIP-890).

package import Basics
import Bytes
package import Coordination
package import WireProtocol

extension TransactionCoordinator {
    /// Adds partitions, and begins the transaction with the first ones.
    package mutating func addPartitions(
        _ partitions: Set<TopicPartition>, to id: String, _ producer: ProducerIdentity, clientVersion: Int16,
        _ token: ReplyToken<ErrorCode>,
        _ moment: Moment
    ) -> TransactionResult {
        var result = TransactionResult()
        add(partitions, to: id, producer, clientVersion: clientVersion, token, &result, moment)
        return result
    }

    mutating func add(
        _ partitions: Set<TopicPartition>, to id: String, _ producer: ProducerIdentity, clientVersion: Int16,
        _ token: ReplyToken<ErrorCode>,
        _ result: inout TransactionResult, _ moment: Moment
    ) {
        guard !id.isEmpty else { return result.answer(token, .invalidRequest) }
        switch find(id, producer) {
        case .failure(let rejection): result.answer(token, rejection.code)
        case .success(let known) where known.state.isEnding:
            wait(.add(partitions, producer, clientVersion: clientVersion, token), of: id, moment)
        case .success(let known) where known.state == .ongoing && known.partitions.isSuperset(of: partitions):
            result.answer(token, .none)
        case .success(let known):
            let next = known.adding(partitions, clientVersion: clientVersion, moment.wallClock)
            guard fits(id, next) else { return result.answer(token, .unknownServerError) }
            result.answer(token, .none)
            emit(id, next, &result, moment)
        }
    }

    /// Returns for each partition whether it belongs to the open transaction.
    package func verify(
        _ partitions: Set<TopicPartition>, in id: String, _ producer: ProducerIdentity,
        _ token: ReplyToken<[TopicPartition: ErrorCode]>
    ) -> TransactionResult {
        var result = TransactionResult()
        let known: Result<Transaction, Rejection> = id.isEmpty ? .failure(Rejection(code: .invalidRequest)) : find(id, producer)
        let results = partitions.map { partition -> (TopicPartition, ErrorCode) in
            switch known {
            case .failure(let rejection): (partition, rejection.code)
            case .success(let known) where known.state.isEnding: (partition, .concurrentTransactions)
            case .success(let known): (partition, known.partitions.contains(partition) ? .none : .transactionAbortable)
            }
        }
        result.answer(token, Dictionary(results) { first, _ in first })
        return result
    }

    struct Rejection: Error { var code: ErrorCode }

    private func find(_ id: String, _ producer: ProducerIdentity) -> Result<Transaction, Rejection> {
        guard let known = transactions[id], known.producerId == producer.id else {
            return .failure(Rejection(code: .invalidProducerIdMapping))
        }
        guard known.epoch == producer.epoch else { return .failure(Rejection(code: .producerFenced)) }
        return .success(known)
    }

    /// Whether the record of the transaction fits into a batch of the log.
    private func fits(_ id: String, _ transaction: Transaction) -> Bool {
        // A partition takes at most its topic's name and 12 bytes.
        let upperBound = transaction.partitions.reduce(200 + id.utf8.count) { $0 + $1.topic.utf8.count + 12 }
        guard upperBound > settings.recordBytesMax else { return true }
        let value = transaction.recordValue(version: settings.logVersion).encodedValue(version: settings.logVersion)
        return value.count + id.utf8.count + 200 <= settings.recordBytesMax
    }
}
