// The `simple` assignor for share groups. Every subscribed partition gets at least one member, and every subscriber at
// least one partition.
//
// If all members have the same subscription, their partition counts differ by at most one; otherwise that holds per
// topic. Existing assignments are kept where balance allows. With more members than partitions, each partition is
// shared by enough members that none is idle.

package import Basics

package enum SimpleAssignment {
    package struct Member: Sendable {
        package var id: String
        package var topics: Set<Uuid>
        package var current: TopicAssignment

        package init(id: String, topics: Set<Uuid>, current: TopicAssignment) {
            self.id = id
            self.topics = topics
            self.current = current
        }
    }

    /// Returns an assignment for each member. With heterogeneous subscriptions, each topic is assigned separately.
    package static func assign(_ partitions: [Uuid: [Int32]], to members: [Member]) -> [TopicAssignment] {
        var assignments = [TopicAssignment](repeating: [:], count: members.count)
        let topics = partitions.keys.sorted()
        let isHomogeneous = members.allSatisfy { $0.topics == members.first?.topics }
        for group in isHomogeneous ? [topics] : topics.map({ [$0] }) {
            let subscribers = members.indices.filter { index in group.contains { members[index].topics.contains($0) } }
            let slots = group.filter { topic in subscribers.first.map { members[$0].topics.contains(topic) } ?? false }
                .flatMap { topic in (partitions[topic] ?? []).sorted().map { Slot(topic: topic, partition: $0) } }
            guard !subscribers.isEmpty, !slots.isEmpty else { continue }
            var round = Round(slots, members: subscribers.count)
            round.retainCurrent(subscribers.map { members[$0].current })
            round.fill()
            for (subscriber, owned) in zip(subscribers, round.owned) {
                for slot in owned.sorted() {
                    assignments[subscriber][slots[slot].topic, default: []].append(slots[slot].partition)
                }
            }
        }
        return assignments
    }

    private struct Slot: Hashable {
        var topic: Uuid
        var partition: Int32
    }

    /// Distributes a set of partitions among members that subscribe to all of them.
    private struct Round {
        private let slots: [Slot]
        /// The number of members assigned to each partition.
        private var memberCounts: [Int]
        /// The maximum number of members that a partition may have.
        private let maxMembersPerPartition: Int
        private(set) var owned: [Set<Int>]
        /// How many more partitions each member can get.
        private var capacity: [Int]

        init(_ slots: [Slot], members: Int) {
            self.slots = slots
            memberCounts = [Int](repeating: 0, count: slots.count)
            maxMembersPerPartition = (members + slots.count - 1) / slots.count
            owned = [Set<Int>](repeating: [], count: members)
            capacity = [Int](repeating: 0, count: members)
        }

        mutating func retainCurrent(_ current: [TopicAssignment]) {
            let positions = Dictionary(uniqueKeysWithValues: slots.enumerated().map { ($1, $0) })
            let known = current.map { assignment in
                assignment.flatMap { topic, partitions in
                    partitions.compactMap { positions[Slot(topic: topic, partition: $0)] }
                }
                .sorted()
            }
            // If the quotas are unequal, members that already own more partitions get the larger ones.
            let order = known.indices.sorted { (known[$1].count, $0) < (known[$0].count, $1) }
            let total = maxMembersPerPartition * slots.count
            for (rank, member) in order.enumerated() {
                capacity[member] = total / order.count + (rank < total % order.count ? 1 : 0)
                for slot in known[member] where capacity[member] > 0 && memberCounts[slot] < maxMembersPerPartition {
                    assignSlot(slot, to: member)
                }
            }
        }

        mutating func fill() {
            // Place unassigned partitions first, so that each gets at least one member.
            for slot in slots.indices where memberCounts[slot] == 0 { findMember(for: slot) }
            for slot in slots.indices {
                while memberCounts[slot] < maxMembersPerPartition, findMember(for: slot) {}
            }
        }

        @discardableResult
        private mutating func findMember(for slot: Int) -> Bool {
            let free = capacity.indices.filter { capacity[$0] > 0 && !owned[$0].contains(slot) }
            guard let member = free.max(by: { (capacity[$0], $1) < (capacity[$1], $0) }) else { return false }
            assignSlot(slot, to: member)
            return true
        }

        private mutating func assignSlot(_ slot: Int, to member: Int) {
            let isNew = owned[member].insert(slot).inserted
            guard isNew else { return }
            memberCounts[slot] += 1
            capacity[member] -= 1
        }
    }
}
