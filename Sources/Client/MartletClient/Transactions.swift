// Transactions from Swift programs: records of several topics, and offsets of a group, are committed together or not at
// all.

import Basics
import ClientCore
import Environment
import Synchronization

extension Cluster {
    /// Makes a producer whose records belong to transactions. It takes over `transactionalId`: the brokers reject an
    /// older producer with this id, and abort its open transaction. So each copy of a program needs an id of its own,
    /// which it keeps over restarts.
    ///
    /// - Parameter timeout: time after which the cluster aborts a transaction by itself.
    public func transactionalProducer(
        _ transactionalId: String, _ options: ProducerOptions = ProducerOptions(), timeout: Duration = .seconds(60)
    ) async throws(ClusterError) -> TransactionalProducer {
        var settings = options.settings
        settings.acks = -1
        settings.transactionalId = transactionalId
        settings.transactionTimeout = timeout
        let made = TransactionalProducer(self, producer: await makeProducer(settings))
        try await made.run { producer, deadline, done in
            producer.beginTransactions(deadline: deadline, completion: done)
        }
        return made
    }
}

/// Writes records in transactions, one after the other.
public final class TransactionalProducer: Sendable {
    private let cluster: Cluster
    private let producer: Confined<Producer>
    private let records: ClusterProducer

    init(_ cluster: Cluster, producer: Confined<Producer>) {
        self.cluster = cluster
        self.producer = producer
        records = ClusterProducer(cluster, producer: producer)
    }

    deinit {
        let producer = producer
        cluster.loop.post { producer.value.close() }
    }

    /// Runs `body` in a transaction, and commits it when `body` returns. If `body` throws, or the commit fails, the
    /// transaction is aborted, and the call throws the error. After a timeout of the commit, the transaction may be
    /// committed nevertheless; its group members continue at the committed offsets. One task at a time may call this.
    @discardableResult
    public func transaction<Value: Sendable>(
        _ body: (ClusterTransaction) async throws -> Value
    ) async throws -> Value {
        let transaction = ClusterTransaction(producer, records: records)
        do {
            let value = try await body(transaction)
            try await run { producer, deadline, done in producer.commitTransaction(deadline: deadline, completion: done)
            }
            for member in transaction.members.all { await member.endTransaction(isCommitted: true) }
            return value
        } catch {
            // An error of the abort is dropped: the caller gets the first one, which has the reason.
            _ = try? await run { producer, deadline, done in
                producer.abortTransaction(deadline: deadline, completion: done)
            }
            for member in transaction.members.all { await member.endTransaction(isCommitted: false) }
            throw error
        }
    }

    func run(_ body: @escaping @Sendable (Producer, Instant, @escaping ResultHandler<Void>) -> Void)
        async throws(ClusterError)
    {
        try await cluster.loop.result { [producer] done in
            // The records of a transaction may take as long as their delivery.
            let deadline = producer.value.client.loop.now + producer.value.settings.deliveryTimeout
            body(producer.value, deadline, done)
        }
    }
}

/// An open transaction. Only the body of `TransactionalProducer.transaction` may use it.
public struct ClusterTransaction: Sendable {
    private let producer: Confined<Producer>
    private let records: ClusterProducer
    let members = Members()

    init(_ producer: Confined<Producer>, records: ClusterProducer) {
        self.producer = producer
        self.records = records
    }

    /// The members whose offsets belong to the transaction.
    final class Members: Sendable {
        private let state = Mutex<[GroupMember]>([])

        var all: [GroupMember] { state.withLock { $0 } }

        func add(_ member: GroupMember) {
            state.withLock { state in if !state.contains(where: { $0 === member }) { state.append(member) } }
        }
    }

    /// Writes a record. Its position is final when the transaction is committed.
    @discardableResult
    public func send(_ record: OutgoingRecord, to topic: String) async throws(ClusterError) -> RecordPosition {
        try await records.send(record, to: topic)
    }

    /// Writes records in order.
    @discardableResult
    public func send(_ records: [OutgoingRecord], to topic: String) async throws(ClusterError) -> [RecordPosition] {
        try await self.records.send(records, to: topic)
    }

    /// Makes the offsets of the records that `member` has processed part of the transaction. After a commit the group
    /// continues behind them. After an abort the member gets the records again. `commitInterval` of the member must be
    /// nil. A record counts as processed when the loop's body has completed; `through` adds the current one.
    public func commit(_ member: GroupMember, through record: IncomingRecord? = nil) async throws(ClusterError) {
        members.add(member)
        try await member.commit(in: producer, through: record)
    }
}
