// Assigns partitions to group members as evenly as their subscriptions allow, while moving as few partitions as
// possible.
//
// This is a minimum-cost flow problem, solved by canceling negative cycles. Starting from any assignment, the search
// looks for a cycle of moves that lowers the cost: a member passes a partition to another subscriber of its topic,
// which passes one to the next member, and so on. The chain may also end at a member with fewer partitions than the
// first. When no such cycle remains, the assignment is optimal. The primary cost is the sum of the members' squared
// partition counts; the secondary cost is the number of moved partitions.

/// An assignment of partitions to members. Topics, partitions and members are identified by index.
package struct PartitionBalance: Sendable {
    package static let unassigned = -1
    /// The maximum number of edges that the search visits. A group that needs more still gets a balanced assignment,
    /// but possibly with more moves than necessary.
    private static let maxWork = 5_000_000

    private struct Edge {
        var from: Int
        var to: Int
        var cost: Int
    }

    /// The owner of each partition, by topic.
    package private(set) var owners: [[Int]]
    /// The owner of each partition before the assignment, by topic.
    private let previousOwners: [[Int]]
    /// The subscribers of each topic.
    private let subscribers: [[Int]]
    /// The number of partitions of each member.
    private var loads: [Int]
    private var work = 0

    /// - Parameter owners: The initial owner of each partition, by topic: a subscriber of the topic, or `unassigned` if
    ///   it has none.
    /// - Parameter previousOwners: The owners in the previous assignment.
    /// - Parameter subscribers: The subscribers of each topic.
    package init(owners: [[Int]], previousOwners: [[Int]], subscribers: [[Int]], memberCount: Int) {
        self.owners = owners
        self.previousOwners = previousOwners
        self.subscribers = subscribers
        loads = [Int](repeating: 0, count: memberCount)
        for owner in owners.joined() where owner != PartitionBalance.unassigned { loads[owner] += 1 }
    }

    /// Moves partitions as long as that improves the assignment.
    package mutating func rebalance() {
        while let cycle = findCycle() { move(along: cycle) }
    }

    // MARK: The graph
    //
    // Its nodes are the members, the topics, and the loads from 0 on.

    private func node(ofTopic topic: Int) -> Int { loads.count + topic }
    private func node(ofLoad load: Int) -> Int { loads.count + owners.count + load }

    private var edges: [Edge] {
        var edges: [Edge] = []
        var isSubscriber = [Bool](repeating: false, count: loads.count)
        for topic in owners.indices {
            for subscriber in subscribers[topic] {
                isSubscriber[subscriber] = true
                edges.append(Edge(from: node(ofTopic: topic), to: subscriber, cost: 0))
            }
            // A member prefers to give up a partition that it did not previously own, which costs nothing.
            var costs: [Int: Int] = [:]
            for (owner, former) in zip(owners[topic], previousOwners[topic]) where owner != PartitionBalance.unassigned
            {
                costs[owner] = min(costs[owner] ?? 1, owner == former ? 1 : 0)
                guard former != owner, former != PartitionBalance.unassigned, isSubscriber[former] else { continue }
                edges.append(Edge(from: owner, to: former, cost: -1))
            }
            for (owner, cost) in costs.sorted(by: { $0.key < $1.key }) {
                edges.append(Edge(from: owner, to: node(ofTopic: topic), cost: cost))
            }
            for subscriber in subscribers[topic] { isSubscriber[subscriber] = false }
        }
        // This exceeds the total move cost of any cycle, so balance always takes priority over stickiness.
        let step = 2 * loads.count + 2
        let maxLoad = loads.max() ?? 0
        for load in 0...maxLoad {
            edges.append(Edge(from: node(ofLoad: load), to: node(ofLoad: load + 1), cost: -step))
        }
        for (member, load) in loads.enumerated() {
            edges.append(Edge(from: member, to: node(ofLoad: load + 1), cost: 0))
            edges.append(Edge(from: node(ofLoad: load), to: member, cost: 0))
        }
        return edges
    }

    /// Finds a negative-cost cycle with Bellman-Ford and returns its nodes. Returns nil if there is none or the work
    /// limit is reached.
    private mutating func findCycle() -> [Int]? {
        let edges = edges
        let count = node(ofLoad: (loads.max() ?? 0) + 2)
        var distances = [Int](repeating: 0, count: count)
        var predecessors = [Int](repeating: -1, count: count)
        while work < PartitionBalance.maxWork {
            work += edges.count + 1
            var hasChanged = false
            for edge in edges where distances[edge.from] + edge.cost < distances[edge.to] {
                distances[edge.to] = distances[edge.from] + edge.cost
                predecessors[edge.to] = edge.from
                hasChanged = true
            }
            guard hasChanged else { return nil }
            if let cycle = PartitionBalance.cycle(in: predecessors) { return cycle }
        }
        return nil
    }

    /// Returns a cycle in the predecessor graph, ordered in the direction of the moves.
    private static func cycle(in predecessors: [Int]) -> [Int]? {
        var seenFrom = [Int](repeating: -1, count: predecessors.count)
        for start in predecessors.indices {
            var node = start
            while node >= 0, seenFrom[node] < 0 {
                seenFrom[node] = start
                node = predecessors[node]
            }
            guard node >= 0, seenFrom[node] == start else { continue }
            var cycle = [node]
            var next = predecessors[node]
            while next != node {
                cycle.append(next)
                next = predecessors[next]
            }
            return cycle.reversed()
        }
        return nil
    }

    // MARK: Moves

    private mutating func move(along cycle: [Int]) {
        var moves: [(topic: Int, partition: Int, to: Int)] = []
        for (index, from) in cycle.enumerated() where from < loads.count {
            let next = cycle[(index + 1) % cycle.count]
            if next < loads.count {
                if let (topic, partition) = partition(of: from, from: next) { moves.append((topic, partition, next)) }
            } else if next < node(ofLoad: 0) {
                let topic = next - loads.count
                let held = owners[topic].indices.filter { owners[topic][$0] == from }
                guard let partition = held.first(where: { previousOwners[topic][$0] != from }) ?? held.last else {
                    continue
                }
                moves.append((topic, partition, cycle[(index + 2) % cycle.count]))
            }
        }
        for (topic, partition, to) in moves {
            loads[owners[topic][partition]] -= 1
            owners[topic][partition] = to
            loads[to] += 1
        }
    }

    /// Returns a partition that `owner` can hand back to `former`, which owned it previously and still subscribes to
    /// its topic.
    private func partition(of owner: Int, from former: Int) -> (topic: Int, partition: Int)? {
        for topic in owners.indices where subscribers[topic].contains(former) {
            for partition in owners[topic].indices
            where owners[topic][partition] == owner && previousOwners[topic][partition] == former {
                return (topic, partition)
            }
        }
        return nil
    }
}
