// Client-side partition assignors, run by the leader of a classic group. Their names and results match Kafka's
// assignors, because a group may mix client libraries. All are pure functions and order members as Kafka does, with
// static members sorted by instance ID.

package import Basics

package enum ClassicAssignor: String, Hashable, Sendable, CaseIterable {
    /// Assigns each member a contiguous range of each topic's partitions.
    case range
    /// Assigns the partitions to the members in turn.
    case roundRobin = "roundrobin"
    /// Balances with the fewest moves. A partition that moves is revoked in one rebalance and assigned in the next
    /// (KIP-429).
    case cooperativeSticky = "cooperative-sticky"

    /// Whether members keep their partitions while they rejoin.
    var isCooperative: Bool { self == .cooperativeSticky }

    /// A group member, as described by its subscription.
    package struct Member: Hashable, Sendable {
        package var id: String
        package var instanceId: String?
        package var topics: [String]
        package var owned: [TopicPartition]
        /// The generation of its assignment.
        package var generation: Int32

        package init(
            id: String, instanceId: String? = nil, topics: [String], owned: [TopicPartition] = [],
            generation: Int32 = -1
        ) {
            self.id = id
            self.instanceId = instanceId
            self.topics = topics
            self.owned = owned
            self.generation = generation
        }

        fileprivate var sortKey: (Int, String) { instanceId.map { (0, $0) } ?? (1, id) }
    }

    /// Assigns the partitions of all subscribed topics. `partitionCounts` are the partition counts of the existing
    /// topics.
    package func assign(_ members: [Member], partitionCounts: [String: Int]) -> [String: [TopicPartition]] {
        let ordered = members.sorted { $0.sortKey < $1.sortKey }
        var result = Dictionary(ordered.map { ($0.id, [TopicPartition]()) }) { first, _ in first }
        switch self {
        case .range: Self.range(ordered, partitionCounts: partitionCounts, result: &result)
        case .roundRobin: Self.roundRobin(ordered, partitionCounts: partitionCounts, result: &result)
        case .cooperativeSticky: Self.cooperative(ordered, partitionCounts: partitionCounts, result: &result)
        }
        return result
    }

    private static func range(
        _ members: [Member], partitionCounts: [String: Int], result: inout [String: [TopicPartition]]
    ) {
        for topic in Set(members.flatMap(\.topics)).sorted() {
            let subscribers = members.filter { $0.topics.contains(topic) }
            let count = partitionCounts[topic] ?? 0
            let (each, extra) = count.quotientAndRemainder(dividingBy: subscribers.count)
            var next = 0
            for (index, subscriber) in subscribers.enumerated() {
                let size = each + (index < extra ? 1 : 0)
                result[subscriber.id, default: []] += (next..<next + size).map {
                    TopicPartition(topic, Int32(clamping: $0))
                }
                next += size
            }
        }
    }

    private static func roundRobin(
        _ members: [Member], partitionCounts: [String: Int], result: inout [String: [TopicPartition]]
    ) {
        guard !members.isEmpty else { return }
        let topics = members.map { Set($0.topics) }
        var cursor = 0
        for partition in allPartitions(members, partitionCounts: partitionCounts) {
            while !topics[cursor % members.count].contains(partition.topic) { cursor += 1 }
            result[members[cursor % members.count].id, default: []].append(partition)
            cursor += 1
        }
    }

    private static func allPartitions(_ members: [Member], partitionCounts: [String: Int]) -> [TopicPartition] {
        Set(members.flatMap(\.topics)).sorted().flatMap { topic in
            (0..<(partitionCounts[topic] ?? 0)).map { TopicPartition(topic, Int32(clamping: $0)) }
        }
    }

    private static func cooperative(
        _ members: [Member], partitionCounts: [String: Int], result: inout [String: [TopicPartition]]
    ) {
        let owners = owners(members, partitionCounts: partitionCounts)
        let target = balanced(
            members, partitions: allPartitions(members, partitionCounts: partitionCounts), owners: owners)
        for (partition, member) in target.sorted(by: { $0.key < $1.key }) {
            // Another member must revoke the partition first. The next rebalance assigns it.
            if let owner = owners[partition], owner != member { continue }
            result[member, default: []].append(partition)
        }
    }

    /// Returns each partition's current owner, ignoring owners that no longer subscribe to the topic. If two members
    /// claim a partition, the later generation wins; with equal generations, the partition has no owner.
    private static func owners(_ members: [Member], partitionCounts: [String: Int]) -> [TopicPartition: String] {
        var owners: [TopicPartition: (member: String, generation: Int32)] = [:]
        var disputed: Set<TopicPartition> = []
        for member in members {
            let topics = Set(member.topics)
            for partition in member.owned
            where topics.contains(partition.topic) && Int(partition.partition) < partitionCounts[partition.topic] ?? 0 {
                if let other = owners[partition] {
                    if other.generation == member.generation { disputed.insert(partition) }
                    guard member.generation > other.generation else { continue }
                    disputed.remove(partition)
                }
                owners[partition] = (member.id, member.generation)
            }
        }
        for partition in disputed { owners[partition] = nil }
        return owners.mapValues(\.member)
    }

    /// Assigns each partition to a subscriber of its topic with few moves. With identical subscriptions, members'
    /// partition counts differ by at most one.
    private static func balanced(
        _ members: [Member], partitions: [TopicPartition], owners: [TopicPartition: String]
    ) -> [TopicPartition: String] {
        var subscribers: [String: [Int]] = [:]
        for (index, member) in members.enumerated() {
            for topic in Set(member.topics) { subscribers[topic, default: []].append(index) }
        }
        var loads = members.map { _ in 0 }
        var target: [TopicPartition: Int] = [:]
        let positions = Dictionary(members.enumerated().map { ($1.id, $0) }) { first, _ in first }
        for partition in partitions {
            guard let index = owners[partition].flatMap({ positions[$0] }) else { continue }
            target[partition] = index
            loads[index] += 1
        }
        for partition in partitions where target[partition] == nil {
            guard let least = subscribers[partition.topic]?.min(by: { loads[$0] < loads[$1] }) else { continue }
            target[partition] = least
            loads[least] += 1
        }
        // Move partitions to the least loaded subscriber for as long as that improves the balance.
        var hasMoved = true
        while hasMoved {
            hasMoved = false
            for partition in partitions {
                guard let from = target[partition],
                    let least = subscribers[partition.topic]?.min(by: { loads[$0] < loads[$1] }),
                    loads[from] > loads[least] + 1
                else { continue }
                target[partition] = least
                loads[from] -= 1
                loads[least] += 1
                hasMoved = true
            }
        }
        return balancedAssignment(
            members, partitions: partitions, previousOwners: owners.compactMapValues { positions[$0] }, target: target
        ).mapValues {
            members[$0].id
        }
    }

    /// Returns the best possible balance with the fewest moves.
    private static func balancedAssignment(
        _ members: [Member], partitions: [TopicPartition], previousOwners: [TopicPartition: Int],
        target: [TopicPartition: Int]
    ) -> [TopicPartition: Int] {
        let topics = Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }
        let subscribers = topics.map { topic in members.indices.filter { members[$0].topics.contains(topic.key) } }
        var balance = PartitionBalance(
            owners: topics.map { $0.value.map { target[$0] ?? PartitionBalance.unassigned } },
            previousOwners: topics.map { $0.value.map { previousOwners[$0] ?? PartitionBalance.unassigned } },
            subscribers: subscribers, memberCount: members.count)
        balance.rebalance()
        var result: [TopicPartition: Int] = [:]
        for (topic, owners) in zip(topics, balance.owners) {
            for (partition, owner) in zip(topic.value, owners) where owner != PartitionBalance.unassigned {
                result[partition] = owner
            }
        }
        return result
    }
}
