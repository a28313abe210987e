// Transactional producers that write keys and tombstones to the topics of `ClusterScenario`. A producer exits at its
// first error, or after a few transactions, and another takes over its transactional ID.
//
// - T1: A committed transaction has all its records, with commit markers. An aborted one has no committed record.
// - T4: Every transactional ID commits again after the faults.

import Partitions
import Log
import Broker
import Basics
import Bytes
import ClientCore

final class KeyedTransactions {
    fileprivate struct Transaction {
        let id: String
        /// `doubtful` is the result of `producersWithLostTransactions` when the value was sent.
        var values: [(partition: TopicPartition, value: [UInt8], doubtful: Set<Int64>)] = []
        let isCommit: Bool
    }

    fileprivate let cluster: SimulatedCluster
    fileprivate let source: RecordSource
    fileprivate let random: RandomStream
    /// The transactions whose end was confirmed.
    fileprivate var ended: [Transaction] = []
    private var writers: [KeyedWriter?] = [nil, nil, nil]
    private let maxTransactionsPerWriter: Int
    private let olderProtocolPercent: Int
    private var startCount = 0
    private var isEnding = false

    init(_ cluster: SimulatedCluster, source: RecordSource) {
        self.cluster = cluster
        self.source = source
        random = RandomStream(seed: cluster.simulator.seed ^ 0x6b65_7973)
        maxTransactionsPerWriter = random.pick([2, 10, 100])
        olderProtocolPercent = random.pick([0, 50, 100, 100])
    }

    /// Replaces the producers that have exited.
    func maintain() {
        guard !cluster.administrator.partitions.isEmpty else { return }
        for index in writers.indices where writers[index]?.isOver ?? true {
            guard writers[index]?.hasFinished != true, random.chance(10) else { continue }
            startCount += 1
            let writer = KeyedWriter("k\(startCount)", of: "keyed-\(index)", owner: self)
            writer.isEnding = isEnding
            writer.olderProtocolPercent = olderProtocolPercent
            writer.mayStall = !isEnding
            writers[index] = writer
            writer.start { writer.write(count: self.random.number(in: 1...self.maxTransactionsPerWriter)) }
        }
    }

    /// The producers whose open transaction in `partition` the coordinator may have lost, or nil if that is unknown. A
    /// successor's first batch can then pass for a retry, so nothing is guaranteed (guarantees.md#transactions).
    fileprivate func producersWithLostTransactions(in partition: TopicPartition) -> Set<Int64>? {
        guard cluster.hasLostUnsyncedRecords else { return [] }
        let replicas = cluster.nodes.flatMap { $0.machine.broker?.partitions ?? [] }.filter { $0.id == partition }
        guard let leader = replicas.first(where: { $0.leader != nil }), replicas.count >= cluster.plan.replicationFactor
        else { return nil }
        // A follower with a longer log may still take over.
        let lost = replicas.map(\.log).flatMap { log in
            log.producers.producers.filter {
                $0.value.transactionStart != .none
                    && log.epochs.epoch(at: $0.value.transactionStart) != leader.log.epochs.latest
            }.map(\.key)
        }
        return Set(lost)
    }

    func killProducers() { for writer in writers { writer?.crash() } }

    /// Lets a new producer commit one last transaction for each ID.
    func finish() {
        isEnding = true
        killProducers()
    }

    var isFinished: Bool { writers.allSatisfy { $0?.hasFinished == true } }

    func check(against contents: ContentOracle) {
        for partition in cluster.administrator.partitions where !cluster.oracle.deleted.contains(partition.topic) {
            guard let history = contents.history(of: partition) else { continue }
            let entries = history.entries(from: .zero, to: history.end)
            let stored = Dictionary(entries.map { ($0.record.value, $0) }) { first, _ in first }
            // Records or markers were deleted before any inspection.
            guard Int64(entries.count) == history.end.rawValue else { continue }
            for transaction in ended {
                for (target, value, doubtful) in transaction.values where target == partition {
                    if let entry = stored[value] {
                        check(entry, isCommit: transaction.isCommit, in: partition)
                    } else if transaction.isCommit,
                        doubtful.isSubset(of: producers(in: entries, otherThan: transaction.id))
                    {
                        let text = String(decoding: value, as: UTF8.self)
                        cluster.oracle.recordViolation("T1 \(text) was committed, but never stored in \(partition)")
                    }
                }
            }
        }
    }

    /// The producer IDs that are known to belong to other transactional IDs.
    private func producers(in entries: [RecordHistory.Entry], otherThan id: String) -> Set<Int64> {
        Set(
            entries.compactMap { entry in
                guard case .transactional(let producer) = entry.record.kind else { return nil }
                return entry.record.value?.starts(with: id.utf8) == false ? producer : nil
            })
    }

    private func check(_ entry: RecordHistory.Entry, isCommit: Bool, in partition: TopicPartition) {
        // A decision is only as durable as `__transaction_state`.
        guard !cluster.hasLostUnsyncedRecords, !entry.isUndecided, entry.isAborted == isCommit else { return }
        cluster.oracle.recordViolation("T1 \(entry.record) in \(partition) has the wrong marker")
    }
}

private final class KeyedWriter: TransactionalProcess {
    private unowned let owner: KeyedTransactions

    init(_ name: String, of transactionalId: String, owner: KeyedTransactions) {
        self.owner = owner
        let cluster = owner.cluster
        super.init(name, of: transactionalId, cluster.internet, cluster.oracle, cluster.plan, owner.random)
    }

    var hasFinished: Bool { isEnding && committedCount > 0 }

    /// Runs `count` transactions, and exits.
    func write(count: Int) {
        guard count > 0, !hasFinished else { return crash() }
        var transaction = KeyedTransactions.Transaction(id: transactionalId, isCommit: isEnding || chance.chance(65))
        for index in 0..<chance.number(in: 1...4) {
            let partition = chance.pick(owner.cluster.administrator.partitions)
            let record = owner.source.next("\(transactionalId) \(name).\(count)/\(index)", for: partition)
            if let value = record.value, let doubtful = owner.producersWithLostTransactions(in: partition) {
                transaction.values.append((partition, value.array, doubtful))
            }
            producer.send(record, to: partition)
        }
        let pause = chance.number(in: 20...(chance.chance(5) ? 6000 : 500))
        onLoop(after: Int64(pause) * 1_000_000) { [self, transaction] in
            let end = transaction.isCommit ? producer.commit : producer.abort
            end(deadline()) { [self] result in
                simulator.addTrace("\(transaction.isCommit ? "commit" : "abort") \(name).\(count): \(result)")
                guard case .success = result else { return crash() }
                owner.ended.append(transaction)
                if transaction.isCommit { recordCommit() }
                onLoop(after: chance.chance(50) ? 0 : simulator.delay(upTo: 2_000_000)) { self.write(count: count - 1) }
            }
        }
    }
}
