// A group's lag per partition, in records and in time, and any stalls.

package import Basics
package import ClientCore
import Environment

package struct GroupLagReport: Sendable {
    package struct Partition: Sendable {
        package var partition: TopicPartition
        package var position: ConsumerLagPosition
        /// The number of unfinished records. Set only for share groups, which acknowledge records in any order.
        package var unfinished: Int64?
        /// The age of the first unfinished record.
        package var age: Duration?
        /// Whether only transaction markers remain.
        package var isCaughtUp = false
        /// The assigned member. Nil for share groups, where several members consume one partition.
        package var owner: DescribedMember?
        /// Records per second. Nil until an earlier sample exists.
        package var readRate: Double?
        package var writeRate: Double?

        package var lag: Int64 { isCaughtUp ? 0 : unfinished ?? position.lag }
        /// Whether records are pending but the group has never committed. The lag may be misleading: a consumer with
        /// `auto.offset.reset=latest` starts at the end, and only the consumer knows its policy.
        package var isUnstarted: Bool { lag > 0 && position.committed == nil }
        package var catchUpTime: Duration? { GroupLagReport.time(for: lag, readRate: readRate, writeRate: writeRate) }
    }

    /// Which lagging partitions get an age.
    package enum AgeLookup: Sendable {
        /// None, for a sample that only serves to compute rates.
        case skipped
        /// All whose leaders report timestamps. Of the others, the most lagging ones within the download limit.
        case limited
        case complete
    }

    package var group: DescribedGroup
    package var partitions: [Partition]
    /// Nil if the coordinator keeps no history or the user is not authorized to see it.
    package var history: GroupHistory?
    /// The group's stalls, longest first.
    package var stalls: [GroupStall] = []
    /// The number of partitions that have no age because of the download limit.
    package var skippedAgeCount = 0

    package var lag: Int64 { partitions.reduce(0) { $0 + $1.lag } }
    package var age: Duration? { partitions.compactMap(\.age).max() }
    /// The number of members with assigned partitions.
    package var activeMemberCount: Int { group.members.count { !$0.assigned.isEmpty } }
    package var isPaused: Bool { history?.isPaused ?? false }
    /// The time since the group last committed a new offset.
    package var timeSinceProgress: Duration? {
        partitions.compactMap { $0.position.committed == nil ? nil : history?.timeSinceProgress[$0.partition] }.min()
    }
    package var readRate: Double? { partitions.compactMap(\.readRate).reduce(nil) { ($0 ?? 0) + $1 } }
    package var writeRate: Double? { partitions.compactMap(\.writeRate).reduce(nil) { ($0 ?? 0) + $1 } }
    package var catchUpTime: Duration? { GroupLagReport.time(for: lag, readRate: readRate, writeRate: writeRate) }
    package var unstarted: [Partition] { partitions.filter(\.isUnstarted) }

    /// The estimated time to catch up, or nil if the group is not catching up.
    private static func time(for lag: Int64, readRate: Double?, writeRate: Double?) -> Duration? {
        guard lag > 0 else { return .zero }
        guard let readRate, let writeRate, readRate > writeRate * 1.02 else { return nil }
        let seconds = Double(lag) / (readRate - writeRate)
        return seconds < 1e8 ? .seconds(seconds) : nil
    }

    /// A non-empty `topics` limits the report to those topics.
    package init(
        _ coordinator: Confined<CoordinatorClient>, client: some BlockingClient, topics: [String] = [],
        ages lookup: AgeLookup = .limited
    ) throws(ClientError) {
        let found = try GroupPositions(coordinator, client: client, topics: topics)
        group = found.group
        history = found.history
        partitions = found.positions.sorted { $0.key < $1.key }.map { partition, position in
            Partition(
                partition: partition, position: position, unfinished: found.unfinished[partition],
                owner: found.group.type == "share" ? nil : found.group.owner(of: partition))
        }
        guard lookup != .skipped else { return }
        let byLag = partitions.filter { $0.lag > 0 }.sorted { $0.lag > $1.lag }
        let ages = client.ages(of: byLag.map { ($0.partition, $0.position.next) }, isComplete: lookup == .complete)
        skippedAgeCount = ages.skippedCount
        for index in partitions.indices {
            if partitions[index].lag == 0 { partitions[index].age = .zero }
            guard let age = ages.byPartition[partitions[index].partition] else { continue }
            partitions[index].age = age ?? .zero
            partitions[index].isCaughtUp = age == nil
        }
        guard group.type != "share" else { return }
        // Members that have no tasks are not the cause of a stall.
        guard let history, history.problem == nil else { return }
        let lagging = partitions.filter { $0.lag > 0 }.map {
            LaggingPartition(partition: $0.partition, next: $0.position.next, age: $0.age, owner: $0.owner)
        }
        stalls = GroupStall.detect(lagging, history: history, now: found.historyTime)
    }
}

package struct RecordAges: Sendable {
    /// The age of the first record at or after each offset, or nil if only transaction markers follow. Omits unreadable
    /// and skipped partitions, and records without a timestamp.
    package var byPartition: [TopicPartition: Duration?]
    /// The number of partitions that were skipped because of the download limit.
    package var skippedCount: Int
}

extension BlockingClient {
    /// Returns the ages of the records at `offsets`. If the leaders do not report timestamps, the earlier offsets take
    /// precedence, unless `isComplete` removes the download limit.
    package func ages(of offsets: [(partition: TopicPartition, offset: Offset)], isComplete: Bool = false) -> RecordAges
    {
        call(within: isComplete ? timeout : min(timeout, .seconds(5))) { admin, done in
            let maxBytes = isComplete ? Int.max : RecordTimestamps.defaultDownloadBytes
            admin.recordTimestamps(offsets, maxDownloadBytes: maxBytes) { found in
                let now = admin.client.environment.clock.wallClock
                let times = found.times.filter { $0.value.map { $0.milliseconds >= 0 } ?? true }
                let ages: [TopicPartition: Duration?] = times.mapValues { time in
                    time.map { .milliseconds(max(0, now.milliseconds - $0.milliseconds)) }
                }
                done(RecordAges(byPartition: ages, skippedCount: found.skippedCount))
            }
        }
    }
}
