import Basics
import Groups
import Testing

/// Tests rack awareness in the server-side assignors. A partition is rack-local if its member can read it without
/// crossing racks.
@Suite struct RackAssignmentTests {
    private static let racks = ["a", "b", "c", "d"]

    /// A problem in which some members have no rack and some partitions are only in racks without members.
    private static func random(
        _ random: inout SeededRandom, members: ClosedRange<Int> = 1...9, partitions: ClosedRange<Int> = 0...9,
        topics: ClosedRange<Int> = 1...4, isHomogeneous: Bool = true
    ) -> AssignmentProblem {
        let rackCount = Int.random(in: 2...4, using: &random)
        let topics = (0..<Int.random(in: topics, using: &random)).map { index in
            let count = Int.random(in: partitions, using: &random)
            return AssignmentProblem.Topic(
                id: Uuid(high: 7, low: UInt64(index)), partitionCount: count,
                racks: (0..<count).map { _ in
                    Array(racks[..<rackCount].shuffled(using: &random).prefix(Int.random(in: 0...2, using: &random)))
                })
        }
        let members = (0..<Int.random(in: members, using: &random)).map { index in
            AssignmentProblem.Member(
                id: "m\(index)", instanceId: nil,
                rack: Int.random(in: 0..<6, using: &random) == 0
                    ? nil : racks[..<rackCount].randomElement(using: &random),
                topics: topics.indices.filter { _ in isHomogeneous || Int.random(in: 0..<3, using: &random) > 0 },
                current: [:])
        }
        return AssignmentProblem(topics: topics, members: members)
    }

    /// Whether the partitions differ in their racks. Otherwise rack awareness has no effect.
    private static func racksDiffer(_ problem: AssignmentProblem) -> Bool {
        Set(problem.topics.flatMap { $0.racks.map(Set.init) }).count > 1
    }

    private static func withoutRacks(_ problem: AssignmentProblem) -> AssignmentProblem {
        AssignmentProblem(
            topics: problem.topics,
            members: problem.members.map {
                var member = $0
                member.rack = nil
                return member
            })
    }

    private static func isRackLocal(_ problem: AssignmentProblem, _ member: Int, _ topic: Uuid, _ partition: Int32)
        -> Bool
    {
        guard let rack = problem.members[member].rack else { return false }
        return problem.topics.first { $0.id == topic }?.racks[Int(partition)].contains(rack) ?? false
    }

    /// The number of rack-local partitions.
    private static func rackLocalCount(_ problem: AssignmentProblem, _ result: [TopicAssignment]) -> Int {
        result.enumerated().reduce(0) { sum, item in
            item.element.reduce(sum) { sum, entry in
                sum + entry.value.count { isRackLocal(problem, item.offset, entry.key, $0) }
            }
        }
    }

    /// The next problem, with the given result as its current assignment and optionally with one member removed.
    private static func next(
        _ problem: AssignmentProblem, _ result: [TopicAssignment], removingMember memberIndex: Int? = nil
    ) -> AssignmentProblem {
        var members = problem.members
        for index in members.indices { members[index].current = result[index] }
        if let memberIndex { members.remove(at: memberIndex) }
        return AssignmentProblem(topics: problem.topics, members: members)
    }

    /// Finds the maximum number of rack-local partitions by exhaustive search, over the assignments whose member loads
    /// satisfy `isAllowed`.
    private static func best(_ problem: AssignmentProblem, _ isAllowed: ([Int]) -> Bool) -> Int {
        let partitions = problem.topics.flatMap { topic in (0..<Int32(topic.partitionCount)).map { (topic.id, $0) } }
        var loads = [Int](repeating: 0, count: problem.members.count)
        func search(_ index: Int) -> Int? {
            guard index < partitions.count else { return isAllowed(loads) ? 0 : nil }
            var best: Int?
            for member in loads.indices {
                loads[member] += 1
                if let rest = search(index + 1) {
                    let rackLocalCount = isRackLocal(problem, member, partitions[index].0, partitions[index].1) ? 1 : 0
                    best = max(best ?? 0, rest + rackLocalCount)
                }
                loads[member] -= 1
            }
            return best
        }
        return search(0) ?? 0
    }

