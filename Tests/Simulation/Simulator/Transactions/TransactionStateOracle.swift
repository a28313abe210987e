// Checks the committed records of `__transaction_state` and each partition's last stable offset:
//
// - T6: A commit or abort decision is never reversed, and each transaction ends before the next begins.
// - T7: A producer epoch never decreases, and a transactional ID never returns to an earlier producer ID.
// - T8: A leader's last stable offset never decreases.
// - T9: No log has an open transaction unknown to its coordinator.

import Basics
import Broker
import Bytes
import ClusterImage
import KafkaProtocol
import Log
import Partitions
import Records
import Transactions

final class TransactionStateOracle {
    fileprivate struct Known {
        var state: TransactionState
        var producerId: Int64
        var epoch: Int16
        var formerIds: Set<Int64> = []
        var partitions: Set<TopicPartition>
        var version: Int16
        var coordinatorEpoch: LeaderEpoch
    }

    private struct Role: Hashable {
        var node: String
        var startCount: Int
        var topic: Uuid
        var partition: TopicPartition
        var epoch: LeaderEpoch
    }

    private static let topic = "__transaction_state"

    private let oracle: ClusterOracle
    /// By partition of the topic.
    private var next: [TopicPartition: Offset] = [:]
    private var transactions: [TopicPartition: [String: Known]] = [:]
    private var hasMissedRecords = false
    private var stable: [Role: Offset] = [:]
    /// Called with the markers of each transaction that has ended.
    var onEnd: ([RepeatedMarkers.Marker]) -> Void = { _ in }
    /// The node that leads a partition, as it was last seen.
    private(set) var leaders: [TopicPartition: String] = [:]

    init(_ oracle: ClusterOracle) { self.oracle = oracle }

    // MARK: Inspection

    /// Looks at all partitions that a node leads.
    func inspect(at node: ClusterNode) {
        guard let broker = node.machine.broker, TransactionStateOracle.hasIntactData(node) else { return }
        for partition in broker.partitions {
            guard let leader = partition.leader else { continue }
            leaders[partition.id] = node.plan.name
            if partition.id.topic == TransactionStateOracle.topic { read(partition) }
            let role = Role(
                node: node.plan.name, startCount: node.startCount, topic: partition.topicId, partition: partition.id,
                epoch: leader.epoch)
            let offset = partition.lastStableOffset
            if let before = stable[role], before > offset {
                oracle.recordViolation(
                    "T8 \(node.plan.name): the last stable offset of \(partition.id) fell from \(before) to \(offset)")
            }
            stable[role] = offset
        }
    }

    /// Whether the node has all that it had, and can read it.
    private static func hasIntactData(_ node: ClusterNode) -> Bool { node.activeFault == nil && !node.hasGaps }

    private func read(_ partition: Partition) {
        let log = partition.log
        let end = partition.highWatermark
        var offset = next[partition.id] ?? .zero
        while offset < end {
            guard let read = try? log.read(from: offset, limit: end, maxBytes: 1 << 20, minOneBatch: true),
                let bytes = try? ReplicaNode.bytes(read), !bytes.isEmpty
            else { break }
            for batch in RecordBatchSequence(bytes) where batch.header.nextOffset > offset {
                if let reader = try? RecordReader(batch, maxDecompressedBytes: 1 << 20) {
                    apply(reader, from: offset, in: partition.id, epoch: batch.header.leaderEpoch)
                }
                offset = batch.header.nextOffset
            }
        }
        next[partition.id] = offset
    }

    private func apply(_ records: RecordReader, from offset: Offset, in partition: TopicPartition, epoch: LeaderEpoch) {
        var records = records
        var expected = offset
        while let record = try? records.next() {
            // The missing records were compacted before the oracle read them.
            if record.offset > expected {
                transactions[partition] = nil
                hasMissedRecords = true
            }
            expected = record.offset + 1
            guard let key = record.key, let change = try? TransactionRecord(key: key, value: record.value) else {
                continue
            }
            apply(change, transactions: &transactions[partition, default: [:]], epoch: epoch)
        }
    }

    // MARK: Coordinators

