// Brings the end of a transaction to all its partitions: each gets a marker from its leader. The leaders of many transactions are asked
// together, one request at a time for each broker.
//
// A marker is sent until its partition has it or is deleted. The coordinator of a new epoch sends all markers again. One that
// reads its log again in the same epoch continues with the markers that are left: another marker for the same transaction could
// arrive when the producer has begun its next one, and end that, too. Owner: the loop of the coordinator.

import Basics
import Channel
import ClusterImage
import Coordination
import Environment
import Operations
import Peers
import Replicas
import Transactions
import WireProtocol

/// A transaction whose markers are being written.
final class MarkedTransaction {
    let end: TransactionMarkers
    let term: CoordinatorTerm
    var remaining: Set<TopicPartition>

    init(_ end: TransactionMarkers, _ term: CoordinatorTerm) {
        (self.end, self.term) = (end, term)
        remaining = Set(end.partitions)
    }
}

/// The markers that wait to be sent, by the broker that leads their partitions.
final class MarkerSender {
    struct Entry {
        let transaction: MarkedTransaction
        let partition: TopicPartition
    }

    /// Partitions that one request names.
    private static let requestMax = 5000
    /// Time before a marker is sent again.
    private static let backoff = Backoff(fixed: .milliseconds(50))

    private let context: LoopContext
    private let transactions: CoordinatorDriver<TransactionCoordinator>
    private let writer: MarkerWriter
    private var queues: [NodeId: [Entry]] = [:]
    /// Brokers with a request in flight.
    private var busy: Set<NodeId> = []
    /// The transactions with partitions that have no marker yet, by transactional id.
    private var unfinished: [String: MarkedTransaction] = [:]

    init(_ context: LoopContext, _ transactions: CoordinatorDriver<TransactionCoordinator>, _ writer: MarkerWriter) {
        (self.context, self.transactions, self.writer) = (context, transactions, writer)
    }

    /// Sends the markers of a transaction, unless this coordinator sends them already.
    func begin(_ end: TransactionMarkers, _ term: CoordinatorTerm) {
        if let known = unfinished[end.transactionalId], known.term == term { return }
        let transaction = MarkedTransaction(end, term)
        unfinished[end.transactionalId] = transaction
        route(transaction, transaction.remaining)
    }

    /// Nothing more is sent for `transaction`.
    private func forget(_ transaction: MarkedTransaction) {
        let id = transaction.end.transactionalId
        if unfinished[id] === transaction { unfinished[id] = nil }
    }

    /// Queues markers for the present leaders of `partitions`.
    private func route(_ transaction: MarkedTransaction, _ partitions: Set<TopicPartition>) {
        guard transactions.leads(transaction.term) else { return forget(transaction) }
        var leaders: Set<NodeId> = []
        var leaderless: Set<TopicPartition> = []
        for partition in partitions.sorted() {
            guard let found = context.view.topic(partition.topic)?.image.partitions[partition.partition] else {
                // The topic was deleted.
                transaction.remaining.remove(partition)
                continue
            }
            guard found.leader != .none else {
                leaderless.insert(partition)
                continue
            }
            queues[found.leader, default: []].append(Entry(transaction: transaction, partition: partition))
            leaders.insert(found.leader)
        }
        finishIfComplete(transaction)
        retry(transaction, leaderless)
        for leader in leaders.sorted() { sendMarkers(to: leader) }
    }

    private func retry(_ transaction: MarkedTransaction, _ partitions: Set<TopicPartition>) {
        guard !partitions.isEmpty else { return }
        _ = context.loop.schedule(at: context.loop.now + MarkerSender.backoff.delay) { [weak self] in
            self?.route(transaction, partitions)
        }
    }

