// The producer interface of simulated transactional clients, for both transaction protocol versions.

import Basics
import Bytes
import ClientCore
import Records

/// Writes in transactions. All calls are made inside the loop of its process, and completions run there.
protocol TransactionalProducer: AnyObject {
    /// Takes over the transactional id.
    func begin(deadline: Instant, completion: @escaping ResultHandler<Void>)
    func send(_ record: ProducerRecord, to partition: TopicPartition)
    /// Adds the group's offsets to the transaction.
    func add(
        _ offsets: [TopicPartition: Offset], of consumer: GroupConsumer, deadline: Instant,
        completion: @escaping ResultHandler<Void>
    )
    func commit(deadline: Instant, completion: @escaping ResultHandler<Void>)
    func abort(deadline: Instant, completion: @escaping ResultHandler<Void>)
}

extension TransactionalProducer {
    func send(_ value: ByteSlice, to partition: TopicPartition) {
        send(ProducerRecord(partition: partition.partition, value: value), to: partition)
    }
}

/// Wraps Martlet's producer, which uses transaction protocol version 2.
final class TransactionV2Producer: TransactionalProducer {
    private let producer: Producer
    /// The consumer with offsets in the open transaction.
    private var consumer: GroupConsumer?

    init(_ client: ClusterClient, transactionalId: String, timeout: Duration) {
        var settings = ProducerSettings()
        settings.idempotence = .required
        settings.deliveryTimeout = .seconds(20)
        settings.requestTimeout = .seconds(3)
        settings.linger = .zero
        settings.transactionalId = transactionalId
        settings.transactionTimeout = timeout
        producer = Producer(client, settings: settings)
    }

    func begin(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        producer.initTransactions(deadline: deadline, completion: completion)
    }

    func send(_ record: ProducerRecord, to partition: TopicPartition) {
        producer.send(record, to: partition.topic) { _ in }
    }

    func add(
        _ offsets: [TopicPartition: Offset], of consumer: GroupConsumer, deadline: Instant,
        completion: @escaping ResultHandler<Void>
    ) {
        self.consumer = consumer
        consumer.commit(in: producer, completion: completion)
    }

    func commit(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        producer.commitTransaction(deadline: deadline) { result in
            if case .success = result { self.end(isCommitted: true) }
            completion(result)
        }
    }

    func abort(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        producer.abortTransaction(deadline: deadline) { result in
            self.end(isCommitted: false)
            completion(result)
        }
    }

    private func end(isCommitted: Bool) {
        consumer?.endTransaction(isCommitted: isCommitted)
        consumer = nil
    }
}
