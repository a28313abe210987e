// The assignors of classic groups, by which the leader of a group assigns partitions to members. They have the names
// and results of Kafka's assignors, since members may use different clients. Pure functions; members have Kafka's order
// (static ones sorted by instance id).

package import Basics

/// An assignor of classic groups.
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

    /// A member according to its subscription.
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

        fileprivate var rank: (Int, String) { instanceId.map { (0, $0) } ?? (1, id) }
    }

    /// Assigns the partitions of all subscribed topics. `counts` are the partition counts of the existing topics.
    package func assign(_ members: [Member], counts: [String: Int]) -> [String: [TopicPartition]] {
        let ordered = members.sorted { $0.rank < $1.rank }
        var result = Dictionary(ordered.map { ($0.id, [TopicPartition]()) }) { first, _ in first }
        switch self {
        case .range: Self.range(ordered, counts: counts, result: &result)
        case .roundRobin: Self.roundRobin(ordered, counts: counts, result: &result)
        case .cooperativeSticky: Self.cooperative(ordered, counts: counts, result: &result)
        }
        return result
    }

    private static func range(
        _ members: [Member], counts: [String: Int], result: inout [String: [TopicPartition]]
    ) {
        for topic in Set(members.flatMap(\.topics)).sorted() {
            let subscribers = members.filter { $0.topics.contains(topic) }
            let count = counts[topic] ?? 0
            let (each, more) = count.quotientAndRemainder(dividingBy: subscribers.count)
            var next = 0
            for (index, reader) in subscribers.enumerated() {
                let size = each + (index < more ? 1 : 0)
                result[reader.id, default: []] += (next..<next + size).map {
                    TopicPartition(topic, Int32(clamping: $0))
                }
                next += size
            }
        }
    }

    private static func roundRobin(
        _ members: [Member], counts: [String: Int], result: inout [String: [TopicPartition]]
    ) {
        guard !members.isEmpty else { return }
        let topics = members.map { Set($0.topics) }
        var cursor = 0
        for partition in allPartitions(members, counts: counts) {
            while !topics[cursor % members.count].contains(partition.topic) { cursor += 1 }
            result[members[cursor % members.count].id, default: []].append(partition)
            cursor += 1
        }
    }

    private static func allPartitions(_ members: [Member], counts: [String: Int]) -> [TopicPartition] {
        Set(members.flatMap(\.topics)).sorted().flatMap { topic in
            (0..<(counts[topic] ?? 0)).map { TopicPartition(topic, Int32(clamping: $0)) }
        }
    }

    private static func cooperative(
        _ members: [Member], counts: [String: Int], result: inout [String: [TopicPartition]]
    ) {
        let owners = owners(members, counts: counts)
        let target = balanced(members, partitions: allPartitions(members, counts: counts), owners: owners)
        for (partition, member) in target.sorted(by: { $0.key < $1.key }) {
            // Another member must revoke the partition first. The next rebalance assigns it.
            if let owner = owners[partition], owner != member { continue }
            result[member, default: []].append(partition)
        }
    }

    /// Returns the owners that still subscribe to the topics. If two members claim a partition, the one with the later
    /// generation owns it, and neither if the generations are equal.
    private static func owners(_ members: [Member], counts: [String: Int]) -> [TopicPartition: String] {
        var owners: [TopicPartition: (member: String, generation: Int32)] = [:]
        var disputed: Set<TopicPartition> = []
        for member in members {
            let topics = Set(member.topics)
            for partition in member.owned
            where topics.contains(partition.topic) && Int(partition.partition) < counts[partition.topic] ?? 0 {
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

    /// Assigns each partition to a subscriber of its topic with few moves. If the subscriptions are equal, the loads
    /// differ by one at most.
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
        // Partitions move from the member with the highest load to the one with the lowest while that improves the
        // balance.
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
