import Simulation
import Testing

@Suite struct BucketWorldTests {
    @Test(arguments: 1...6) func `records in a failing bucket are read as they were acknowledged`(seed: UInt64) {
        let outcome = BucketWorld.run(seed: seed)
        #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
    }
}
