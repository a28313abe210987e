// Tests the sticky task assignor for streams groups.

import Basics
import Groups
import Testing

@Suite struct StickyAssignmentTests {
    @Test func `each task has one active owner, and its standbys are in other processes`() {
        var random = SeededRandom(seed: 1)
        func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
        for _ in 0..<100 {
            let shapes = (0..<number(1...3)).map { (id: "\($0)", count: number(1...12), hasState: number(0...1) == 1) }
            let subtopologies = shapes.map {
                StickyAssignment.Subtopology(id: $0.id, taskCount: $0.count, hasState: $0.hasState)
            }
            var previous: [String: Tasks] = [:]
            for _ in 0..<4 {
                let ids = (0..<12).filter { $0 == 0 || number(0...2) > 0 }
                let members = ids.map {
                    StickyAssignment.Member(id: "m\($0)", process: "p\($0 % 5)", tasks: previous["m\($0)"] ?? [:])
                }
                let standbys = number(0...2)
                let processes = Set(ids.map { $0 % 5 }).count
                let targets = StickyAssignment(members: members, subtopologies: subtopologies, standbyCount: standbys)
                    .targets
                for shape in shapes {
                    for partition in 0..<shape.count {
                        let task = TaskId(shape.id, partition: Int32(clamping: partition))
                        let owners = zip(ids, targets).compactMap { id, tasks in
                            tasks[task].map { (process: id % 5, role: $0) }
                        }
                        #expect(owners.count { $0.role == .active } == 1)
                        #expect(owners.count == 1 + (shape.hasState ? min(standbys, processes - 1) : 0))
                        #expect(Set(owners.map(\.process)).count == owners.count)
                    }
                }
                previous = Dictionary(uniqueKeysWithValues: zip(ids.map { "m\($0)" }, targets))
            }
        }
    }

    @Test func `a new member gets its share, and nothing else moves`() {
        let subtopologies = [StickyAssignment.Subtopology(id: "0", taskCount: 60, hasState: false)]
        var targets: [Tasks] = []
        for count in 1...20 {
            let members = (targets + [[:]]).enumerated().map {
                StickyAssignment.Member(id: "m\($0)", process: "p\($0)", tasks: $1)
            }
            let next = StickyAssignment(members: members, subtopologies: subtopologies, standbyCount: 0).targets
            #expect(next.allSatisfy { $0.count == 60 / count || $0.count == 60 / count + 1 })
            #expect(zip(next, targets).allSatisfy { Set($0.keys).isSubset(of: $1.keys) })
            targets = next
        }
    }

    @Test func `a task prefers its standby, then the member with the most recent local state`() {
        let task = TaskId("0", partition: 0)
        let subtopologies = [StickyAssignment.Subtopology(id: "0", taskCount: 1, hasState: true)]
        var members = (0..<4).map {
            StickyAssignment.Member(id: "m\($0)", process: "p\($0)", tasks: [:], offsets: [task: $0 % 3])
        }
        #expect(
            StickyAssignment(members: members, subtopologies: subtopologies, standbyCount: 0).targets.map(\.count) == [
                0, 0, 1, 0,
            ])
        members[3] = StickyAssignment.Member(id: "m3", process: "p3", tasks: [task: .standby])
        #expect(
            StickyAssignment(members: members, subtopologies: subtopologies, standbyCount: 0).targets.map(\.count) == [
                0, 0, 0, 1,
            ])
    }
}
