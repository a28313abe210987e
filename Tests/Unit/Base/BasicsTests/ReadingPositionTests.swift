// Tests the calculation of consumer lag and of missing replicas for a partition.

import Basics
import Testing

@Suite struct ReadingPositionTests {
    private func position(_ committed: Int64?, _ start: Int64 = 10, _ end: Int64 = 100) -> ConsumerLagPosition {
        ConsumerLagPosition(committed: committed.map { Offset($0) }, start: Offset(start), end: Offset(end))
    }

    @Test func `without a commit the lag is the whole log, and a first commit never raises it`() {
        #expect(position(nil).lag == 90)
        for offset in Int64(0)...100 { #expect(position(offset).lag <= position(nil).lag) }
    }

    @Test func `lag excludes deleted records and is zero beyond the log end`() {
        #expect(position(3).lag == 90 && position(40).lag == 60 && position(100).lag == 0 && position(120).lag == 0)
    }

    @Test func `an offset reset reports how many records are skipped or repeated`() {
        #expect(position(nil).change(to: Offset(100)) == (skipped: 90, repeated: 0))
        #expect(position(nil).change(to: Offset(10)) == (skipped: 0, repeated: 0))
        #expect(position(40).change(to: Offset(50)) == (skipped: 10, repeated: 0))
        #expect(position(40).change(to: Offset(10)) == (skipped: 0, repeated: 30))
    }

    @Test func `replicas being added by a reassignment are not reported as missing`() {
        let nodes = { (ids: [Int32]) in ids.map { NodeId($0) } }
        #expect(missingReplicas(nodes([1, 2, 3]), inSync: nodes([1, 3]), adding: []) == nodes([2]))
        #expect(missingReplicas(nodes([1, 2, 3]), inSync: nodes([1, 2]), adding: nodes([3])) == [])
        #expect(missingReplicas(nodes([1, 2]), inSync: nodes([2, 1]), adding: []) == [])
    }
}
