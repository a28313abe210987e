// Worlds of a streams group; see `StreamsWorld`.

import Simulation
import Testing

@Suite struct StreamsWorldTests {
    @Test(arguments: 0..<5) func `each task has one member, and each record is counted once`(block: UInt64) {
        for seed in block * 40 + 1...block * 40 + 40 {
            let outcome = StreamsWorld.run(seed: seed)
            #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
        }
    }

    @Test func `a seed is the same world again`() {
        #expect(StreamsWorld.run(seed: 7).traceHash == StreamsWorld.run(seed: 7).traceHash)
    }
}
