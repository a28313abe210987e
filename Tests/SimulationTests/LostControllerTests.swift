// What becomes of a broker's questions when the controller does not answer.

import Simulation
import Testing

@Suite struct LostControllerTests {
    @Test func `a question that is with a lost controller is soon asked of the next one`() throws {
        // A question that nobody answers is given up after five seconds.
        for seed in TestLevel.seeds(standard: 2, release: 10) {
            let time = try #require(LostController.answerTime(seed: seed), "seed \(seed)")
            #expect(time < 5000, "seed \(seed)")
        }
    }

    @Test func `the folder of a replica is told until the controller knows it`() {
        for seed in TestLevel.seeds(standard: 2, release: 5) {
            #expect(LostController.learnsFolder(seed: seed) == true, "seed \(seed)")
        }
    }
}
