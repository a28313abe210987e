// Lists, describes and aborts transactions (KIP-664), using both coordinator state and the producer state of
// partitions.

package import Basics
package import ClientCore
import Environment
import KafkaProtocol

package struct ListedTransactionalId: Hashable, Sendable {
    package var transactionalId: String
    package var producerId: Int64
    /// The Kafka state name, such as `Ongoing`.
    package var state: String
    package var coordinator: NodeId
}

package struct DescribedTransaction: Sendable {
    package var transactionalId: String
    package var producerId: Int64
    package var epoch: Int16
    package var state: String
    package var timeout: Duration
    /// Nil if no transaction is open.
    package var start: Timestamp?
    package var partitions: [TopicPartition]
}

/// A transaction that is open in a partition.
package struct OpenTransaction: Hashable, Sendable {
    package var partition: TopicPartition
    package var producerId: Int64
    package var epoch: Int16
    package var coordinatorEpoch: Int32
    package var start: Offset
    /// Time of the last record.
    package var lastTimestamp: Timestamp
}

extension Admin {
    /// Returns the cluster's transactional IDs, sorted. An empty `states` matches all states. `minAge` excludes
    /// transactions that have been open for less time.
    package func listTransactions(
        states: [String] = [], minAge: Duration? = nil, completion: @escaping ResultHandler<[ListedTransactionalId]>
    ) {
        let request = ListTransactionsRequest {
            $0.stateFilters = states
            $0.durationFilter = minAge?.wholeMilliseconds ?? -1
        }
        sendToAllBrokers(request, code: \.errorCode, completion: sorting(by: \.transactionalId, completion: completion))
        {
            response, node in
            response.transactionStates.map {
                ListedTransactionalId(
                    transactionalId: $0.transactionalId, producerId: $0.producerId, state: $0.transactionState,
                    coordinator: node)
            }
        }
    }

    /// Describes the transactional ID that `coordinator` was created for.
    package func describeTransaction(
        _ coordinator: CoordinatorClient, completion: @escaping ResultHandler<DescribedTransaction>
    ) {
        let request = DescribeTransactionsRequest { $0.transactionalIds = [coordinator.key] }
        send(request, over: coordinator, code: \.transactionStates.first?.errorCode, completion: completion) {
            response throws(ClientError) in
            let subject = "transactional id '\(coordinator.key)'"
            guard let state = response.transactionStates.first else {
                throw .refused(.unknownServerError, subject: subject, message: nil)
            }
            try state.errorCode.check(subject)
            return DescribedTransaction(
                transactionalId: state.transactionalId, producerId: state.producerId, epoch: state.producerEpoch,
                state: state.transactionState, timeout: .milliseconds(Int64(state.transactionTimeoutMs)),
                start: state.transactionStartTimeMs < 0 ? nil : Timestamp(milliseconds: state.transactionStartTimeMs),
                partitions: state.topics.flatMap { topic in topic.partitions.map { TopicPartition(topic.topic, $0) } }
                    .sorted())
        }
    }

    /// Aborts a transactional ID's open transaction by initializing a new producer, which fences the old one.
    package func fenceProducer(_ coordinator: CoordinatorClient, completion: @escaping ResultHandler<Void>) {
        let request = InitProducerIdRequest {
            $0.transactionalId = coordinator.key
            $0.transactionTimeoutMs = 1
        }
        send(request, over: coordinator, code: \.errorCode, completion: completion) { response throws(ClientError) in
            // The coordinator has begun to abort the transaction.
            if response.errorCode == .concurrentTransactions { return }
            try response.errorCode.check("transactional id '\(coordinator.key)'")
        }
    }

    // MARK: Partition producer state

    /// Queries the partition leaders for open transactions.
    package func openTransactions(
        in partitions: [TopicPartition], completion: @escaping ResultHandler<[OpenTransaction]>
    ) {
        retryingOnLeaderChange(of: Set(partitions.map(\.topic)).sorted(), completion: completion) { done in
            describeProducers(in: partitions, completion: done)
        }
    }

    private func describeProducers(
        in partitions: [TopicPartition], completion: @escaping ResultHandler<[OpenTransaction]>
    ) {
        let leaders = Dictionary(grouping: partitions) { client.metadata.leader(of: $0) ?? .none }
        if let offline = leaders[.none]?.first {
            return client.loop.runNext {
                completion(.failure(.refused(.leaderNotAvailable, subject: "\(offline)", message: nil)))
            }
        }
        guard !leaders.isEmpty else { return client.loop.runNext { completion(.success([])) } }
        gatherAll(leaders, completion: sorting(by: \.partition, completion: completion)) { entry, done in
            let request = DescribeProducersRequest {
                $0.topics = byTopic(entry.value).map { topic in
                    DescribeProducersRequest.TopicRequest {
                        $0.name = topic.topic
                        $0.partitionIndexes = topic.numbers
                    }
                }
            }
            send(request, to: .leader(entry.key, of: entry.value), completion: done) { response throws(ClientError) in
                var found: [OpenTransaction] = []
                for topic in response.topics {
                    for partition in topic.partitions {
                        let name = TopicPartition(topic.name, partition.partitionIndex)
                        try partition.errorCode.check("\(name)", message: partition.errorMessage)
                        found += partition.activeProducers.compactMap { OpenTransaction(name, producer: $0) }
                    }
                }
                return found
            }
        }
    }

    /// Writes an abort marker to one partition. The transaction's other partitions are not affected.
    package func abort(_ transaction: OpenTransaction, completion: @escaping ResultHandler<Void>) {
        let partition = transaction.partition
        retryingOnLeaderChange(of: [partition.topic], completion: completion) { done in
            writeAbort(transaction, completion: done)
        }
    }

    private func writeAbort(_ transaction: OpenTransaction, completion: @escaping ResultHandler<Void>) {
        let partition = transaction.partition
        let request = WriteTxnMarkersRequest {
            $0.markers = [
                WriteTxnMarkersRequest.WritableTxnMarker {
                    $0.producerId = transaction.producerId
                    $0.producerEpoch = transaction.epoch
                    $0.transactionResult = false
                    $0.coordinatorEpoch = max(0, transaction.coordinatorEpoch)
                    $0.topics = [
                        WriteTxnMarkersRequest.WritableTxnMarkerTopic {
                            $0.name = partition.topic
                            $0.partitionIndexes = [partition.partition]
                        }
                    ]
                }
            ]
        }
        guard let leader = client.metadata.leader(of: partition) else {
            return client.loop.runNext {
                completion(.failure(.refused(.leaderNotAvailable, subject: "\(partition)", message: nil)))
            }
        }
        send(request, to: .leader(leader, of: [partition]), completion: completion) { response throws(ClientError) in
            let code = response.markers.first?.topics.first?.partitions.first?.errorCode ?? .unknownServerError
            try code.check("\(partition)")
        }
    }
}

extension OpenTransaction {
    fileprivate init?(_ partition: TopicPartition, producer: DescribeProducersResponse.ProducerState) {
        guard producer.currentTxnStartOffset >= 0 else { return nil }
        self.init(
            partition: partition, producerId: producer.producerId, epoch: Int16(clamping: producer.producerEpoch),
            coordinatorEpoch: producer.coordinatorEpoch, start: Offset(producer.currentTxnStartOffset),
            lastTimestamp: Timestamp(milliseconds: producer.lastTimestamp))
    }
}
