// Checks against an exhaustive search that assignments optimize balance first and partition moves second.

import Basics
import Groups
import Testing

@Suite struct FewestMovesTests {
    /// The cost of an assignment: the sum of squared loads, then the number of partitions moved away from a member that
    /// still subscribes.
    private struct Cost: Comparable {
        var imbalance: Int
        var moves: Int

        static func < (left: Cost, right: Cost) -> Bool {
            (left.imbalance, left.moves) < (right.imbalance, right.moves)
        }
    }

    private static func cost(_ problem: AssignmentProblem, _ result: [TopicAssignment]) -> Cost {
        var moves = 0
        for (position, member) in problem.members.enumerated() {
            let subscribed = Set(member.topics.map { problem.topics[$0].id })
            for (topic, partitions) in member.current where subscribed.contains(topic) {
                moves += Set(partitions).subtracting(result[position][topic] ?? []).count
            }
        }
        return Cost(imbalance: result.reduce(0) { $0 + load($1) * load($1) }, moves: moves)
    }

    private static func load(_ assignment: TopicAssignment) -> Int { ConsumerAssignorTests.load(assignment) }

    /// Returns the lowest cost, found by exhaustive search.
    private static func best(_ problem: AssignmentProblem) -> Cost {
        var partitions: [(readers: [Int], home: Int?)] = []
        for (topic, entry) in problem.topics.enumerated() {
            let subscribers = problem.members.indices.filter { problem.members[$0].topics.contains(topic) }
            guard !subscribers.isEmpty else { continue }
            for partition in 0..<Int32(entry.partitionCount) {
                let currentOwner = subscribers.first {
                    problem.members[$0].current[entry.id]?.contains(partition) ?? false
                }
                partitions.append((subscribers, currentOwner))
            }
        }
        var loads = [Int](repeating: 0, count: problem.members.count)
        var best = Cost(imbalance: .max, moves: .max)
        func search(_ index: Int, _ moves: Int) {
            guard index < partitions.count else {
                best = min(best, Cost(imbalance: loads.reduce(0) { $0 + $1 * $1 }, moves: moves))
                return
            }
            let (subscribers, currentOwner) = partitions[index]
            for subscriber in subscribers {
                loads[subscriber] += 1
                search(index + 1, moves + (currentOwner == nil || currentOwner == subscriber ? 0 : 1))
                loads[subscriber] -= 1
            }
        }
        search(0, 0)
        return best
    }

    private static func problem(_ random: inout SeededRandom, isHomogeneous: Bool) -> AssignmentProblem {
        let topics = (0..<Int.random(in: 1...2, using: &random)).map {
            AssignmentProblem.Topic(
                id: Uuid(high: 7, low: UInt64($0)), partitionCount: Int.random(in: 0...3, using: &random))
        }
        let members = (0..<Int.random(in: 1...3, using: &random)).map { index in
            AssignmentProblem.Member(
                id: "m\(index)", instanceId: nil,
                topics: topics.indices.filter { _ in isHomogeneous || Int.random(in: 0..<3, using: &random) > 0 },
                current: [:])
        }
        return AssignmentProblem(topics: topics, members: members)
    }

    /// Returns the problem after a member joins at any position, leaves or changes its subscription.
    private static func changed(
        _ problem: AssignmentProblem, _ result: [TopicAssignment], _ random: inout SeededRandom, isHomogeneous: Bool
    ) -> AssignmentProblem {
        var members = problem.members
        for index in members.indices { members[index].current = result[index] }
        switch Int.random(in: 0..<3, using: &random) {
        case 0:
            let topics =
                isHomogeneous ? members[0].topics : problem.topics.indices.filter { _ in Bool.random(using: &random) }
            members.insert(
                AssignmentProblem.Member(id: "new", instanceId: nil, topics: topics, current: [:]),
                at: Int.random(in: 0...members.count, using: &random))
        case 1 where members.count > 1: members.remove(at: Int.random(in: 0..<members.count, using: &random))
        default:
            guard !isHomogeneous else { break }
            let index = Int.random(in: 0..<members.count, using: &random)
            members[index].topics = problem.topics.indices.filter { _ in Bool.random(using: &random) }
        }
        return AssignmentProblem(topics: problem.topics, members: members)
    }

    @Test(arguments: [true, false])
    func `assignments are optimally balanced with the fewest moves`(isHomogeneous: Bool) {
        var random = SeededRandom(seed: isHomogeneous ? 21 : 22)
        for round in 0..<150 {
            var problem = Self.problem(&random, isHomogeneous: isHomogeneous)
            var result = ServerAssignor.uniform.assign(problem)
            for _ in 0..<3 where problem.members.count < 4 {
                problem = Self.changed(problem, result, &random, isHomogeneous: isHomogeneous)
                result = ServerAssignor.uniform.assign(problem)
                #expect(ConsumerAssignorTests.violations(problem, result) == [])
                let found = Self.cost(problem, result)
                let best = Self.best(problem)
                #expect(found == best, "round \(round)")
            }
        }
    }

    @Test func `a new member takes the minimum number of partitions regardless of its position`() {
        for partitions in 1...7 {
            for members in 1...4 {
                for position in 0...members {
                    let topic = AssignmentProblem.Topic(id: Uuid(high: 7, low: 0), partitionCount: partitions)
                    func member(_ current: TopicAssignment) -> AssignmentProblem.Member {
                        AssignmentProblem.Member(id: "m", instanceId: nil, topics: [0], current: current)
                    }
                    let before = ServerAssignor.uniform.assign(
                        AssignmentProblem(topics: [topic], members: (0..<members).map { _ in member([:]) }))
                    var all = before.map { member($0) }
                    all.insert(member([:]), at: position)
                    let after = ServerAssignor.uniform.assign(AssignmentProblem(topics: [topic], members: all))
                    #expect(
                        Self.load(after[position]) == partitions / (members + 1), "\(partitions) \(members) \(position)"
                    )
                }
            }
        }
    }
}
