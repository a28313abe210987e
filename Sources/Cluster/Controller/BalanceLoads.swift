// The balancer's input: broker load reports and how long each broker has been down. This state is in memory only, so a
// new controller waits for fresh reports and measures downtime from its election.

import Balance
package import Basics
package import ClusterImage
package import KafkaProtocol

package struct BalanceLoads: Sendable {
    package typealias Load = BrokerHeartbeatRequest.BrokerLoad

    /// Caps the replicas per report to keep a heartbeat below 1 MiB. Omitted replicas are treated as empty.
    package static let maxReplicas = 20_000
    /// Reported values are clamped to these limits so that sums cannot overflow.
    private static let maxReplicaBytes: Int64 = 1 << 43
    private static let maxCapacity: Int64 = 1 << 51

    struct Report: Sendable {
        var brokerEpoch: Int64
        var time: Instant
        var capacityBytes: Int
        var usableBytes: Int
        var drain: BalanceBroker.Drain
        var sizes: [TopicIdPartition: Int] = [:]
    }

    private(set) var reports: [NodeId: Report] = [:]
    /// A moving average in bytes per second, kept across leader changes.
    private(set) var traffic: [TopicIdPartition: Int] = [:]
    private(set) var downSince: [NodeId: Instant] = [:]

    package init() {}

    /// Stores a load report. Returns whether it is the first report in the broker's current epoch.
    package mutating func record(_ load: Load, of broker: NodeId, in image: ClusterImage, at now: Instant) -> Bool {
        guard let epoch = image.brokers[broker]?.epoch else { return false }
        func clamped(_ value: Int64, _ limit: Int64) -> Int { Int(min(max(0, value), limit)) }
        var report = Report(
            brokerEpoch: epoch, time: now, capacityBytes: clamped(load.capacityBytes, BalanceLoads.maxCapacity),
            usableBytes: clamped(load.usableBytes, BalanceLoads.maxCapacity),
            drain: BalanceBroker.Drain(setting: load.drain)
        )
        for replica in load.replicas.prefix(BalanceLoads.maxReplicas) {
            guard image.topics[replica.topicId]?.partitions[replica.partition] != nil else { continue }
            let id = TopicIdPartition(replica.topicId, partition: replica.partition)
            report.sizes[id] = clamped(replica.size, BalanceLoads.maxReplicaBytes)
            guard replica.traffic >= 0 else { continue }
            let rate = clamped(replica.traffic, BalanceLoads.maxReplicaBytes)
            traffic[id] = traffic[id].map { (3 * $0 + rate) / 4 } ?? rate
        }
        return reports.updateValue(report, forKey: broker)?.brokerEpoch != epoch
    }

    /// Records which brokers are down: those that are fenced, and those that have replicas without being registered.
    package mutating func updateDownBrokers(of image: ClusterImage, at now: Instant) {
        let down = image.knownBrokerIds.filter { !image.isUnfenced($0) }
        downSince = Dictionary(uniqueKeysWithValues: down.map { ($0, downSince[$0] ?? now) })
    }

    /// Discards the data of unregistered brokers and deleted topics.
    package mutating func prune(to image: ClusterImage) {
        reports = reports.filter { image.brokers[$0.key] != nil }
        traffic = traffic.filter { image.topics[$0.key.topicId] != nil }
    }
}

extension ClusterImage {
    /// The sorted IDs of all brokers that are registered or still have replicas assigned.
    var knownBrokerIds: [NodeId] { Set(brokers.keys).union(replicaCounts.keys).sorted() }
}