    private func finishIfComplete(_ transaction: MarkedTransaction) {
        // In a later epoch of this coordinator other markers are on their way.
        guard transaction.remaining.isEmpty, transactions.leads(transaction.term) else { return }
        forget(transaction)
        let end = transaction.end
        let question = Question<TransactionCoordinator>({ $0.markersWritten(end, $1, $2) }, then: { _ in })
        transactions.ask(partition: transaction.term.partition, question)
    }

    /// Sends the next request to `leader`, unless one is in flight.
    private func sendMarkers(to leader: NodeId) {
        guard !busy.contains(leader), let waiting = queues.removeValue(forKey: leader) else { return }
        if waiting.count > MarkerSender.requestMax { queues[leader] = Array(waiting[MarkerSender.requestMax...]) }
        let entries = waiting.prefix(MarkerSender.requestMax).filter { transactions.leads($0.transaction.term) }
        guard !entries.isEmpty else { return sendMarkers(to: leader) }
        busy.insert(leader)
        context.peers.ask(leader, WriteTxnMarkersRequest(entries), .transactions, timeout: .seconds(30), here: writer.write) {
            self.busy.remove(leader)
            self.handle($0, to: entries)
            self.sendMarkers(to: leader)
        }
    }

    private func handle(_ response: WriteTxnMarkersResponse?, to entries: [Entry]) {
        var results: [Int64: [TopicPartition: ErrorCode]] = [:]
        for marker in response?.markers ?? [] {
            for topic in marker.topics {
                for partition in topic.partitions {
                    results[marker.producerId, default: [:]][TopicPartition(topic.name, partition.partitionIndex)] =
                        partition.errorCode
                }
            }
        }
        var again: [ObjectIdentifier: (transaction: MarkedTransaction, partitions: Set<TopicPartition>)] = [:]
        var touched: [ObjectIdentifier: MarkedTransaction] = [:]
        for entry in entries {
            let transaction = entry.transaction
            let code = results[transaction.end.producerId]?[entry.partition]
            switch code {
            // A partition that takes no markers took no records of the transaction either.
            case .some(.none), .unsupportedForMessageFormat, .unsupportedVersion:
                transaction.remaining.remove(entry.partition)
                touched[ObjectIdentifier(transaction)] = transaction
            case .invalidProducerEpoch, .transactionCoordinatorFenced:
                // A newer coordinator is at work: it ends the transaction.
                forget(transaction)
                context.logger.warning(
                    "coordinator", "a partition refused the end of a transaction",
                    [
                        ("transactionalId", transaction.end.transactionalId), ("partition", "\(entry.partition)"),
                        ("code", "\(code ?? .none)"),
                    ], atMostEvery: .seconds(10))
            default: again[ObjectIdentifier(transaction), default: (transaction, [])].partitions.insert(entry.partition)
            }
        }
        for transaction in touched.values.sorted(by: { $0.end.producerId < $1.end.producerId }) { finishIfComplete(transaction) }
        for (transaction, partitions) in again.values.sorted(by: { $0.transaction.end.producerId < $1.transaction.end.producerId })
        {
            retry(transaction, partitions)
        }
    }
}

extension WriteTxnMarkersRequest {
    fileprivate init(_ entries: [MarkerSender.Entry]) {
        self.init()
        let grouped = Dictionary(grouping: entries) { ObjectIdentifier($0.transaction) }
        markers = grouped.values.compactMap { entries -> WritableTxnMarker? in
            guard let transaction = entries.first?.transaction else { return nil }
            return WritableTxnMarker {
                $0.producerId = transaction.end.producerId
                $0.producerEpoch = transaction.end.epoch
                $0.transactionResult = transaction.end.isCommitted
                $0.coordinatorEpoch = transaction.term.epoch.rawValue
                $0.transactionVersion = Int8(clamping: transaction.end.version)
                $0.topics = Set(entries.map(\.partition)).byTopic.map { topic, partitions in
                    WritableTxnMarkerTopic {
                        $0.name = topic
                        $0.partitionIndexes = partitions
                    }
                }
            }
        }.sorted { $0.producerId < $1.producerId }
    }
}
