// The records that the share groups of a loop have given up without dead letters. Nothing else names them: they count as done. The log, the
// metrics and `martlet group explain` do, until the node stops.

import Basics
import Environment
import Monitoring
import Operations
import Replication

struct ShareLosses {
    private struct Entry {
        var partition: TopicPartition
        var cause: DeadLetterCause
        var count = 0
        /// The last ones.
        var offsets: [Int64] = []
        var deliveryCount: Int16 = 0
        var time = Instant.none
    }

    private static let groupsMax = 1000
    /// For each group.
    private static let entriesMax = 100
    private static let offsetsMax = 5
    /// For so long after the last one, records that have failed too often are a problem of the cluster.
    private static let problemTime = Duration.seconds(3600)

    private var groups: [String: [Entry]] = [:]
    /// All since the start, by cause.
    private(set) var counts: [DeadLetterCause: Int] = [:]

    mutating func record(_ records: SharePartition.GivenUp, of partition: SharePartitionLeader) {
        let (id, place) = (partition.group.id, partition.replica.id)
        counts[records.cause, default: 0] += records.range.count
        if records.cause == .tooManyDeliveries {
            partition.context.logger.warning(
                "share",
                "gave up records after their last delivery, and the group keeps no dead letters: set its \(DeadLetters.nameKey)",
                [("group", id), ("partition", "\(place)"), ("offsets", "\(records.range)")], atMostEvery: .seconds(10))
        }
        if groups[id] == nil, groups.count >= ShareLosses.groupsMax { forgetOldest() }
        var entries = groups.removeValue(forKey: id) ?? []
        let known = entries.firstIndex { $0.partition == place && $0.cause == records.cause }
        var entry = known.map { entries.remove(at: $0) } ?? Entry(partition: place, cause: records.cause)
        entry.count += records.range.count
        entry.offsets = (entry.offsets + records.range.suffix(ShareLosses.offsetsMax)).suffix(ShareLosses.offsetsMax)
        (entry.deliveryCount, entry.time) = (records.deliveryCount, partition.loop.now)
        groups[id] = entries.suffix(ShareLosses.entriesMax - 1) + [entry]
    }

    /// Forgets the tenth of the groups whose last loss is oldest.
    private mutating func forgetOldest() {
        let order = groups.map { ($0.value.last?.time ?? .none, $0.key) }.sorted { $0 < $1 }
        for (_, id) in order.prefix(ShareLosses.groupsMax / 10) { groups[id] = nil }
    }

    /// The entries `lost.<topic>-<number>` of an explanation.
    func explanation(of groupId: String) -> [(name: String, value: String)] {
        (groups[groupId] ?? []).map { entry in
            let parts = [
                entry.cause.name, "\(entry.count)", "\(entry.deliveryCount)", entry.offsets.map(String.init).joined(separator: ","),
            ]
            return ("lost.\(entry.partition)", parts.joined(separator: "\t"))
        }
    }

    /// Records that have failed too often, of the groups that have lost one lately.
    func failures(at now: Instant) -> [(group: String, topic: String, count: Int)] {
        groups.flatMap { id, entries in
            entries.filter { $0.cause == .tooManyDeliveries && now < $0.time + ShareLosses.problemTime }
                .map { (id, $0.partition.topic, $0.count) }
        }
    }
}

extension DeadLetterCause {
    /// In metrics and explanations.
    var name: String {
        switch self {
        case .rejected: "rejected"
        case .tooManyDeliveries: "failed"
        case .expired: "expired"
        case .overflow: "overflow"
        }
    }
}
