// Scripted simulations of a node with damaged metadata, a full disk or an interrupted start.

import Simulation
import Testing

@Suite struct NodeFailureTests {
    @Test func `metadata log corruption is reported with its position, or truncated if unsynced`() {
        let outcome = MetadataDamage.log(seed: 1)
        #expect(outcome.violations.isEmpty)
        #expect(outcome.refused > 1000 && outcome.truncated > 100)
    }

    @Test func `a corrupt snapshot falls back to an older snapshot and the log`() {
        #expect(MetadataDamage.snapshot(seed: 1).violations.isEmpty)
    }

    @Test func `a shutdown at any point of startup completes, and the node restarts`() {
        #expect(StopDuringStart.run(seed: 1).isEmpty)
    }

    @Test func `on a full disk, shutdown is graceful and lossless, and startup waits for space`() {
        let outcome = StopOnFullDisk.run(seed: 1, free: [0, 1, 30, 100, 300, 1000, 100_000])
        #expect(outcome.violations.isEmpty)
        #expect((1..<7).contains(outcome.noted), "none is noted without room, and one is with enough")
    }

    @Test func `a node killed on a full disk restarts, but may need free space to serve`() {
        // A negative value means that other processes consume any freed space.
        let free = [-5000, -2000, -500, 0, 1, 30, 100, 300, 1000, 100_000]
        for seed in TestLevel.seeds(standard: 2, full: 20) {
            #expect(StopOnFullDisk.run(seed: seed, free: free, isKilled: true).violations.isEmpty, "seed \(seed)")
        }
    }

    @Test func `a node exits if its metadata log fails, and waits if the disk is full`() throws {
        let failed = try #require(MetadataFailure.follower(isFull: false))
        #expect(failed.ended && !failed.otherEnded)
        let full = try #require(MetadataFailure.follower(isFull: true))
        #expect(!full.ended && !full.otherEnded)
    }

    @Test func `an idle node writes no-op records only if their interval is configured`() {
        let batch = 61 + 10
        #expect(Idleness.growth([]) == 0)
        #expect(Idleness.growth([(key: "metadata.max.idle.interval.ms", value: "0")]) == 0)
        let growth = Idleness.growth([(key: "metadata.max.idle.interval.ms", value: "500")])
        #expect((19 * batch...21 * batch).contains(growth))
    }
}
