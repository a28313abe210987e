// The final phase of `ClusterScenario`: faults stop, all clients must make progress, and all replicas must converge.

import Basics
import Broker
import Bytes
import ClusterImage
import Log
import Partitions
import Records
import ReplicaManagement

extension ClusterScenario {
    func finish() {
        simulator.addTrace("the faults stop")
        topicRecreator?.isEnding = true
        cluster.producersIdleUntil = 0
        guard cluster.recover() else { return }
        for phase in [endProducers, readEverything, compareReplicas, settleGroup, endTransactions, restartTwice]
        where !oracle.isOver {
            phase()
        }
        simulator.addTrace("end with \(oracle.acknowledgedCount) acknowledged")
    }

    /// Waits until `problem` returns nil, and records a violation if it never does.
    private func require(_ problem: () -> String?) {
        guard !cluster.step(seconds: 60, until: { problem() == nil }), !oracle.isOver, let remaining = problem() else {
            return
        }
        oracle.recordViolation(remaining)
    }

    private var incarnation: TopicIncarnation? { topicRecreator?.last }

    private func endProducers() {
        require { topicRecreator != nil && incarnation == nil ? "the deleted topic is not created again" : nil }
        for producer in producers { producer.forgetRecent() }
        incarnation?.forgetAcknowledgements()
        keyedTransactions?.finish()
        let wanted = Set(administrator.partitions + (incarnation?.partitions ?? []))
        require {
            let served = producers.filter { $0.acks == -1 }.flatMap(\.recent) + (incarnation?.acknowledged ?? [])
            return wanted.subtracting(served).min().map { "\($0) acknowledges no writes" }
        }
        for producer in producers { producer.isEnding = true }
        incarnation?.producerStops = true
        require { producers.allSatisfy(\.isDone) && incarnation?.isProduced != false ? nil : "a producer does not end" }
        require { keyedTransactions?.isFinished == false ? "T4 a transactional ID cannot commit any more" : nil }
    }

    /// Checks that old and new consumers read the same records, up to the end.
    private func readEverything() {
        incarnation?.rewind()
        let partitions = administrator.partitions.filter { !oracle.deleted.contains($0.topic) }
        let last = ClusterConsumer("last", simulator, cluster.internet, oracle, cluster.plan.bootstrap)
        let committed = ClusterConsumer("committed", simulator, cluster.internet, oracle, cluster.plan.bootstrap)
        // A transaction stays open if its coordinator has lost it.
        committed.readsCommitted = !cluster.hasLostUnsyncedRecords
        last.assign(partitions)
        committed.assign(partitions)
        let readers = [last, committed, consumer]
        for partition in partitions { require { readers.lazy.compactMap { self.lag($0, to: partition) }.first } }
        require { incarnation?.isRead == false ? "the recreated topic is not read to its end" : nil }
        guard !oracle.isOver else { return }
        for partition in partitions {
            guard let history = contents.history(of: partition), let offsets = last.offsets[partition] else { continue }
            oracle.final(
                last.records[partition] ?? [], in: offsets, of: partition, isCompacted: history.rules.isCompacted)
            for reader in readers { reader.check(partition, against: history) }
        }
        incarnation?.final()
        keyedTransactions?.check(against: contents)
    }

    private func compareReplicas() {
        require { cluster.recoveryProblem() ?? difference(administrator.partitions + (incarnation?.partitions ?? [])) }
        contents.inspect(all: true)
    }

    /// A recovery can write files that only the next startup reads.
    private func restartTwice() {
        for node in nodes { node.kill(power: false, loses: false, downFor: 0) }
        guard cluster.recover() else { return }
        cluster.stopAll(3_600_000_000_000)
        require { nodes.first(where: \.isStopping).map { "\($0.plan.name) does not stop" } }
        for node in nodes { verifyLogs(of: node) }
        if cluster.recover() { compareReplicas() }
    }

    private func verifyLogs(of node: ClusterNode) {
        do {
            for finding in try LogTools.verify(node)
            where !node.damagedFiles.contains(where: { $0.path == finding.path }) {
                oracle.recordViolation("C10 log verify reports \(finding.path) of \(node.plan.name): \(finding.text)")
            }
        } catch {
            oracle.recordViolation("log verify fails on \(node.plan.name): \(error)")
        }
    }

    /// Describes a consumer's lag, or returns nil if it has caught up.
    private func lag(_ reader: ClusterConsumer, to partition: TopicPartition) -> String? {
        let next = reader.next(partition) ?? -1
        let end = max(oracle.end(of: partition), committedEnd(partition) ?? 0)
        guard next < end || reader.ends[partition] != next else { return nil }
        return
            "\(reader.name) is at \(next) of \(partition), and the end that it was told is \(reader.ends[partition] ?? -1) of \(end)"
    }

