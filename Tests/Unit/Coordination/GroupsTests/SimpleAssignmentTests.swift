import Basics
import Groups
import Testing

/// Tests the share group assignor.
@Suite struct SimpleAssignmentTests {
    private let topics = (0..<3).map { Uuid(high: 1, low: UInt64($0)) }

    private func members(_ count: Int, current: [TopicAssignment] = []) -> [SimpleAssignment.Member] {
        (0..<count).map {
            SimpleAssignment.Member(id: "m\($0)", topics: Set(topics), current: $0 < current.count ? current[$0] : [:])
        }
    }

    @Test func `the assignment is balanced and covers every partition and member`() {
        for partitionCount in 1...12 {
            for memberCount in 1...30 {
                let partitions = [topics[0]: (0..<Int32(partitionCount)).map { $0 }]
                let assignments = SimpleAssignment.assign(partitions, to: members(memberCount))
                let sizes = assignments.map { $0[topics[0]]?.count ?? 0 }
                let served = Set(assignments.flatMap { $0[topics[0]] ?? [] })
                #expect(served.count == partitionCount, "\(memberCount) members, \(partitionCount) partitions")
                #expect(sizes.min() ?? 0 >= 1 || memberCount > partitionCount * memberCount)
                #expect(
                    (sizes.max() ?? 0) - (sizes.min() ?? 0) <= 1,
                    "\(memberCount) members, \(partitionCount) partitions: \(sizes)")
            }
        }
    }

    @Test func `partitions move only to a new member`() {
        let partitions = [topics[0]: (0..<Int32(6)).map { $0 }]
        let before = SimpleAssignment.assign(partitions, to: members(2))
        let after = SimpleAssignment.assign(partitions, to: members(3, current: before))
        for (old, new) in zip(before, after) { #expect(Set(new[topics[0]] ?? []).isSubset(of: old[topics[0]] ?? [])) }
    }

    @Test func `members are assigned only subscribed topics`() {
        let partitions = Dictionary(uniqueKeysWithValues: topics.map { ($0, [Int32(0), 1]) })
        var members = members(3)
        members[0].topics = [topics[0]]
        members[1].topics = [topics[0], topics[1]]
        let assignments = SimpleAssignment.assign(partitions, to: members)
        for (member, assignment) in zip(members, assignments) { #expect(member.topics.isSuperset(of: assignment.keys)) }
        for topic in topics {
            let assigned = assignments.compactMap { $0[topic] }.joined()
            #expect(Set(assigned) == [0, 1])
        }
    }
}
