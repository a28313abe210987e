// Worlds of share groups: of the window of one partition, see `ShareWorld`, and of members and epochs, see `ShareGroupWorld`.

import Simulation
import Testing

@Suite struct ShareWorldTests {
    @Test(arguments: 0..<10) func `every record of a share group is done once, or given up for a reason`(block: UInt64) {
        for seed in block * 40 + 1...block * 40 + 40 {
            let outcome = ShareWorld.run(seed: seed)
            #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
        }
    }

    @Test(arguments: 0..<10) func `members share all partitions, and no partition loses its place`(block: UInt64) {
        var resetCount = 0
        for seed in block * 40 + 1...block * 40 + 40 {
            let (outcome, count) = ShareGroupWorld.runCountingResets(seed: seed)
            #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
            resetCount += count
        }
        #expect(resetCount > 0, "no reset of offsets has succeeded in these worlds")
    }

    @Test func `a seed is the same world again`() {
        #expect(ShareWorld.run(seed: 7).traceHash == ShareWorld.run(seed: 7).traceHash)
        #expect(ShareGroupWorld.run(seed: 7).traceHash == ShareGroupWorld.run(seed: 7).traceHash)
    }
}