    /// Describes replicas whose logs differ or that are not in their assigned log directory, or returns nil.
    private func difference(_ partitions: [TopicPartition]) -> String? {
        guard let image = nodes.lazy.compactMap(\.image).first else { return "no node knows the cluster" }
        for partition in partitions {
            guard let state = image.topic(named: partition.topic)?.partitions[partition.partition] else { continue }
            let holders = nodes.filter { state.replicas.contains(NodeId($0.plan.id)) }
            if let problem = difference(partition, holders: holders) { return problem }
            for node in holders {
                let directories = node.directories(of: partition)
                let named = state.directory(of: NodeId(node.plan.id)).map { "\($0)" }
                if directories.count != 1 || named != directories.first.flatMap(node.directoryId) {
                    return
                        "\(partition) is in \(directories) of \(node.plan.name), and the cluster names \(named ?? "none")"
                }
            }
        }
        return nil
    }

    /// Ignores data below the log start offset. Start offsets may differ after retention or a partially applied
    /// deletion.
    private func difference(_ partition: TopicPartition, holders: [ClusterNode]) -> String? {
        let open = holders.compactMap { node in node.machine.broker?.partitions.first { $0.id == partition }?.log }
        guard open.count == holders.count, let rules = contents.history(of: partition)?.rules else {
            return "\(partition) is not open on all its nodes"
        }
        guard Set(open.map(\.endOffset)).count == 1 else {
            return "the logs of \(partition) end at \(open.map(\.endOffset))"
        }
        // Replicas compact independently, so `ContentOracle` compares their records instead.
        if rules.isCompacted { return nil }
        var starts = open.map(\.localStartOffset)
        let differ = oracle.deletions.partial.contains(partition) || rules.hasRetention || cluster.plan.hasBucket
        if differ, let last = starts.max() { starts = starts.map { _ in last } }
        let logs = zip(holders, starts).map { ClusterScenario.batches($0.log(of: partition), from: $1) }
        for index in holders.indices where starts[index] != starts[0] || logs[index] != logs[0] {
            return "\(partition): the log of \(holders[index].plan.name) from \(starts[index]) on differs from that of"
                + " \(holders[0].plan.name) from \(starts[0]) on"
        }
        return nil
    }

    /// The batches that end after `start`.
    private static func batches(_ bytes: [UInt8], from start: Offset) -> ArraySlice<UInt8> {
        let slice = ByteSlice(bytes)
        var position = 0
        for batch in RecordBatchSequence(slice) where batch.header.nextOffset <= start {
            position += batch.header.byteCount
        }
        return bytes[position...]
    }

    /// Waits until the group has consumed and committed its whole topic.
    private func settleGroup() {
        guard let group else { return }
        let ends = Dictionary(
            administrator.partitions.map { ($0, consumer.next($0) ?? 0) }
        ) { _, last in last }
        var committed: [TopicPartition: Int64] = [:]
        var isAsked = false
        var problem: String?
        let isSettled = cluster.step(seconds: 60) {
            if !isAsked {
                isAsked = true
                self.administrator.committed { offsets in
                    committed = offsets
                    isAsked = false
                }
            }
            problem = group.unsettled(ends, committed: committed)
            return problem == nil
        }
        if !isSettled { oracle.recordViolation("I14 the group does not come to the end: \(problem ?? "")") }
    }

    /// Writers go on, and then readers of committed records come to the end of the log: no transaction stays open.
    private func endTransactions() {
        guard let transactions else { return }
        transactions.settle()
        guard cluster.step(seconds: 60, until: { transactions.isSettled }) else {
            return oracle.recordViolation("no transaction is committed any more: \(transactions.state)")
        }
        guard cluster.step(seconds: 60, until: { transactions.isCopied(self.committedEnd) }) else {
            return oracle.recordViolation("what was committed is not copied: \(transactions.state)")
        }
        guard cluster.step(seconds: 60, until: { transactions.isRead(self.committedEnd) }) else {
            return oracle.recordViolation("a transaction stays open: \(transactions.state)")
        }
        transactions.check()
    }

    /// The end of a partition at its leader.
    private func committedEnd(_ partition: TopicPartition) -> Int64? {
        nodes.lazy.compactMap { node in
            node.machine.broker?.partitions.first { $0.id == partition && $0.leader != nil }?.log.endOffset.rawValue
        }.first
    }
}
