import Basics
import Partitions
import Testing

@Suite struct IncompleteLeaderTests {
    private func reach(_ end: Int64, _ epoch: Int32 = 4) -> LogReach {
        LogReach(epoch: LeaderEpoch(epoch), end: Offset(end))
    }

    private func decide(
        _ end: Int64, missing: Range<Int64>, _ others: [LogReach?], isLate: Bool = false
    ) -> IncompleteLeader.Decision {
        IncompleteLeader.decide(
            own: reach(end), missing: Offset(missing.lowerBound)..<Offset(missing.upperBound),
            others: others.enumerated().map { (NodeId(Int32($0) + 2), $1) }, isLate: isLate)
    }

    @Test func `who has all records leads at once`() {
        #expect(decide(50, missing: 50..<100, [nil, reach(100)]) == .transferLeadership(NodeId(3)))
        #expect(decide(100, missing: 40..<60, [reach(100), reach(120)]) == .transferLeadership(NodeId(3)))
    }

    @Test func `who has more leads when all have answered`() {
        #expect(decide(50, missing: 50..<100, [nil, reach(70)]) == .wait)
        #expect(decide(50, missing: 50..<100, [reach(60), reach(70)]) == .transferLeadership(NodeId(3)))
        #expect(decide(50, missing: 50..<100, [nil, reach(70)], isLate: true) == .transferLeadership(NodeId(3)))
    }

    @Test func `this replica leads when nobody has more`() {
        #expect(decide(50, missing: 50..<100, [reach(50), reach(20)]) == .lead)
        #expect(decide(50, missing: 50..<100, [nil, nil]) == .wait)
        #expect(decide(50, missing: 50..<100, [nil, nil], isLate: true) == .lead)
    }

    @Test func `a log that ends before this one takes no lead for a gap`() {
        #expect(decide(100, missing: 40..<50, [reach(45), reach(48)]) == .lead)
    }

    @Test func `a longer log of an older epoch has less`() {
        #expect(decide(50, missing: 50..<51, [reach(90, 3)]) == .lead)
        #expect(decide(50, missing: 50..<51, [reach(60, 5), reach(90, 4)]) == .transferLeadership(NodeId(2)))
    }
}
