// The settings of a producer, and the records and results that it exchanges with its owner.

package import Basics
package import Bytes
package import Records

/// Sizes and timeouts of a producer.
package struct ProducerSettings: Sendable {
    /// Whether records carry a producer id and sequence numbers, so that a repeated batch is stored once (KIP-98).
    package enum Idempotence: Sendable {
        /// Only if the broker supports it and `acks` is -1.
        case automatic
        case required
        case off
    }

    /// 0 for no response, 1 for the leader, -1 for all in-sync replicas.
    package var acks: Int16 = -1
    package var compression = CompressionType.none
    package var compressionLevel: Int?
    /// Batch size before compression. A larger record has a batch of its own.
    package var batchBytes = 256 << 10
    /// The maximum number of records per batch.
    package var batchRecords = Int.max
    /// Time that a batch that is not full waits for more records.
    package var linger = Duration.milliseconds(5)
    /// Limit of Produce requests in flight for each broker. With idempotence, up to 5 keep their order.
    package var maxInFlight = 5
    /// Limit of the size of a Produce request.
    package var requestBytes = 8 << 20
    /// Limit of the bytes of all undelivered records. Above it `send` fails.
    package var bufferBytes = 64 << 20
    /// Time after which an undelivered record fails.
    package var deliveryTimeout = Duration.seconds(120)
    /// Time that the broker may wait for the in-sync replicas.
    package var requestTimeout = Duration.seconds(30)
    package var idempotence = Idempotence.automatic
    /// The name by which a producer keeps its identity over restarts. With it all records belong to transactions.
    package var transactionalId: String?
    /// Time after which the cluster aborts a transaction by itself.
    package var transactionTimeout = Duration.seconds(60)

    package init() {}
}

/// A record for a producer.
package struct ProducerRecord: Sendable {
    /// If nil, the producer chooses the partition.
    package var partition: Int32?
    package var key: ByteSlice?
    /// Nil makes the record a tombstone.
    package var value: ByteSlice?
    package var headers: [RecordHeader]
    /// If nil, the producer takes the time of `send`.
    package var timestamp: Timestamp?
    /// A caller-defined number, such as an input line number, reported in `FailedRecords`. Either all records in a
    /// batch have one, or none do.
    package var tag: Int?

    package init(
        partition: Int32? = nil, key: ByteSlice? = nil, value: ByteSlice?, headers: [RecordHeader] = [],
        timestamp: Timestamp? = nil
    ) {
        self.partition = partition
        self.key = key
        self.value = value
        self.headers = headers
        self.timestamp = timestamp
    }

    /// Bytes that count against the producer's memory.
    var reservedBytes: Int { RecordBatchBuilder.maxSize(key: key, value: value, headers: headers) }
}

/// Records of one partition that failed and have no handler of their own.
package struct FailedRecords: Sendable {
    package var partition: TopicPartition
    package var error: ClientError
    package var count: Int
    /// The lowest tag of the records.
    package var firstTag: Int?

    package init(partition: TopicPartition, error: ClientError, count: Int, firstTag: Int?) {
        self.partition = partition
        self.error = error
        self.count = count
        self.firstTag = firstTag
    }
}

/// The position of a stored record.
package struct Delivery: Hashable, Sendable {
    package var topic: String
    package var partition: Int32
    /// -1 if the broker returned no offset: with acks=0, or for a batch that it had stored before.
    package var offset: Offset
    /// The timestamp of the record in the log.
    package var timestamp: Timestamp
}

/// Called once for a record, inside the producer's event loop.
package typealias DeliveryHandler = ResultHandler<Delivery>
