// Converts the metadata image and broker loads into a `BalanceCluster`, and the balancer's next step into metadata
// records. A reassignment and its ledger entry share one batch, so no replica move starts unthrottled.

package import Balance
package import Basics
package import ClusterImage
import Configuration
import KafkaProtocol

/// A step with its records.
package struct BalanceDecision: Sendable {
    package let step: BalanceStep
    package fileprivate(set) var records: [VersionedRecord] = []
    /// The image that it was made on.
    fileprivate let image: ClusterImage
}

extension Controller {
    /// Plans one balancer step. Scans all partitions and may run on any thread. `limits` holds each broker's replica
    /// capacity.
    package func balance(_ loads: BalanceLoads, limits: [NodeId: Int], now: Instant, wallClock: Timestamp)
        -> BalanceDecision
    {
        let settings = image.balanceSettings(node)
        let brokers = image.brokersAndOwners.map {
            balanceBroker($0, loads: loads, limit: limits[$0], settings: settings, now: now)
        }
        var cluster = BalanceCluster(settings, brokers: brokers, partitions: balancePartitions(loads))
        cluster.ledger = BalanceLedger(image.balanceEntries)
        cluster.now = wallClock
        cluster.awaitedNodes = featureGaps[.balance]?.enablingCondition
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
        let former = decision.image
        let step = decision.step
        return hasSameBrokers(as: former)
            && (step.starts + step.cancellations).allSatisfy {
                partition($0.id, in: former) == partition($0.id, in: image)
            }
    }

    /// Whether the brokers and their settings are those of `other`.
    package func hasSameBrokers(as other: ClusterImage) -> Bool {
        let names = [""] + image.brokers.keys.map(\.description)
        return image.brokers == other.brokers
            && names.allSatisfy { image.configuration(.broker, name: $0) == other.configuration(.broker, name: $0) }
    }

    /// Returns the records that clear a disabled balancer's ledger, or none while its moves are in progress.
    package func endBalance() -> [VersionedRecord] {
        let isCopying = image.balanceEntries.keys.contains {
            BalanceLedger.partition($0).flatMap(image.balanceTarget) != nil
        }
        return isCopying ? [] : ledgerRecords([:])
    }

    /// Checks a new value of a key of brokers. `broker` is empty for all of them.
    func checkBalanceSetting(_ key: String, value: String, of broker: String) throws(ApiError) {
        guard BalanceSettings.isForAllBrokers(key) else { return }
        guard broker.isEmpty else {
            throw ApiError(
                .invalidRequest,
                message: "\(key) holds for the whole cluster. Set it for all brokers, not for broker \(broker).")
        }
        if key == BalanceSettings.modeKey, BalanceSettings.Mode(setting: value) != .off, let gap = featureGaps[.balance]
        {
            throw ApiError(
                .invalidConfig,
                message:
                    "\(key) must be off until \(gap.enablingCondition): not all nodes would report their load and throttle the copies."
            )
        }
    }

    // MARK: The cluster

    private func balanceBroker(
        _ id: NodeId, loads: BalanceLoads, limit: Int?, settings: BalanceSettings, now: Instant
    ) -> BalanceBroker {
        var broker = BalanceBroker(id)
        let registered = image.brokers[id]
        broker.state =
            !image.isUnfenced(id) ? .down(now - (loads.downSince[id] ?? now)) : isActive(id) ? .serving : .stopping
        broker.rack = registered?.rack
        broker.isCordoned = registered?.isCordoned ?? false
        broker.replicaLimit = limit ?? .max
        let report = loads.reports[id]
        let drain = image.configuration(.broker, name: id.description)[BalanceSettings.drainKey]
        broker.drain = drain.map { BalanceBroker.Drain(setting: $0) } ?? report?.drain ?? .none
        if let report, report.brokerEpoch == registered?.epoch, now - report.time < settings.interval * 3 + .seconds(10)
        {
            broker.capacity = report.capacity
            broker.usable = report.usable
        }
        return broker
    }

    private func balancePartitions(_ loads: BalanceLoads) -> [BalancePartition] {
        image.topics.values.sorted { $0.name < $1.name }.flatMap { topic in
            topic.sortedPartitions.map { index, known in
                let id = TopicIdPartition(topic.id, partition: index)
                var partition = BalancePartition(
                    id, topic: topic.name, replicas: known.replicas, inSync: known.inSync, leader: known.leader)
                partition.adding = known.adding
                partition.removing = known.removing
                partition.traffic = loads.traffic[id] ?? 0
                partition.hasFailedCopy = known.adding.contains {
                    image.brokers[$0]?.isOnline(known.directory(of: $0)) == false
                }
                // The report of a new replica may be from before it was complete. That of a broker which is down is
                // old.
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
            guard planned.move.kind == .replica else {
                change.election = .preferred
                return
            }
            change.replicas.append(planned.move.from)
            change.adding = [planned.move.to]
            change.removing = [planned.move.from]
        }
    }

    /// The new replica is not in sync, or the reassignment would be complete.
    private func cancellationRecord(_ planned: PlannedMove) -> VersionedRecord? {
        record(for: planned.id) { change in
            change.replicas = planned.replicas
            change.adding = []
            change.removing = []
        }
    }

    private func record(for id: TopicIdPartition, body: (inout PartitionChange) -> Void) -> VersionedRecord? {
        guard let topic = image.topics[id.topicId], let partition = topic.partitions[id.partition] else { return nil }
        var change = change(of: partition, topic: topic)
        change.election = .online
        body(&change)
        return record(of: change, topic: topic, index: id.partition)
    }

    private func ledgerRecords(_ after: [String: String]) -> [VersionedRecord] {
        let before = image.balanceEntries
        return Set(before.keys).union(after.keys).filter { before[$0] != after[$0] }.sorted()
            .map { MetadataKeyValueStore.balanceLedger.record(key: $0, value: after[$0]) }
    }
}
