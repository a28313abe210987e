// The lag of a group in a partition.

import Basics
import Testing

@Suite struct ReadingPositionTests {
    private func position(_ committed: Int64?, _ start: Int64 = 10, _ end: Int64 = 100) -> ReadingPosition {
        ReadingPosition(committed: committed.map { Offset($0) }, start: Offset(start), end: Offset(end))
    }

    @Test func `without a commit all records wait, and the first commit never raises the lag`() {
        #expect(position(nil).lag == 90)
        for offset in Int64(0)...100 { #expect(position(offset).lag <= position(nil).lag) }
    }

    @Test func `deleted records do not count, and an offset behind the end is no lag`() {
        #expect(position(3).lag == 90 && position(40).lag == 60 && position(100).lag == 0 && position(120).lag == 0)
    }

    @Test func `a new offset leaves out what is unread, or repeats what was read`() {
        #expect(position(nil).change(to: Offset(100)) == (skipped: 90, repeated: 0))
        #expect(position(nil).change(to: Offset(10)) == (skipped: 0, repeated: 0))
        #expect(position(40).change(to: Offset(50)) == (skipped: 10, repeated: 0))
        #expect(position(40).change(to: Offset(10)) == (skipped: 0, repeated: 30))
    }

    @Test func `replicas that a reassignment adds are not missing`() {
        let nodes = { (ids: [Int32]) in ids.map { NodeId($0) } }
        #expect(missingReplicas(nodes([1, 2, 3]), inSync: nodes([1, 3]), adding: []) == nodes([2]))
        #expect(missingReplicas(nodes([1, 2, 3]), inSync: nodes([1, 2]), adding: nodes([3])) == [])
        #expect(missingReplicas(nodes([1, 2]), inSync: nodes([2, 1]), adding: []) == [])
    }
}
