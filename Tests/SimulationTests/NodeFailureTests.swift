// Scripted simulations of a node with damaged metadata, a full disk or an interrupted start.

import Simulation
import Testing

@Suite struct NodeFailureTests {
    @Test func `a byte changed in the metadata log is reported with its place, or was never durable and is cut off`() {
        let outcome = MetadataDamage.log(seed: 1)
        #expect(outcome.violations.isEmpty)
        #expect(outcome.refused > 1000 && outcome.cut > 100)
    }

    @Test func `a damaged snapshot gives way to an older one and the log behind it`() {
        #expect(MetadataDamage.snapshot(seed: 1).violations.isEmpty)
    }

    @Test func `a stop at any moment of a start comes to its end, and the node starts again`() {
        #expect(StopDuringStart.run(seed: 1).isEmpty)
    }

    @Test func `a stop without room to note it is one in order and loses nothing, and a start without room waits for it`() {
        let outcome = StopOnFullDisk.run(seed: 1, free: [0, 1, 30, 100, 300, 1000, 100_000])
        #expect(outcome.violations.isEmpty)
        #expect((1..<7).contains(outcome.noted), "none is noted without room, and one is with enough")
    }

    @Test func `a node that was killed on a full disk starts again, though it may serve only when there is room`() {
        // Below 0: others take what is freed.
        let free = [-5000, -2000, -500, 0, 1, 30, 100, 300, 1000, 100_000]
        for seed in TestLevel.seeds(standard: 2, release: 20) {
            #expect(StopOnFullDisk.run(seed: seed, free: free, isKilled: true).violations.isEmpty, "seed \(seed)")
        }
    }

    @Test func `a node whose metadata log fails ends by itself, and one that has no room waits`() throws {
        let failed = try #require(MetadataFailure.follower(isFull: false))
        #expect(failed.ended && !failed.otherEnded)
        let full = try #require(MetadataFailure.follower(isFull: true))
        #expect(!full.ended && !full.otherEnded)
    }

    @Test func `an idle node writes no-op records only where their interval is given`() {
        let batch = 61 + 10
        #expect(Idleness.growth([]) == 0)
        #expect(Idleness.growth([(key: "metadata.max.idle.interval.ms", value: "0")]) == 0)
        let growth = Idleness.growth([(key: "metadata.max.idle.interval.ms", value: "500")])
        #expect((19 * batch...21 * batch).contains(growth))
    }
}
