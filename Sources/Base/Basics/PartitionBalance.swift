// Assignment of partitions to the members of a group: as even as the subscriptions allow, with as few moves as
// possible.
//
// The search begins with any assignment and looks for a cycle of moves that improves it: a member gives a partition to
// a subscriber of its topic, which gives another one to the next member, and so on. A cycle may also end at a member
// that has fewer partitions than the first one. If there is no such cycle, no assignment is better (the rule of
// minimum-cost flows). The cost is first the sum of the squares of all loads, then the number of moved partitions.

/// An assignment of partitions to members, both by their positions.
package struct PartitionBalance: Sendable {
    package static let nobody = -1
    /// The greatest number of edges that the search visits. In a group that needs more, the assignment is even, but may
    /// move more partitions than necessary.
    private static let maxWork = 5_000_000

    private struct Edge {
        var from: Int
        var to: Int
        var cost: Int
    }

    /// The owner of each partition, by topic.
    package private(set) var owners: [[Int]]
    /// The owner of each partition before the assignment, by topic.
    private let formerOwners: [[Int]]
    /// The subscribers of each topic.
    private let subscribers: [[Int]]
    /// The number of partitions of each member.
    private var loads: [Int]
    private var work = 0

    /// - Parameter owners: the member that has each partition, by topic. It subscribes to the topic. `nobody` if the
    ///   topic has no subscriber.
    /// - Parameter formerOwners: the owners before.
    /// - Parameter subscribers: the subscribers of each topic.
    package init(owners: [[Int]], formerOwners: [[Int]], subscribers: [[Int]], memberCount: Int) {
        self.owners = owners
        self.formerOwners = formerOwners
        self.subscribers = subscribers
        loads = [Int](repeating: 0, count: memberCount)
        for owner in owners.joined() where owner != PartitionBalance.nobody { loads[owner] += 1 }
    }

    /// Moves partitions as long as that improves the assignment.
    package mutating func rebalance() {
        while let circle = findCycle() { move(along: circle) }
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
            // A member first gives a partition that it did not have before, which costs nothing.
            var costs: [Int: Int] = [:]
            for (owner, former) in zip(owners[topic], formerOwners[topic]) where owner != PartitionBalance.nobody {
                costs[owner] = min(costs[owner] ?? 1, owner == former ? 1 : 0)
                guard former != owner, former != PartitionBalance.nobody, isSubscriber[former] else { continue }
                edges.append(Edge(from: owner, to: former, cost: -1))
            }
            for (owner, cost) in costs.sorted(by: { $0.key < $1.key }) {
                edges.append(Edge(from: owner, to: node(ofTopic: topic), cost: cost))
            }
            for subscriber in subscribers[topic] { isSubscriber[subscriber] = false }
        }
        // More than the cost of all moves of a cycle, so that a difference of loads always counts more.
        let step = 2 * loads.count + 2
        let top = loads.max() ?? 0
        for load in 0...top {
            edges.append(Edge(from: node(ofLoad: load), to: node(ofLoad: load + 1), cost: -step))
        }
        for (member, load) in loads.enumerated() {
            edges.append(Edge(from: member, to: node(ofLoad: load + 1), cost: 0))
            edges.append(Edge(from: node(ofLoad: load), to: member, cost: 0))
        }
        return edges
    }

    /// Returns the nodes of a cycle with negative cost; nil if there is none, or after too many edges.
    private mutating func findCycle() -> [Int]? {
        let edges = edges
        let count = node(ofLoad: (loads.max() ?? 0) + 2)
        var distances = [Int](repeating: 0, count: count)
        var before = [Int](repeating: -1, count: count)
        while work < PartitionBalance.maxWork {
            work += edges.count + 1
            var hasChanged = false
            for edge in edges where distances[edge.from] + edge.cost < distances[edge.to] {
                distances[edge.to] = distances[edge.from] + edge.cost
                before[edge.to] = edge.from
                hasChanged = true
            }
            guard hasChanged else { return nil }
            if let circle = PartitionBalance.circle(in: before) { return circle }
        }
        return nil
    }

    /// Returns a cycle among the edges by which the search reached the nodes, in the direction of the moves.
    private static func circle(in before: [Int]) -> [Int]? {
        var seenFrom = [Int](repeating: -1, count: before.count)
        for start in before.indices {
            var node = start
            while node >= 0, seenFrom[node] < 0 {
                seenFrom[node] = start
                node = before[node]
            }
            guard node >= 0, seenFrom[node] == start else { continue }
            var circle = [node]
            var next = before[node]
            while next != node {
                circle.append(next)
                next = before[next]
            }
            return circle.reversed()
        }
        return nil
    }

    // MARK: Moves

    private mutating func move(along circle: [Int]) {
        var moves: [(topic: Int, partition: Int, to: Int)] = []
        for (index, from) in circle.enumerated() where from < loads.count {
            let next = circle[(index + 1) % circle.count]
            if next < loads.count {
                if let (topic, partition) = partition(of: from, from: next) { moves.append((topic, partition, next)) }
            } else if next < node(ofLoad: 0) {
                let topic = next - loads.count
                let held = owners[topic].indices.filter { owners[topic][$0] == from }
                guard let partition = held.first(where: { formerOwners[topic][$0] != from }) ?? held.last else {
                    continue
                }
                moves.append((topic, partition, circle[(index + 2) % circle.count]))
            }
        }
        for (topic, partition, to) in moves {
            loads[owners[topic][partition]] -= 1
            owners[topic][partition] = to
            loads[to] += 1
        }
    }

    /// Returns a partition of `owner` that `former` had before and still subscribes to.
    private func partition(of owner: Int, from former: Int) -> (topic: Int, partition: Int)? {
        for topic in owners.indices where subscribers[topic].contains(former) {
            for partition in owners[topic].indices
            where owners[topic][partition] == owner && formerOwners[topic][partition] == former {
                return (topic, partition)
            }
        }
        return nil
    }
}
