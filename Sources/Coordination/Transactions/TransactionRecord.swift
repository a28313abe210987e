// The records of `__transaction_state`, in Kafka's format: one for each change of a transactional ID, a tombstone when
// it expires.

package import Basics
package import Bytes
import CoordinatorKit
package import KafkaProtocol
package import Records

package struct TransactionRecord: CoordinatorRecord, Equatable {
    package var transactionalId: String
    /// Nil for a tombstone.
    package var value: TransactionLogValue?
    /// The value's schema version, determined by the `transaction.version` feature.
    package var version: Int16

    package init(_ transactionalId: String, value: TransactionLogValue?, version: Int16) {
        self.transactionalId = transactionalId
        self.value = value
        self.version = version
    }

    package init(key: ByteSlice, value: ByteSlice?) throws(DecodeError) {
        transactionalId = try TransactionLogKey(decodingKey: key).transactionalId
        version = value.map { $0.count >= 2 ? $0.load(Int16.self, at: 0) : 0 } ?? 0
        guard let value else { return }
        let decoded = try TransactionLogValue(decodingValue: value)
        guard TransactionState(rawValue: decoded.transactionStatus) != nil else {
            throw DecodeError(.invalidValue("\(decoded.transactionStatus)"), position: 0, path: "TransactionStatus")
        }
        self.value = decoded
    }

    package var plain: PlainRecord {
        let key = TransactionLogKey { $0.transactionalId = transactionalId }
        return PlainRecord(key: key.encodedKey().array, value: value?.encodedValue(version: version).array)
    }
}

extension TransactionLogValue {
    package var partitions: Set<TopicPartition> {
        Set(
            (transactionPartitions ?? []).flatMap { topic in topic.partitionIds.map { TopicPartition(topic.topic, $0) }
            })
    }
}
