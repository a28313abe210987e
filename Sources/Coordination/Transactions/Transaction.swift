// A transactional ID with its producer and its last transaction. Each change makes a new value, and a record with all
// its fields.
//
// There are two protocols (KIP-890). In the older one a producer keeps its epoch over many transactions. In the newer
// one each transaction has an epoch of its own, so that a late request cannot change the next one: the end of a
// transaction bumps the epoch, and after the highest one the producer gets another ID.

package import Basics
package import KafkaProtocol

package struct Transaction: Hashable, Sendable {
    /// The last epoch that a producer gets. The next one is only for a marker.
    package static let maxEpoch = Int16.max - 1

    package var producerId: Int64
    /// The producer ID before the last change.
    package var previousProducerId: Int64 = -1
    /// The producer ID after the end of the transaction; -1 if it does not change.
    package var nextProducerId: Int64 = -1
    /// -1 until the first InitProducerId is answered. Only increases for one `producerId`.
    package var epoch: Int16
    /// The epoch before the last change, for a producer that repeats its request; -1 if no producer may. The record has
    /// it only in the state `empty`, in a field that Kafka does not know.
    package var lastEpoch: Int16 = -1
    package var timeoutMs: Int32
    /// A decision is never changed: `prepareCommit` only becomes `completeCommit`, and `prepareAbort` only
    /// `completeAbort`.
    package var state = TransactionState.empty
    /// Only grow while the state is `ongoing`, and stay until all have their markers.
    package var partitions: Set<TopicPartition> = []
    /// When the first partition was added, in wall-clock milliseconds; -1 without a transaction.
    package var startMs: Int64 = -1
    package var changedMs: Int64
    /// The transaction's `transaction.version` level; 2 is the KIP-890 protocol.
    package var clientVersion: Int16 = 0

    package init(producerId: Int64, epoch: Int16, timeoutMs: Int32, at time: Timestamp) {
        self.producerId = producerId
        self.epoch = epoch
        self.timeoutMs = timeoutMs
        changedMs = time.milliseconds
    }

    package var isEpochExhausted: Bool { epoch >= Transaction.maxEpoch }
    /// Whether the transaction never times out, since an external program decides on its end (KIP-939).
    package var hasNoTimeout: Bool { timeoutMs == .max }

    // MARK: Log

    package init(_ value: TransactionLogValue) {
        producerId = value.producerId
        previousProducerId = value.previousProducerId
        nextProducerId = value.nextProducerId
        epoch = value.producerEpoch
        timeoutMs = value.transactionTimeoutMs
        state = TransactionState(rawValue: value.transactionStatus) ?? .empty
        partitions = state == .empty ? [] : value.partitions
        startMs = value.transactionStartTimestampMs
        changedMs = value.transactionLastUpdateTimestampMs
        clientVersion = value.clientTransactionVersion
        lastEpoch = value.lastProducerEpoch
    }

    /// Returns the value of the record in this version.
    package func recordValue(version: Int16) -> TransactionLogValue {
        TransactionLogValue {
            $0.producerId = producerId
            $0.producerEpoch = epoch
            $0.transactionTimeoutMs = timeoutMs
            $0.transactionStatus = state.rawValue
            $0.transactionPartitions = state == .empty ? nil : Transaction.listed(partitions)
            $0.transactionLastUpdateTimestampMs = changedMs
            $0.transactionStartTimestampMs = startMs
            guard version >= 1 else { return }
            $0.previousProducerId = previousProducerId
            $0.nextProducerId = nextProducerId
            $0.clientTransactionVersion = clientVersion
            if state == .empty { $0.lastProducerEpoch = lastEpoch }
        }
    }

    private static func listed(_ partitions: Set<TopicPartition>) -> [TransactionLogValue.PartitionsSchema] {
        partitions.byTopic.map { topic, partitions in
            .init {
                $0.topic = topic
                $0.partitionIds = partitions
            }
        }
    }

    // MARK: Changes

    /// Checks a transition made by this coordinator. Replayed records are not checked, because other software may have
    /// written them.
    func assertValidTransition(_ former: Transaction) {
        precondition(
            former.state != .prepareCommit || state == .completeCommit, "a decision to commit is never changed")
        precondition(former.state != .prepareAbort || state == .completeAbort, "a decision to abort is never changed")
        precondition(producerId != former.producerId || epoch >= former.epoch, "the epoch of a producer only rises")
        precondition(
            former.state != .ongoing || (!state.hasNoTransaction && partitions.count >= former.partitions.count),
            "an open transaction keeps its partitions until they have their markers")
    }

    /// Returns the state after InitProducerId: the producer has the next epoch or, after the last one, the new ID
    /// `freshId`. `expected` is the epoch in the request; nil for a new process, after which no older process can
    /// repeat its request.
    func initialized(timeoutMs: Int32, expected: Int16?, freshId: Int64?, time: Timestamp) -> Transaction {
        var next = changed(to: .empty, time: time)
        next.timeoutMs = timeoutMs
        next.partitions = []
        next.startMs = -1
        if let freshId {
            next.producerId = freshId
            next.epoch = 0
        } else if expected == nil || expected == epoch || epoch < 0 {
            next.epoch = epoch + 1
        } else {
            // The response to the last request was lost.
            return next
        }
        next.lastEpoch = expected == nil ? -1 : epoch
        return next
    }

    /// Returns the state with these partitions, too. The first ones begin the transaction.
    func adding(_ added: Set<TopicPartition>, clientVersion: Int16, time: Timestamp) -> Transaction {
        var next = changed(to: .ongoing, time: time)
        if state.hasNoTransaction { next.startMs = time.milliseconds }
        next.partitions.formUnion(added)
        next.clientVersion = clientVersion
        return next
    }

    /// Returns the state after the decision to commit or abort. `freshId` is the producer ID of the next transaction,
    /// if this one has no epochs left.
    func ending(isCommitted: Bool, clientVersion: Int16, freshId: Int64?, time: Timestamp) -> Transaction {
        var next = changed(to: isCommitted ? .prepareCommit : .prepareAbort, time: time)
        if clientVersion >= 2 {
            next.lastEpoch = epoch
            if epoch < .max { next.epoch = epoch + 1 }
        }
        if state.hasNoTransaction { next.startMs = time.milliseconds }
        next.nextProducerId = freshId ?? -1
        next.clientVersion = clientVersion
        return next
    }

    /// Returns the state after a coordinator-initiated abort, caused by a timeout or a new producer instance. The
    /// markers' epoch fences the old producer.
    func fenced(serverVersion: Int16, freshId: Int64?, time: Timestamp) -> Transaction {
        guard serverVersion < 2 else {
            return ending(isCommitted: false, clientVersion: serverVersion, freshId: freshId, time: time)
        }
        var next = ending(isCommitted: false, clientVersion: 0, freshId: nil, time: time)
        if epoch < .max { next.epoch = epoch + 1 }
        next.lastEpoch = -1
        return next
    }

    /// Returns the state when all partitions have their markers.
    func ended(_ time: Timestamp) -> Transaction {
        precondition(state.isEnding, "only a transaction with a decision is completed")
        var next = changed(to: state == .prepareCommit ? .completeCommit : .completeAbort, time: time)
        next.partitions = []
        if clientVersion >= 2, nextProducerId >= 0 {
            next.producerId = nextProducerId
            next.epoch = 0
        }
        next.nextProducerId = -1
        return next
    }

    private func changed(to state: TransactionState, time: Timestamp) -> Transaction {
        var next = self
        next.state = state
        next.previousProducerId = producerId
        next.changedMs = time.milliseconds
        return next
    }
}

extension Set<TopicPartition> {
    /// The partition numbers by topic, sorted.
    package var byTopic: [(topic: String, partitions: [Int32])] {
        Dictionary(grouping: self, by: \.topic).map { ($0.key, $0.value.map(\.partition).sorted()) }.sorted {
            $0.topic < $1.topic
        }
    }
}
