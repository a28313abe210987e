import Basics
import Partitions
import Testing

/// Tests whether a leader with missing records keeps leadership, waits, or transfers it to a more complete replica.
@Suite struct IncompleteLeaderTests {
    private func position(_ end: Int64, _ epoch: Int32 = 4) -> ReplicaLogEnd {
        ReplicaLogEnd(epoch: LeaderEpoch(epoch), end: Offset(end))
    }

    private func decide(
        _ end: Int64, missing: Range<Int64>, _ others: [ReplicaLogEnd?], hasTimedOut: Bool = false
    ) -> IncompleteLeader.Decision {
        IncompleteLeader.decide(
            local: position(end), missing: Offset(missing.lowerBound)..<Offset(missing.upperBound),
            others: others.enumerated().map { (NodeId(Int32($0) + 2), $1) }, hasTimedOut: hasTimedOut)
    }

    @Test func `leadership transfers immediately to a replica with all records`() {
        #expect(decide(50, missing: 50..<100, [nil, position(100)]) == .transferLeadership(NodeId(3)))
        #expect(decide(100, missing: 40..<60, [position(100), position(120)]) == .transferLeadership(NodeId(3)))
    }

    @Test func `the longest log takes over once all replicas respond or the wait times out`() {
        #expect(decide(50, missing: 50..<100, [nil, position(70)]) == .wait)
        #expect(decide(50, missing: 50..<100, [position(60), position(70)]) == .transferLeadership(NodeId(3)))
        #expect(
            decide(50, missing: 50..<100, [nil, position(70)], hasTimedOut: true) == .transferLeadership(NodeId(3)))
    }

    @Test func `the local replica leads when no other has more records`() {
        #expect(decide(50, missing: 50..<100, [position(50), position(20)]) == .lead)
        #expect(decide(50, missing: 50..<100, [nil, nil]) == .wait)
        #expect(decide(50, missing: 50..<100, [nil, nil], hasTimedOut: true) == .lead)
    }

    @Test func `a shorter log does not take over because of a gap in the local log`() {
        #expect(decide(100, missing: 40..<50, [position(45), position(48)]) == .lead)
    }

    @Test func `a newer epoch takes precedence over a longer log`() {
        #expect(decide(50, missing: 50..<51, [position(90, 3)]) == .lead)
        #expect(decide(50, missing: 50..<51, [position(60, 5), position(90, 4)]) == .transferLeadership(NodeId(2)))
    }
}