    private func apply(_ record: TransactionRecord, transactions: inout [String: Known], epoch: LeaderEpoch) {
        let id = record.transactionalId
        let before = transactions[id]
        guard let value = record.value, let state = TransactionState(rawValue: value.transactionStatus) else {
            if let before, !before.state.hasNoTransaction {
                oracle.recordViolation("T6 \(id) was forgotten in \(before.state)")
            }
            transactions[id] = nil
            return
        }
        var now = Known(
            state: state, producerId: value.producerId, epoch: value.producerEpoch, partitions: value.partitions,
            version: value.clientTransactionVersion, coordinatorEpoch: epoch)
        oracle.simulator.addTrace("\(id) is \(state) as \(now.producerId)/\(now.epoch) in \(now.partitions.sorted())")
        if let before {
            now.formerIds = before.formerIds
            if before.producerId != now.producerId { now.formerIds.insert(before.producerId) }
            if !TransactionStateOracle.follows(state, before: before.state),
                !(state == before.state && state.hasNoTransaction)
            {
                oracle.recordViolation("T6 \(id) went from \(before.state) to \(state)")
            }
            if before.producerId == now.producerId && now.epoch < before.epoch {
                oracle.recordViolation("T7 \(id) went from epoch \(before.epoch) back to \(now.epoch)")
            }
            if now.formerIds.contains(now.producerId) {
                oracle.recordViolation("T7 \(id) is producer \(now.producerId) again")
            }
            if before.state.isEnding { onEnd(before.markers(confirmedBy: epoch)) }
        }
        transactions[id] = now
    }

    /// Whether the state transition is valid. An abort may bump the epoch without an open transaction.
    private static func follows(_ state: TransactionState, before: TransactionState) -> Bool {
        switch state {
        case .empty: before.hasNoTransaction
        case .ongoing: !before.isEnding
        case .prepareCommit: before == .ongoing
        case .prepareAbort: !before.isEnding
        case .completeCommit: before == .prepareCommit
        case .completeAbort: before == .prepareAbort
        }
    }

    // MARK: Logs

    /// Compares the open transactions of the logs with what the coordinators know. `image` is the newest metadata,
    /// which has the leaders.
    func compare(_ nodes: [ClusterNode], image: ClusterImage) {
        let leading = nodes.filter(TransactionStateOracle.hasIntactData).flatMap { node in
            (node.machine.broker?.partitions ?? []).filter { partition in
                let state = image.topics[partition.topicId]?.partitions[partition.id.partition]
                return state?.leader == NodeId(node.plan.id) && state?.leaderEpoch == partition.leader?.epoch
            }
        }
        let open = leading.filter { $0.log.firstUnstableOffset != nil }
        guard !open.isEmpty, isUpToDate(leading, image: image) else { return }
        for partition in open {
            for (id, producer) in partition.log.producers.producers
            where producer.transactionStart != .none {
                check(partition.id, producerId: id, start: producer.transactionStart)
            }
        }
    }

    /// Whether all that the coordinators have decided is committed, and was read here.
    private func isUpToDate(_ leading: [Partition], image: ClusterImage) -> Bool {
        let states = leading.filter { $0.id.topic == TransactionStateOracle.topic }
        return states.count == image.topic(named: TransactionStateOracle.topic)?.partitions.count
            && states.allSatisfy { next[$0.id] == $0.log.endOffset }
    }

    private func check(_ partition: TopicPartition, producerId: Int64, start: Offset) {
        let known = transactions.values.lazy.flatMap(\.values).first { $0.producerId == producerId }
        let problem: String
        if let known {
            guard known.state.hasNoTransaction || !known.partitions.contains(partition) else { return }
            problem =
                known.state.hasNoTransaction
                ? "has ended its transaction, \(known.state)" : "has no transaction in this partition"
        } else {
            // Its id may have been forgotten, or the record compacted before it was read.
            guard !hasMissedRecords else { return }
            problem = "is unknown to the coordinators"
        }
        oracle.recordViolation(
            "T9 \(partition) has an open transaction that nobody will end, and readers of committed records wait at offset \(start):"
                + " its producer \(producerId) \(problem)")
    }
}

extension TransactionStateOracle.Known {
    /// The markers of a decided end, which the coordinator of `epoch` has found in all partitions.
    fileprivate func markers(confirmedBy epoch: LeaderEpoch) -> [RepeatedMarkers.Marker] {
        partitions.sorted().map { partition in
            RepeatedMarkers.Marker(
                partition: partition, producerId: producerId, epoch: self.epoch, isCommitted: state == .prepareCommit,
                version: version, coordinatorEpoch: coordinatorEpoch, confirmedBy: epoch)
        }
    }
}
