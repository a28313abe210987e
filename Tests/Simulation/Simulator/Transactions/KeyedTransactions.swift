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
        var values: [(partition: TopicPartition, value: [UInt8])] = []
        let isCommit: Bool
    }

    fileprivate let cluster: SimulatedCluster
    fileprivate let source: RecordSource
    fileprivate let random: RandomStream
    /// The transactions whose end was confirmed.
    fileprivate var ended: [Transaction] = []
    private var writers: [KeyedWriter?] = [nil, nil]
    private let maxTransactionsPerWriter: Int
    private var startCount = 0
    private var isEnding = false

    init(_ cluster: SimulatedCluster, source: RecordSource) {
        self.cluster = cluster
        self.source = source
        random = RandomStream(seed: cluster.simulator.seed ^ 0x6b65_7973)
        maxTransactionsPerWriter = random.pick([2, 10, 100])
    }

    /// Replaces the producers that have exited.
    func maintain() {
        guard !cluster.administrator.partitions.isEmpty else { return }
        for index in writers.indices where writers[index]?.isOver ?? true {
            guard writers[index]?.hasFinished != true, random.chance(10) else { continue }
            startCount += 1
            let writer = KeyedWriter("k\(startCount)", of: "keyed-\(index)", owner: self)
            writer.isEnding = isEnding
            writer.mayStall = !isEnding
            writers[index] = writer
            writer.start { writer.write(count: self.random.number(in: 1...self.maxTransactionsPerWriter)) }
        }
    }

    /// Whether a transaction may be open in `partition` that its coordinator has lost. The next producer's first batch can
    /// then pass for a retry, so the guarantees table promises nothing (guarantees.md#transactions).
    fileprivate func mayContinueLostTransaction(in partition: TopicPartition) -> Bool {
        guard cluster.hasLostUnsyncedRecords else { return false }
        let replicas = cluster.nodes.flatMap { $0.machine.broker?.partitions ?? [] }
        guard let log = replicas.first(where: { $0.id == partition && $0.leader != nil })?.log else { return true }
        return log.firstUnstableOffset.map { log.epochs.epoch(at: $0) != log.epochs.latest } ?? false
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
                for (target, value) in transaction.values where target == partition {
                    if let entry = stored[value] {
                        check(entry, isCommit: transaction.isCommit, in: partition)
                    } else if transaction.isCommit {
                        let text = String(decoding: value, as: UTF8.self)
                        cluster.oracle.recordViolation("T1 \(text) was committed, but never stored in \(partition)")
                    }
                }
            }
        }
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
        var transaction = KeyedTransactions.Transaction(isCommit: isEnding || chance.chance(65))
        for index in 0..<chance.number(in: 1...4) {
            let partition = chance.pick(owner.cluster.administrator.partitions)
            let record = owner.source.next("\(name).\(count)/\(index)", for: partition)
            if let value = record.value, !owner.mayContinueLostTransaction(in: partition) {
                transaction.values.append((partition, value.array))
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
                onLoop { self.write(count: count - 1) }
            }
        }
    }
}
