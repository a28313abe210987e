// ListTransactions and DescribeTransactions. Operators use them when something is stuck, so the responses do not wait
// for replication, and may show state that is not yet committed to `__transaction_state`.

import Basics
package import CoordinatorKit
package import KafkaProtocol

extension TransactionCoordinator {
    /// The number of transactional IDs in each state.
    package var states: [String: Int] { counts.reduce(into: [:]) { $0[$1.key.name] = $1.value } }

    package func list(_ token: ReplyToken<[ListedTransaction]>) -> TransactionResult {
        .responding(
            token, reply: transactions.map { ListedTransaction(transactionalId: $0.key, transaction: $0.value) },
            isImmediate: true)
    }

    package func describe(_ id: String, token: ReplyToken<DescribeTransactionsResponse.TransactionState>)
        -> TransactionResult
    {
        let state = DescribeTransactionsResponse.TransactionState {
            $0.transactionalId = id
            guard let known = transactions[id] else {
                $0.errorCode = id.isEmpty ? .invalidRequest : .transactionalIdNotFound
                return
            }
            $0.producerId = known.producerId
            $0.producerEpoch = known.epoch
            $0.transactionState = known.state.name
            $0.transactionTimeoutMs = known.timeoutMs
            $0.transactionStartTimeMs = known.startMs
            $0.topics = known.partitions.byTopic.map { topic, partitions in
                DescribeTransactionsResponse.TopicData {
                    $0.topic = topic
                    $0.partitions = partitions
                }
            }
        }
        return .responding(token, reply: state, isImmediate: true)
    }
}
