// The uniform assignor: gives all members the same number of partitions where subscriptions allow, and keeps existing
// assignments where balance allows.
//
// With homogeneous subscriptions, balance is exact and movement is minimal. Otherwise partitions move from more to less
// loaded subscribers until no single move helps or `passLimit` is reached. Unless racks matter, `PartitionBalance` then
// moves partitions along cycles until balance is optimal and no partition has moved unnecessarily. See
// `UniformAssignment+Racks` for rack awareness.

import Basics

enum UniformAssignment {
    /// The maximum number of balancing passes for heterogeneous subscriptions. Most groups need two. Chains of
    /// overlapping subscriptions need more, but are well enough balanced at this limit.
    static let passLimit = 64

    static func solve(_ problem: AssignmentProblem) -> [TopicAssignment] {
        guard !problem.members.isEmpty else { return [] }
        var owners = PartitionOwners(problem)
        retainCurrentAssignment(problem, owners: &owners)
        let previousOwners = owners.owners
        let racks = PartitionRacks(problem)
        if problem.isHomogeneous {
            let rackLocal = racks.map { improveRackLocality(problem, racks: $0, owners: &owners) }
            balanceHomogeneous(problem, rackLocal: rackLocal, owners: &owners)
        } else {
            let subscribers = problem.subscribers()
            let order = topicOrder(problem, subscribers: subscribers)
            let partitionCount = problem.topics.reduce(0) { $0 + $1.partitionCount }
            let share = (partitionCount + problem.members.count - 1) / problem.members.count
            for topic in order {
                if let racks {
                    distributeRackLocal(
                        topic, subscribers: subscribers[topic], racks: racks, share: share, owners: &owners)
                }
                distributeUnassigned(topic, subscribers: subscribers[topic], owners: &owners)
            }
            for _ in 0..<passLimit {
                let moved = order.reduce(false) { moved, topic in
                    balance(topic, subscribers: subscribers[topic], racks: racks, owners: &owners) || moved
                }
                if moved { continue }
                guard let racks, swapForRackLocality(problem, subscribers: subscribers, racks: racks, owners: &owners)
                else {
                    break
                }
            }
            if racks == nil {
                assignBalanced(problem, previousOwners: previousOwners, subscribers: subscribers, owners: &owners)
            }
        }
        return owners.assignments(problem)
    }

    private static func assignBalanced(
        _ problem: AssignmentProblem, previousOwners: [[Int]], subscribers: [[Int]], owners: inout PartitionOwners
    ) {
        var balance = PartitionBalance(
            owners: owners.owners, previousOwners: previousOwners, subscribers: subscribers,
            memberCount: problem.members.count)
        balance.rebalance()
        for (topic, partitions) in balance.owners.enumerated() {
            for (partition, owner) in partitions.enumerated() where owners.owners[topic][partition] != owner {
                owners.assign(topic, partition: partition, to: owner)
            }
        }
    }

    /// Keeps the partitions of each member whose topics it still subscribes to.
    private static func retainCurrentAssignment(_ problem: AssignmentProblem, owners: inout PartitionOwners) {
        var positions: [TopicAssignment.Key: Int] = [:]
        for (position, topic) in problem.topics.enumerated() { positions[topic.id] = position }
        for (position, member) in problem.members.enumerated() {
            for (id, partitions) in member.current {
                guard let topic = positions[id], member.topics.sortedContains(topic) else { continue }
                for partition in partitions.map(Int.init) where owners.owners[topic].indices.contains(partition) {
                    if owners.owners[topic][partition] == PartitionOwners.unassigned {
                        owners.assign(topic, partition: partition, to: position)
                    }
                }
            }
        }
    }

    /// Returns the per-member quota for homogeneous subscriptions, and how many members get one extra partition.
    static func quota(_ problem: AssignmentProblem) -> (quota: Int, extras: Int) {
        let total = problem.members[0].topics.reduce(0) { $0 + problem.topics[$1].partitionCount }
        let (quota, extras) = total.quotientAndRemainder(dividingBy: problem.members.count)
        return (quota, extras)
    }

    /// Balances members with homogeneous subscriptions: each gets the quota, and some get one extra. Members that
    /// already have an extra partition keep it, starting with those whose rack-local partitions exceed the quota.
    /// Rack-local partitions do not move.
    private static func balanceHomogeneous(
        _ problem: AssignmentProblem, rackLocal: RackLocalPartitions?, owners: inout PartitionOwners
    ) {
        let subscribedTopics = problem.members[0].topics
        var (quota, extras) = quota(problem)
        var limits = [Int](repeating: quota, count: problem.members.count)
        let allOverQuota = [Int](repeating: quota + 1, count: limits.count)
        for loads in [rackLocal?.loads ?? owners.loads, owners.loads, allOverQuota] {
            for member in limits.indices where extras > 0 && limits[member] == quota && loads[member] > quota {
                limits[member] = quota + 1
                extras -= 1
            }
        }
        var free: [(topic: Int, partition: Int)] = []
        // Iterate backward so that a member over its quota loses its last partitions.
        for topic in subscribedTopics.reversed() {
            for partition in owners.owners[topic].indices.reversed() {
                let owner = owners.owners[topic][partition]
                if owner != PartitionOwners.unassigned {
                    guard owners.loads[owner] > limits[owner], rackLocal?.contains(topic, partition: partition) != true
                    else {
                        continue
                    }
                    owners.assign(topic, partition: partition, to: PartitionOwners.unassigned)
                }
                free.append((topic, partition))
            }
        }
        for member in limits.indices {
            while owners.loads[member] < limits[member], let next = free.popLast() {
                owners.assign(next.topic, partition: next.partition, to: member)
            }
        }
    }

