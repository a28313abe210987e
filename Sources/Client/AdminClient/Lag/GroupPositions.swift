// The position at which a group resumes reading each of its partitions. `ConsumerLagPosition` defines which partitions
// are included.

package import Basics
package import ClientCore
import Environment

package struct GroupPositions: Sendable {
    package var group: DescribedGroup
    package var positions: [TopicPartition: ConsumerLagPosition]
    /// Nil if the coordinator keeps no history or the user is not authorized to see it.
    package var history: GroupHistory?
    /// When the history was received, by this client's clock.
    package var historyTime = Timestamp.none
    /// The number of unfinished records. Set only for share groups, which acknowledge records in any order.
    package var unfinished: [TopicPartition: Int64] = [:]

    /// Queries the group coordinator and the partition leaders. A non-empty `topics` limits the result to those topics.
    /// Missing and unauthorized partitions are omitted.
    package init(_ coordinator: Confined<CoordinatorClient>, client: some BlockingClient, topics: [String] = [])
        throws(ClientError)
    {
        group = try client.describeGroupOrQueue(coordinator)
        var offsets: [TopicPartition: Offset] = [:]
        if group.type == "share" {
            let shared: [ShareOffset] = try client.perform { $0.shareOffsets(coordinator.value, completion: $1) }
            for item in shared {
                // The start offset is unset until the first member initializes it.
                guard item.start >= .zero else { continue }
                offsets[item.partition] = item.start
                unfinished[item.partition] = item.lag
            }
            // A queue's leader also knows the acknowledgements that are not stored yet.
            if let queue = group.queue, queue.hasCounts { unfinished[queue.partition] = queue.unfinishedCount }
        } else {
            let committed: [CommittedOffset] = try client.perform {
                $0.fetchOffsets(coordinator.value, partitions: nil, completion: $1)
            }
            for item in committed { offsets[item.partition] = item.offset }
            history = try? client.perform { $0.groupHistory(coordinator.value, completion: $1) }
            historyTime = client.call { client, done in done(client.environment.clock.wallClock) }
        }
        positions = [:]
        let isWanted = { (topic: String) in topics.isEmpty || topics.contains(topic) }
        let names = group.topics(withOffsets: Set(offsets.keys.map(\.topic)), history: history).filter(isWanted)
            .sorted()
        // Missing and unauthorized topics are described without partitions.
        let described: [TopicInfo] =
            names.isEmpty ? [] : try client.perform { $0.describeTopics(names, completion: $1) }
        let partitions = Set(offsets.keys.filter { isWanted($0.topic) }).union(described.flatMap(\.topicPartitions))
        let bounds = try client.bounds(of: partitions.sorted())
        for partition in partitions {
            guard let bounds = bounds[partition] else { continue }
            // A queue that was never consumed starts at its first message.
            if partition == group.queue?.partition, offsets[partition] == nil { offsets[partition] = bounds.start }
            positions[partition] = ConsumerLagPosition(
                committed: offsets[partition], start: bounds.start, end: bounds.end)
        }
    }
}

extension DescribedGroup {
    /// Returns the topics that the group is expected to consume in full.
    package func topics(withOffsets committed: Set<String>, history: GroupHistory?) -> Set<String> {
        if queue != nil { return [id] }
        // A started share group has offsets for all of its partitions. A group without a protocol type never had
        // members.
        guard type != "share", !protocolType.isEmpty || !members.isEmpty else { return [] }
        let subscribed = members.flatMap { $0.subscription + $0.assigned.map(\.topic) }
        // The history includes topics read by members that left before their first commit.
        return committed.union(subscribed).union((history?.timeSinceProgress ?? [:]).keys.map(\.topic))
    }
}
