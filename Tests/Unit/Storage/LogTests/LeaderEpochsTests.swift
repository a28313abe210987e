// Tests leader epoch end offset lookups and the recovery of epochs at startup.

import Basics
import Log
import Testing

@Suite struct LeaderEpochsTests {
    private static func epochs(_ entries: (Int32, Int64)...) -> LeaderEpochs {
        var epochs = LeaderEpochs()
        for (epoch, start) in entries { epochs.begin(LeaderEpoch(epoch), at: Offset(start)) }
        return epochs
    }

    @Test func `an epoch older than the log ends where the first epoch begins`() throws {
        let epochs = Self.epochs((3, 10), (5, 20))
        let before = try #require(epochs.endOffset(for: LeaderEpoch(1), end: Offset(30)))
        #expect(before.epoch == LeaderEpoch(1) && before.end == Offset(10))
        let within = try #require(epochs.endOffset(for: LeaderEpoch(4), end: Offset(30)))
        #expect(within.epoch == LeaderEpoch(3) && within.end == Offset(20))
        #expect(LeaderEpochs().endOffset(for: LeaderEpoch(1), end: .zero) == nil)
    }

    @Test func `a batch in which the log starts keeps its epoch`() throws {
        let directory = Directory()
        var configuration = LogConfiguration()
        configuration.indexIntervalBytes = 0
        let log = try openLog(directory.path, configuration).log
        _ = try log.append([try makeBatch(["a", "b", "c"])], epoch: 1)
        _ = try log.append([try makeBatch(["d", "e", "f"])], epoch: 2)
        try log.close()
        let again = try openLog(directory.path, configuration, startOffset: Offset(4)).log
        #expect(again.epochs == Self.epochs((1, 0), (2, 3)))
        #expect(try readAll(again, from: Offset(4)) == ["e", "f"])
    }

    @Test func `the first epoch keeps its start when its segment is scanned`() throws {
        let directory = Directory()
        let log = try openLog(directory.path).log
        _ = try log.append([try makeBatch(["a", "b"])], epoch: 1)
        _ = try log.append([try makeBatch(["c", "d", "e"])], epoch: 2)
        try log.close()
        let again = try openLog(directory.path, startOffset: Offset(4)).log
        #expect(again.epochs == Self.epochs((2, 2)))
    }

    @Test func `an empty epoch is replaced by the epoch of the batch at the log start`() throws {
        let directory = Directory()
        let log = try openLog(directory.path).log
        log.beginEpoch(LeaderEpoch(3))
        try log.close()
        _ = try log.append([try makeBatch(["a", "b", "c"])], epoch: 6)
        let again = try openLog(directory.path, isClean: false, startOffset: Offset(1)).log
        #expect(again.epochs == Self.epochs((6, 1)))
        #expect(try readAll(again, from: Offset(1)) == ["b", "c"])
    }
}