    @Test(arguments: ServerAssignor.allCases)
    func `assigns every partition once and stays balanced`(assignor: ServerAssignor) {
        var random = SeededRandom(seed: 11)
        for round in 0..<600 {
            let problem = Self.random(&random, isHomogeneous: round % 2 == 0)
            let result = assignor.assign(problem)
            #expect(ConsumerAssignorTests.violations(problem, result) == [])
            let rackUnaware = assignor.assign(Self.withoutRacks(problem))
            if assignor == .range {
                #expect(result.map { $0.mapValues(\.count) } == rackUnaware.map { $0.mapValues(\.count) })
            } else if round % 2 == 0 {
                #expect(
                    result.map(ConsumerAssignorTests.load).sorted()
                        == rackUnaware.map(ConsumerAssignorTests.load).sorted())
            }
            for (from, assignment) in result.enumerated() where assignor == .uniform {
                let assignedTopics = problem.topics.indices.filter { assignment[problem.topics[$0].id] != nil }
                for (to, member) in problem.members.enumerated()
                where !Set(assignedTopics).isDisjoint(with: member.topics) {
                    #expect(ConsumerAssignorTests.load(result[from]) <= ConsumerAssignorTests.load(result[to]) + 1)
                }
            }
        }
    }

    @Test func `rack locality is maximal among balanced assignments`() {
        var random = SeededRandom(seed: 12)
        for _ in 0..<300 {
            let problem = Self.random(&random, members: 1...4, partitions: 0...3, topics: 1...2)
            guard Self.racksDiffer(problem) else { continue }
            let result = ServerAssignor.uniform.assign(problem)
            let best = Self.best(problem) { ($0.max() ?? 0) - ($0.min() ?? 0) <= 1 }
            #expect(Self.rackLocalCount(problem, result) == best)
        }
    }

    @Test func `range maximizes rack locality within its quotas`() {
        var random = SeededRandom(seed: 13)
        for _ in 0..<300 {
            let problem = Self.random(&random, members: 1...4, partitions: 0...6, topics: 1...1)
            guard Self.racksDiffer(problem) else { continue }
            let result = ServerAssignor.range.assign(problem)
            let loads = ServerAssignor.range.assign(Self.withoutRacks(problem)).map(ConsumerAssignorTests.load)
            #expect(Self.rackLocalCount(problem, result) == Self.best(problem) { $0 == loads })
        }
    }

    @Test func `range co-partitions topics with equal subscribers and partition counts`() {
        var random = SeededRandom(seed: 14)
        for _ in 0..<200 {
            let problem = Self.random(&random, partitions: 7...7, topics: 2...4)
            for assignment in ServerAssignor.range.assign(problem) { #expect(Set(assignment.values).count <= 1) }
        }
    }

    @Test func `uniform moves nothing when nothing changed`() {
        var random = SeededRandom(seed: 15)
        for round in 0..<600 {
            let problem = Self.random(&random, isHomogeneous: round % 2 == 0)
            let first = ServerAssignor.uniform.assign(problem)
            #expect(ServerAssignor.uniform.assign(Self.next(problem, first)) == first)
        }
    }

    @Test func `rack-local partitions stay when a member leaves`() {
        var random = SeededRandom(seed: 16)
        for _ in 0..<300 {
            let problem = Self.random(&random, members: 2...8)
            let before = ServerAssignor.uniform.assign(problem)
            let leavingIndex = Int.random(in: problem.members.indices, using: &random)
            let nextProblem = Self.next(problem, before, removingMember: leavingIndex)
            let after = ServerAssignor.uniform.assign(nextProblem)
            for (member, now) in zip(nextProblem.members.indices, after) {
                for (topic, partitions) in nextProblem.members[member].current {
                    for partition in partitions where Self.isRackLocal(nextProblem, member, topic, partition) {
                        #expect(now[topic]?.contains(partition) == true)
                    }
                }
            }
        }
    }

    @Test func `rack locality is no worse than with a greedy assignment`() {
        var random = SeededRandom(seed: 17)
        for _ in 0..<300 {
            var problem = Self.random(&random, members: 2...12, partitions: 0...30)
            guard Self.racksDiffer(problem) else { continue }
            let before = ServerAssignor.uniform.assign(Self.withoutRacks(problem))
            problem = Self.next(problem, before, removingMember: 0)
            let total = problem.topics.reduce(0) { $0 + $1.partitionCount }
            var (quota, extras) = total.quotientAndRemainder(dividingBy: problem.members.count)
            var loads = [Int](repeating: 0, count: problem.members.count)
            func tryAssign(_ member: Int) -> Bool {
                guard loads[member] < quota || (loads[member] == quota && extras > 0) else { return false }
                if loads[member] == quota { extras -= 1 }
                loads[member] += 1
                return true
            }
            var rackLocalCount = 0
            var rest: [(Uuid, Int32)] = []
            for topic in problem.topics {
                for partition in 0..<Int32(topic.partitionCount) {
                    let owner = problem.members.firstIndex { $0.current[topic.id]?.contains(partition) == true }
                    if let owner, Self.isRackLocal(problem, owner, topic.id, partition), tryAssign(owner) {
                        rackLocalCount += 1
                    } else {
                        rest.append((topic.id, partition))
                    }
                }
            }
            for (topic, partition) in rest {
                let member = problem.members.indices.first {
                    Self.isRackLocal(problem, $0, topic, partition) && tryAssign($0)
                }
                if member != nil { rackLocalCount += 1 }
            }
            #expect(Self.rackLocalCount(problem, ServerAssignor.uniform.assign(problem)) >= rackLocalCount)
        }
    }

    @Test func `rack awareness applies to heterogeneous subscriptions`() {
        let topics = (0..<2).map {
            AssignmentProblem.Topic(id: Uuid(high: 7, low: $0), partitionCount: 4, racks: [["a"], ["b"], ["a"], ["b"]])
        }
        let members = [("b", [0, 1]), ("a", [0, 1]), ("b", [0]), ("a", [1])].enumerated().map {
            AssignmentProblem.Member(
                id: "m\($0.offset)", instanceId: nil, rack: $0.element.0, topics: $0.element.1, current: [:])
        }
        let problem = AssignmentProblem(topics: topics, members: members)
        #expect(Self.rackLocalCount(problem, ServerAssignor.uniform.assign(problem)) == 8)
    }

    @Test(arguments: ServerAssignor.allCases)
    func `racks have no effect when every partition is in every rack`(assignor: ServerAssignor) {
        var random = SeededRandom(seed: 18)
        for _ in 0..<100 {
            let some = Self.random(&random)
            let topics = some.topics.map { topic in
                var topic = topic
                topic.racks = topic.racks.map { _ in Self.racks }
                return topic
            }
            let problem = AssignmentProblem(topics: topics, members: some.members)
            #expect(assignor.assign(problem) == assignor.assign(Self.withoutRacks(problem)))
        }
    }

    @Test(arguments: ServerAssignor.allCases, [1, 10])
    func `assigns a thousand members in three racks quickly`(assignor: ServerAssignor, topicCount: Int) {
        let topics = (0..<topicCount).map { topic in
            AssignmentProblem.Topic(
                id: Uuid(high: 7, low: UInt64(topic)), partitionCount: 1000,
                racks: (0..<1000).map { [Self.racks[$0 % 3], Self.racks[($0 + 1) % 3]] })
        }
        for isHeterogeneous in [false, true] {
            let members = (0..<1000).map { index in
                AssignmentProblem.Member(
                    id: String(10_000 + index), instanceId: nil, rack: Self.racks[index / 334],
                    topics: isHeterogeneous && index == 0 ? [0] : Array(topics.indices), current: [:])
            }
            let problem = AssignmentProblem(topics: topics, members: members)
            var result: [TopicAssignment] = []
            let time = ContinuousClock().measure { result = assignor.assign(problem) }
            #expect(ConsumerAssignorTests.violations(problem, result) == [])
            // With heterogeneous subscriptions, partitions are only swapped in pairs, so a few may not be rack-local.
            #expect(Self.rackLocalCount(problem, result) >= (isHeterogeneous ? 990 : 1000) * topicCount)
            print("\(assignor) \(topicCount) \(isHeterogeneous) \(time)")
        }
    }
}