    /// Returns the topics in the order of assignment: those with many partitions for few subscribers first, since they
    /// leave the least choice.
    private static func topicOrder(_ problem: AssignmentProblem, subscribers: [[Int]]) -> [Int] {
        subscribers.indices.filter { !subscribers[$0].isEmpty }.sorted { left, right in
            let leftWeight = problem.topics[left].partitionCount * subscribers[right].count
            let rightWeight = problem.topics[right].partitionCount * subscribers[left].count
            if leftWeight != rightWeight { return leftWeight > rightWeight }
            return (subscribers[left].count, left) < (subscribers[right].count, right)
        }
    }

    /// Assigns each free partition of a topic to its least loaded subscriber.
    private static func distributeUnassigned(_ topic: Int, subscribers: [Int], owners: inout PartitionOwners) {
        let free = owners.owners[topic].indices.filter { owners.owners[topic][$0] == PartitionOwners.unassigned }
        if free.isEmpty { return }
        var heap = MemberHeap(subscribers.map { (owners.loads[$0], $0) })
        for partition in free {
            guard let member = heap.pop()?.member else { return }
            owners.assign(topic, partition: partition, to: member)
            heap.push(owners.loads[member], member: member)
        }
    }

    /// Moves partitions of one topic from its most to its least loaded subscribers. Returns whether any moved.
    private static func balance(
        _ topic: Int, subscribers: [Int], racks: PartitionRacks?, owners: inout PartitionOwners
    ) -> Bool {
        var owned: [Int: [Int]] = [:]
        for (partition, owner) in owners.owners[topic].enumerated() { owned[owner, default: []].append(partition) }
        let least = subscribers.reduce(Int.max) { min($0, owners.loads[$1]) }
        guard subscribers.contains(where: { owned[$0] != nil && owners.loads[$0] > least + 1 }) else { return false }
        var leastLoaded = MemberHeap(subscribers.map { (owners.loads[$0], $0) })
        var mostLoaded = MemberHeap(subscribers.filter { owned[$0] != nil }.map { (-owners.loads[$0], $0) })
        var moved = false
        while let from = mostLoaded.pop(), let to = leastLoaded.pop() {
            // Heap entries go stale after a move and are corrected when they reach the top.
            if -from.load != owners.loads[from.member] || to.load != owners.loads[to.member] {
                if owned[from.member]?.isEmpty == false {
                    mostLoaded.push(-owners.loads[from.member], member: from.member)
                }
                leastLoaded.push(owners.loads[to.member], member: to.member)
                continue
            }
            guard owners.loads[from.member] > owners.loads[to.member] + 1 else { break }
            let preferredIndex = racks.flatMap {
                $0.best(of: owned[from.member] ?? [], topic: topic, from: from.member, to: to.member)
            }
            guard
                let partition = preferredIndex.map({ owned[from.member]?.remove(at: $0) })
                    ?? owned[from.member]?.popLast()
            else {
                leastLoaded.push(to.load, member: to.member)
                continue
            }
            let hadNone = owned[to.member, default: []].isEmpty
            owned[to.member, default: []].append(partition)
            owners.assign(topic, partition: partition, to: to.member)
            moved = true
            if owned[from.member]?.isEmpty == false { mostLoaded.push(-owners.loads[from.member], member: from.member) }
            if hadNone { mostLoaded.push(-owners.loads[to.member], member: to.member) }
            leastLoaded.push(owners.loads[to.member], member: to.member)
        }
        return moved
    }
}

/// A binary heap of members, the smallest load first, then the smallest position.
struct MemberHeap {
    private struct Entry: Comparable {
        let load: Int
        let member: Int

        static func < (left: Entry, right: Entry) -> Bool { (left.load, left.member) < (right.load, right.member) }
    }

    private var entries: Heap<Entry>

    var first: (load: Int, member: Int)? { entries.min.map { ($0.load, $0.member) } }

    init(_ entries: [(Int, Int)]) { self.entries = Heap(entries.map(Entry.init)) }

    mutating func push(_ load: Int, member: Int) { entries.insert(Entry(load: load, member: member)) }

    mutating func pop() -> (load: Int, member: Int)? { entries.minPop().map { ($0.load, $0.member) } }
}
