import Basics
import ClientCore
import Testing

@Suite struct ClassicAssignorTests {
    private typealias Member = ClassicAssignor.Member

    private static func partitions(_ topic: String, _ numbers: Range<Int32>) -> [TopicPartition] {
        numbers.map { TopicPartition(topic, $0) }
    }

    @Test func `range assigns contiguous partitions, with extras going to the first members`() {
        let members = ["b", "a", "c"].map { Member(id: $0, topics: ["t", "u"]) }
        let found = ClassicAssignor.range.assign(members, partitionCounts: ["t": 7, "u": 2])
        #expect(found["a"] == Self.partitions("t", 0..<3) + Self.partitions("u", 0..<1))
        #expect(found["b"] == Self.partitions("t", 3..<5) + Self.partitions("u", 1..<2))
        #expect(found["c"] == Self.partitions("t", 5..<7))
    }

    @Test func `static members sort first, by instance ID`() {
        let members = [Member(id: "a", topics: ["t"]), Member(id: "z", instanceId: "i", topics: ["t"])]
        let found = ClassicAssignor.range.assign(members, partitionCounts: ["t": 1])
        #expect(found["z"] == [TopicPartition("t", 0)])
        #expect(found["a"] == [])
    }

    @Test func `round robin alternates among the subscribers of a topic`() {
        let members = [Member(id: "a", topics: ["t"]), Member(id: "b", topics: ["t", "u"])]
        let found = ClassicAssignor.roundRobin.assign(members, partitionCounts: ["t": 3, "u": 2])
        #expect(found["a"] == [TopicPartition("t", 0), TopicPartition("t", 2)])
        #expect(found["b"] == [TopicPartition("t", 1), TopicPartition("u", 0), TopicPartition("u", 1)])
    }

    @Test func `a cooperative move leaves the partition unassigned until it is revoked`() {
        let all = Self.partitions("t", 0..<4)
        let first = Member(id: "a", topics: ["t"], owned: all, generation: 3)
        let second = Member(id: "b", topics: ["t"])
        var found = ClassicAssignor.cooperativeSticky.assign([first, second], partitionCounts: ["t": 4])
        #expect(found["a"]?.count == 2)
        #expect(found["b"] == [])
        let kept = found["a"] ?? []
        found = ClassicAssignor.cooperativeSticky.assign(
            [
                Member(id: "a", topics: ["t"], owned: kept, generation: 4),
                Member(id: "b", topics: ["t"], generation: 4),
            ],
            partitionCounts: ["t": 4])
        #expect(found["a"] == kept)
        #expect(Set(found["b"] ?? []) == Set(all).subtracting(kept))
    }

    @Test func `the later generation wins conflicting claims, and a tie assigns only once`() {
        let claim = [TopicPartition("t", 0)]
        let old = Member(id: "a", topics: ["t"], owned: claim, generation: 1)
        let new = Member(id: "b", topics: ["t"], owned: claim, generation: 2)
        let found = ClassicAssignor.cooperativeSticky.assign([old, new], partitionCounts: ["t": 1])
        #expect(found["b"] == claim && found["a"] == [])
        let equal = Member(id: "b", topics: ["t"], owned: claim, generation: 1)
        #expect(
            ClassicAssignor.cooperativeSticky.assign([old, equal], partitionCounts: ["t": 1]).values.flatMap(\.self)
                == claim)
    }

    @Test(arguments: ClassicAssignor.allCases)
    func `assignments are complete, exclusive, balanced and, if cooperative, sticky`(
        _ assignor: ClassicAssignor
    ) {
        for seed in 0..<200 {
            var random = SeededRandom(seed: UInt64(seed))
            let counts = ["t": Int.random(in: 0...20, using: &random), "u": Int.random(in: 1...20, using: &random)]
            var members = (0..<Int.random(in: 1...9, using: &random)).map { Member(id: "m\($0)", topics: ["t", "u"]) }
            var before: [String: [TopicPartition]] = [:]
            // Rebalances until no partition moves.
            for generation in 1...3 {
                before = assignor.assign(members, partitionCounts: counts)
                for index in members.indices {
                    members[index].owned = before[members[index].id] ?? []
                    members[index].generation = Int32(generation)
                }
            }
            let all = before.values.flatMap(\.self)
            #expect(all.count == counts.values.reduce(0, +) && Set(all).count == all.count)
            let loads = members.map { before[$0.id]?.count ?? 0 }
            // The assignor `range` balances only within each topic.
            #expect((loads.max() ?? 0) - (loads.min() ?? 0) <= (assignor == .range ? 2 : 1))
            guard assignor == .cooperativeSticky, members.count > 1 else { continue }
            let gone = members.remove(at: Int.random(in: 0..<members.count, using: &random))
            let after = assignor.assign(members, partitionCounts: counts)
            for member in members {
                #expect(Set(after[member.id] ?? []).isSuperset(of: member.owned), "\(seed) \(gone.id)")
            }
        }
    }

    @Test func `the cooperative assignor avoids needless moves with differing subscriptions`() {
        // a subscribes to both topics, b only to u: u moves to b, and t stays.
        let owned = Self.partitions("t", 0..<2) + Self.partitions("u", 0..<2)
        let first = Member(id: "b", topics: ["t", "u"], owned: owned, generation: 1)
        for id in ["a", "c"] {
            let found = ClassicAssignor.cooperativeSticky.assign(
                [first, Member(id: id, topics: ["u"])], partitionCounts: ["t": 2, "u": 2])
            #expect(found["b"] == Self.partitions("t", 0..<2))
        }
        // The balance needs a chain of moves: c can only get t from b, which then gets a partition of u.
        let members = [
            Member(id: "a", topics: ["u"], owned: Self.partitions("u", 0..<3), generation: 1),
            Member(id: "b", topics: ["t", "u"], owned: Self.partitions("t", 0..<2), generation: 1),
            Member(id: "c", topics: ["t"]),
        ]
        let found = ClassicAssignor.cooperativeSticky.assign(members, partitionCounts: ["t": 2, "u": 3])
        #expect(["a", "b", "c"].map { found[$0]?.count } == [2, 1, 0], "one leaves a for b, one b for c")
    }
}
