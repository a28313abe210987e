// The balance at the controller: the image and the loads become a `BalanceCluster`, and its step becomes records. A reassignment and its
// entry in the ledger are in one batch, so that no copy begins without its throttle.

package import Balance
package import Basics
package import ClusterImage
import Configuration
import WireProtocol

/// A step with its records.
package struct BalanceDecision: Sendable {
    package let step: BalanceStep
    package fileprivate(set) var records: [VersionedRecord] = []
    /// The image that it was made on.
    fileprivate let image: ClusterImage
}

extension Controller {
    /// Makes a step. This looks at all partitions, and may run on any thread. `limits` has the number of replicas that a broker has files for.
    package func balance(_ loads: BalanceLoads, limits: [NodeId: Int], now: Instant, wallClock: Timestamp) -> BalanceDecision {
        let settings = image.balanceSettings(node)
        let brokers = image.brokersAndOwners.map { balanceBroker($0, loads, limit: limits[$0], settings, now) }
        var cluster = BalanceCluster(settings, brokers: brokers, partitions: balancePartitions(loads))
        (cluster.ledger, cluster.now, cluster.awaitedNodes) = (
            BalanceLedger(image.balanceEntries), wallClock, featureGaps[.balance]?.end
        )
        var decision = BalanceDecision(step: BalanceStep(cluster), image: image)
        guard settings.mode == .on || !image.balanceEntries.isEmpty else { return decision }
        let step = decision.step
        decision.records = step.starts.compactMap(startRecord) + step.cancellations.compactMap(cancellationRecord)
        // Voters of Apache Kafka would forget the ledger.
        if cluster.awaitedNodes == nil { decision.records += ledgerRecords(step.ledger.entries) }
        return decision
    }

    /// Whether all is unchanged that the records of `decision` rely on.
    package func isCurrent(_ decision: BalanceDecision) -> Bool {
        let (former, step) = (decision.image, decision.step)
        return hasSameBrokers(as: former)
            && (step.starts + step.cancellations).allSatisfy { partition($0.id, in: former) == partition($0.id, in: image) }
    }

    /// Whether the brokers and their settings are those of `other`.
    package func hasSameBrokers(as other: ClusterImage) -> Bool {
        let names = [""] + image.brokers.keys.map(\.description)
        return image.brokers == other.brokers
            && names.allSatisfy { image.configuration(.broker, $0) == other.configuration(.broker, $0) }
    }

    /// Returns the records that remove the ledger of a balance that is off; none while its copies go on.
    package func endBalance() -> [VersionedRecord] {
        let isCopying = image.balanceEntries.keys.contains { BalanceLedger.partition($0).flatMap(image.balanceTarget) != nil }
        return isCopying ? [] : ledgerRecords([:])
    }

    /// Checks a new value of a key of brokers. `broker` is empty for all of them.
    func checkBalanceSetting(_ key: String, _ value: String, of broker: String) throws(ApiError) {
        guard BalanceSettings.isForAllBrokers(key) else { return }
        guard broker.isEmpty else {
            throw ApiError(.invalidRequest, "\(key) holds for the whole cluster. Set it for all brokers, not for broker \(broker).")
        }
        if key == BalanceSettings.modeKey, BalanceSettings.Mode(setting: value) != .off, let gap = featureGaps[.balance] {
            throw ApiError(
                .invalidConfig,
                "\(key) must be off until \(gap.end): not all nodes would report their load and throttle the copies.")
        }
    }

    // MARK: The cluster

    private func balanceBroker(
        _ id: NodeId, _ loads: BalanceLoads, limit: Int?, _ settings: BalanceSettings, _ now: Instant
    ) -> BalanceBroker {
        var broker = BalanceBroker(id)
        let registered = image.brokers[id]
        broker.state = !image.isUnfenced(id) ? .down(now - (loads.downSince[id] ?? now)) : isActive(id) ? .serving : .stopping
        (broker.rack, broker.isCordoned, broker.replicaLimit) = (registered?.rack, registered?.isCordoned ?? false, limit ?? .max)
        let report = loads.reports[id]
        let drain = image.configuration(.broker, id.description)[BalanceSettings.drainKey]
        broker.drain = drain.map { BalanceBroker.Drain(setting: $0) } ?? report?.drain ?? .none
        if let report, report.brokerEpoch == registered?.epoch, now - report.time < settings.interval * 3 + .seconds(10) {
            (broker.capacity, broker.usable) = (report.capacity, report.usable)
        }
        return broker
    }

    private func balancePartitions(_ loads: BalanceLoads) -> [BalancePartition] {
        image.topics.values.sorted { $0.name < $1.name }.flatMap { topic in
            topic.sortedPartitions.map { index, known in
                let id = TopicIdPartition(topic.id, index)
                var partition = BalancePartition(
                    id, topic: topic.name, replicas: known.replicas, inSync: known.inSync, leader: known.leader)
                (partition.adding, partition.removing, partition.traffic) = (known.adding, known.removing, loads.traffic[id] ?? 0)
                partition.hasFailedCopy = known.adding.contains { image.brokers[$0]?.isOnline(known.directory(of: $0)) == false }
                // The report of a new replica may be from before it was complete. That of a broker which is down is old.
                let current = known.inSync.isEmpty ? known.replicas : known.inSync
                partition.bytes = current.compactMap { loads.reports[$0]?.sizes[id] }.max() ?? 0
                return partition
            }
        }
    }

    private func partition(_ id: TopicIdPartition, in image: ClusterImage) -> PartitionImage? {
        image.topics[id.topicId]?.partitions[id.partition]
    }

    // MARK: Records

    private func startRecord(_ planned: PlannedMove) -> VersionedRecord? {
        record(for: planned.id) { change in
            change.replicas = planned.replicas
            guard planned.move.kind == .replica else { return change.election = .preferred }
            change.replicas.append(planned.move.from)
            (change.adding, change.removing) = ([planned.move.to], [planned.move.from])
        }
    }

    /// The new replica is not in sync, or the reassignment would be complete.
    private func cancellationRecord(_ planned: PlannedMove) -> VersionedRecord? {
        record(for: planned.id) { change in (change.replicas, change.adding, change.removing) = (planned.replicas, [], []) }
    }

    private func record(for id: TopicIdPartition, _ body: (inout PartitionChange) -> Void) -> VersionedRecord? {
        guard let topic = image.topics[id.topicId], let partition = topic.partitions[id.partition] else { return nil }
        var change = change(of: partition, topic)
        change.election = .online
        body(&change)
        return record(of: change, topic, id.partition)
    }

    private func ledgerRecords(_ after: [String: String]) -> [VersionedRecord] {
        let before = image.balanceEntries
        return Set(before.keys).union(after.keys).filter { before[$0] != after[$0] }.sorted()
            .map { Controller.configRecord(.group, BalanceLedger.group, $0, after[$0]) }
    }
}
