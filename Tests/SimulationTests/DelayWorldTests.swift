import Simulation
import Testing

@Suite struct DelayWorldTests {
    @Test(arguments: 1...8) func `delayed records are not early, not twice and not lost while their brokers fail`(seed: UInt64) {
        let outcome = DelayWorld.run(seed: seed)
        #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
    }
}
