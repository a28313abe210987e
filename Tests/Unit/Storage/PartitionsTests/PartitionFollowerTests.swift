// Tests the offset to which a follower truncates a diverging log (KIP-101, KIP-279).

import Basics
import Log
import Partitions
import Testing

@Suite struct PartitionFollowerTests {
    private static func epochs(_ entries: (Int32, Int64)...) -> LeaderEpochs {
        var epochs = LeaderEpochs()
        for (epoch, start) in entries { epochs.begin(LeaderEpoch(epoch), at: Offset(start)) }
        return epochs
    }

    private static func truncationOffset(_ epochs: LeaderEpochs, _ end: Int64, _ epoch: Int32, _ leaderEnd: Int64)
        -> Offset
    {
        PartitionFollower.truncationOffset(epochs, end: Offset(end), diverging: (LeaderEpoch(epoch), Offset(leaderEnd)))
    }

    @Test func `a shared epoch is truncated to the smaller of its two end offsets`() {
        #expect(Self.truncationOffset(Self.epochs((0, 0), (2, 10)), 20, 2, 15) == Offset(15))
        #expect(Self.truncationOffset(Self.epochs((0, 0), (2, 10)), 20, 0, 30) == Offset(10))
    }

    @Test func `an epoch unknown to the follower truncates to the end of the preceding one`() {
        #expect(Self.truncationOffset(Self.epochs((0, 0), (3, 10)), 20, 2, 40) == Offset(10))
    }

    @Test func `a log with only later epochs is fully truncated`() {
        #expect(Self.truncationOffset(Self.epochs((3, 5)), 20, 2, 8) == Offset(5))
        #expect(Self.truncationOffset(Self.epochs((3, 5)), 20, 2, 30) == Offset(5))
        #expect(Self.truncationOffset(Self.epochs((3, 5)), 20, 2, 4) == Offset(4))
    }

    @Test func `a log without epochs is truncated to the leader's end offset`() {
        #expect(Self.truncationOffset(Self.epochs(), 20, 2, 8) == Offset(8))
        #expect(Self.truncationOffset(Self.epochs(), 20, 2, 30) == Offset(20))
    }
}
