import Simulation
import Testing

@Suite struct BalanceWorldTests {
    @Test(arguments: 1...2) func `nodes of different size are evened out under load, after one is added and after one is lost`(
        seed: UInt64
    ) {
        let outcome = BalanceWorld.run(seed: seed)
        #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
    }
}
