// Tests broker requests to an unresponsive controller.

import Simulation
import Testing

@Suite struct LostControllerTests {
    @Test func `a request to a lost controller is promptly retried on the new one`() throws {
        // A request without a response times out after five seconds.
        for seed in TestLevel.seeds(standard: 2, full: 10) {
            let time = try #require(LostController.responseTime(seed: seed), "seed \(seed)")
            #expect(time < 5000, "seed \(seed)")
        }
    }

    @Test func `a directory assignment is retried until the controller has it`() {
        for seed in TestLevel.seeds(standard: 2, full: 5) {
            #expect(LostController.learnsDirectory(seed: seed) == true, "seed \(seed)")
        }
    }
}
